// Package md5lanes computes the MD5 of several streams at once, as the gateway needs it for
// ETags. Nothing makes MD5 faster within a stream, but the vector unit of a processor hashes 8
// or 16 streams in the time that crypto/md5 takes for two or three.
//
// A write first lets other goroutines run. Those that write to a hash of their own meanwhile join a queue,
// and the first to continue hashes for all of them. So a hash waits for others that have data, and never
// for a client, and a stream that is abandoned needs no closing. Where nobody else writes, crypto/md5 does
// the work, as on processors without lanes.
//
// Long streams deliver their bytes in bursts and seldom meet that way. So from its third MiB on a
// stream is copied into a backlog, which another goroutine hashes within milliseconds (backlog.go).
//
// The package knows nothing of S3.
package md5lanes

import (
	"crypto/md5"
	"encoding"
	"encoding/binary"
	"hash"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	lanesMax = 16
	// lanesMin is the number of streams from which the lanes cost less than crypto/md5.
	lanesMin = 3
	// sharedBytesMin is the length from which a write is worth queueing for.
	sharedBytesMin = 8 << 10
	// stepBytesMax bounds the time in which the scheduler cannot interrupt, as in crypto/md5.
	stepBytesMax = 64 << 10
)

// The form in which crypto/md5 hands out its state: magic, four words, an unfinished block, and the length
// so far; big-endian. It accepts this form in all later versions of Go.
const (
	stateMagic  = "md5\x01"
	stateWords  = len(stateMagic)
	stateLength = stateWords + md5.Size + md5.BlockSize
	stateBytes  = stateLength + 8
)

// Where the processor has instructions for it, these are set before anything is hashed.
var (
	// width is how many streams are hashed at once, 0 if every one is hashed alone.
	width int
	// hashBlocks hashes so many blocks of each of the first width streams.
	hashBlocks func(state *[4][lanesMax]uint32, data *[lanesMax]*byte, blocks int)
)

// New returns a hash.Hash that computes MD5.
func New() hash.Hash { return &stream{digest: newDigest(), hashed: sync.Cond{L: &backlogs.Mutex}} }

func newDigest() *digest { return &digest{Hash: md5.New(), done: make(chan struct{}, 1)} }

// digest is a hash of crypto/md5. Another goroutine can do a part of its work.
type digest struct {
	hash.Hash
	state [stateBytes]byte

	// While the digest is queued these belong to whoever hashes for it.
	words [4]uint32
	todo  []byte        // complete blocks
	done  chan struct{} // buffered for its one signal
}

// last is the digest that was written to last.
var last atomic.Pointer[digest]

// queue has the digests whose writers wait: one each.
var queue struct {
	sync.Mutex
	digests []*digest
}

func (d *digest) Write(p []byte) (int, error) {
	shared := 0
	if len(p) >= sharedBytesMin && width > 0 && last.Swap(d) != d {
		shared = d.share(p)
	}
	n, err := d.Hash.Write(p[shared:])
	return shared + n, err
}

// share hashes blocks of p together with those of others, and returns how much of p is done.
func (d *digest) share(p []byte) int {
	if !d.load() {
		return 0
	}
	head := -int(d.length()%md5.BlockSize) & (md5.BlockSize - 1)
	if head > 0 {
		d.Hash.Write(p[:head])
		d.load()
	}
	blocks := (len(p) - head) &^ (md5.BlockSize - 1)
	d.todo = p[head : head+blocks]
	queue.Lock()
	queue.digests = append(queue.digests, d)
	queue.Unlock()
	runtime.Gosched()
	hashTogether(d.batch(), lanesMin)
	<-d.done
	done := blocks - len(d.todo)
	d.todo = nil
	d.store(done)
	return head + done
}

// load reads the state of the hash, and reports whether it has the known form.
func (d *digest) load() bool {
	state, err := d.Hash.(encoding.BinaryAppender).AppendBinary(d.state[:0])
	for i := range d.words {
		d.words[i] = binary.BigEndian.Uint32(d.state[stateWords+4*i:])
	}
	return err == nil && len(state) == stateBytes && string(state[:stateWords]) == stateMagic
}

func (d *digest) length() uint64 { return binary.BigEndian.Uint64(d.state[stateLength:]) }

// store gives the hash the state that it has after so many more bytes.
func (d *digest) store(bytes int) {
	for i, w := range d.words {
		binary.BigEndian.PutUint32(d.state[stateWords+4*i:], w)
	}
	binary.BigEndian.PutUint64(d.state[stateLength:], d.length()+uint64(bytes))
	if err := d.Hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(d.state[:]); err != nil {
		panic(err) // crypto/md5 made it
	}
}

// batch takes d and as many others as there are lanes from the queue; it is empty if d was taken.
func (d *digest) batch() []*digest {
	queue.Lock()
	defer queue.Unlock()
	i := slices.Index(queue.digests, d)
	if i < 0 {
		return nil
	}
	queue.digests[0], queue.digests[i] = d, queue.digests[0]
	n := min(width, len(queue.digests))
	batch := slices.Clone(queue.digests[:n])
	queue.digests = slices.Delete(queue.digests, 0, n)
	return batch
}

// hashTogether hashes the digests in the lanes for as long as enough of them have blocks left. It releases
// each one as soon as it is finished.
func hashTogether(batch []*digest, least int) {
	var state [4][lanesMax]uint32
	var data [lanesMax]*byte
	slices.SortFunc(batch, func(a, b *digest) int { return len(b.todo) - len(a.todo) })
	for lane, d := range batch {
		for i, w := range d.words {
			state[i][lane] = w
		}
	}
	for len(batch) > 0 {
		end := len(batch) - 1
		shortest := batch[end]
		if len(batch) < least || len(shortest.todo) == 0 {
			for i := range state {
				shortest.words[i] = state[i][end]
			}
			batch = batch[:end]
			shortest.done <- struct{}{}
			continue
		}
		for lane := range data {
			data[lane] = &batch[min(lane, end)].todo[0] // lanes without a stream repeat the last one
		}
		step := min(len(shortest.todo), stepBytesMax)
		hashBlocks(&state, &data, step/md5.BlockSize)
		for _, d := range batch {
			d.todo = d.todo[step:]
		}
	}
}
