package md5lanes

// When backlogs are hashed. Streams deliver their bytes in bursts and seldom at the same moment, so a
// chunk waits for those of others: until all lanes are taken, it is too old, or its sum is needed.

import (
	"hash"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// directBytes at the beginning of a stream have no backlog: for short ones the copy does not pay.
	directBytes = 2 << 20
	chunkBytes  = stepBytesMax
	// patience is how long a chunk waits. A backlog holds what one core hashes in that time, so
	// waiting slows no stream.
	patience   = 3 * time.Millisecond
	backlogMax = 2 << 20 / chunkBytes
	// queuedMax bounds the backlogs together, beyond two chunks for each stream.
	queuedMax = 16 << 20 / chunkBytes
	// aloneAfter is how long after streams have overlapped a chunk waits for nobody.
	aloneAfter = 100 * time.Millisecond
)

// backlogs has the streams with a backlog, except those that are being hashed. While it has any, a
// worker runs or a timer is set.
var backlogs struct {
	sync.Mutex
	streams []*stream
	chunks  int // in all backlogs
	workers int
	// last is the stream of the last chunk, until it ends; overlapped is when another followed one.
	last       *stream
	overlapped time.Time
}

// stream is a digest with a backlog. While that has a chunk, the digest belongs to the workers and
// is between two blocks.
type stream struct {
	*digest
	step *chunk // the one that is being hashed

	// These belong to the writer.
	written uint64
	filling *chunk // nil between two chunks
	queued  bool   // there may be a backlog

	// The mutex of backlogs guards the rest.
	backlog []*chunk
	awaited bool // its writer needs the result
	wanted  int  // the length of the backlog for which its writer waits
	hashed  sync.Cond
}

type chunk struct {
	bytes  [chunkBytes]byte
	n      int
	queued time.Time
}

var chunks = sync.Pool{New: func() any { return new(chunk) }}

func (s *stream) Write(p []byte) (int, error) {
	n := len(p)
	if s.written < directBytes {
		direct := min(len(p), directBytes-int(s.written))
		s.digest.Write(p[:direct])
		p = p[direct:]
	}
	s.written += uint64(n)
	for len(p) > 0 {
		if s.filling == nil {
			s.filling = chunks.Get().(*chunk)
			s.filling.n = 0
		}
		c := s.filling
		copied := copy(c.bytes[c.n:], p)
		c.n, p = c.n+copied, p[copied:]
		if c.n == chunkBytes {
			s.filling, s.queued = nil, true
			s.enqueue(c)
		}
	}
	return n, nil
}

func (s *stream) Sum(b []byte) []byte {
	s.drain()
	if s.filling == nil {
		return s.Hash.Sum(b)
	}
	rest, err := s.Hash.(hash.Cloner).Clone() // a later write continues the chunk
	if err != nil {
		panic(err) // crypto/md5 has none
	}
	rest.Write(s.filling.bytes[:s.filling.n])
	return rest.Sum(b)
}

func (s *stream) Reset() {
	s.drain()
	if s.filling != nil {
		chunks.Put(s.filling)
	}
	s.Hash.Reset()
	s.written, s.filling = 0, nil
}

// enqueue adds a chunk to the backlog, and waits while that is full.
func (s *stream) enqueue(c *chunk) {
	c.queued = time.Now()
	backlogs.Lock()
	defer backlogs.Unlock()
	if backlogs.last != nil && backlogs.last != s {
		backlogs.overlapped = c.queued
	}
	backlogs.last = s
	backlogs.chunks++
	s.backlog = append(s.backlog, c)
	if len(s.backlog) == 1 {
		backlogs.streams = append(backlogs.streams, s)
		startLocked()
	}
	if len(s.backlog) >= backlogMax || backlogs.chunks > queuedMax {
		for s.wanted = max(1, len(s.backlog)/2); len(s.backlog) > s.wanted; {
			s.hashed.Wait()
		}
	}
}

// drain waits until the backlog is hashed.
func (s *stream) drain() {
	if !s.queued {
		return
	}
	backlogs.Lock()
	defer backlogs.Unlock()
	if backlogs.last == s {
		backlogs.last = nil
	}
	s.awaited, s.wanted = true, 0
	for startLocked(); len(s.backlog) > 0; {
		s.hashed.Wait()
	}
	s.awaited, s.queued = false, false
}

// startLocked starts a worker if one is needed.
func startLocked() {
	if dueLocked() {
		backlogs.workers++
		go work()
	}
}

// dueLocked reports whether there is work for one more worker. Only the first takes a batch that
// leaves lanes empty; if it is too early for that, a timer asks again.
func dueLocked() bool {
	n := len(backlogs.streams)
	if n == 0 || backlogs.workers > 0 {
		return n > 0 && n >= width
	}
	now, wait := time.Now(), patience
	if n >= width || now.Sub(backlogs.overlapped) > aloneAfter {
		return true
	}
	for _, s := range backlogs.streams {
		if wait = min(wait, patience-now.Sub(s.backlog[0].queued)); wait <= 0 || s.awaited {
			return true
		}
	}
	time.AfterFunc(wait, func() {
		backlogs.Lock()
		defer backlogs.Unlock()
		startLocked()
	})
	return false
}

// work hashes batches for as long as they are due.
func work() {
	var batch []*stream
	runtime.Gosched() // writers that can run add to the batch
	backlogs.Lock()
	defer backlogs.Unlock()
	for backlogs.workers--; dueLocked(); backlogs.workers-- {
		backlogs.workers++
		batch = append(batch[:0], backlogs.streams[:min(len(backlogs.streams), max(width, 1))]...)
		backlogs.streams = slices.Delete(backlogs.streams, 0, len(batch))
		for _, s := range batch {
			s.step = s.backlog[0]
		}
		startLocked()
		backlogs.Unlock()
		hashSteps(batch)
		backlogs.Lock()
		for _, s := range batch {
			s.stepDoneLocked()
		}
	}
}

// hashSteps hashes the step of each stream. Two already cost less on the lanes, if all take as long.
func hashSteps(batch []*stream) {
	together := make([]*digest, 0, lanesMax)
	for _, s := range batch {
		if len(batch) > 1 && s.load() {
			s.todo, together = s.step.bytes[:], append(together, s.digest)
		} else {
			s.Hash.Write(s.step.bytes[:])
		}
	}
	hashTogether(together, 1)
	for _, d := range together {
		<-d.done
		d.todo = nil
		d.store(chunkBytes)
	}
}

func (s *stream) stepDoneLocked() {
	chunks.Put(s.step)
	backlogs.chunks--
	s.step, s.backlog = nil, slices.Delete(s.backlog, 0, 1)
	if len(s.backlog) > 0 {
		backlogs.streams = append(backlogs.streams, s)
	}
	if len(s.backlog) <= s.wanted {
		s.hashed.Signal()
	}
}
