package floor

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/klauspost/reedsolomon"
	"github.com/ncw/directio"
)

const (
	blockBytes   = 4 << 10
	packageBytes = 64 << 10
	tagBytes     = 16
	pieceBytes   = 1 << 20 // of content, at most
	copies       = 3
	// diskBytes are never reached. The file system would serialize writes that extend a file.
	diskBytes = 1 << 40
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// store writes and reads stripes.
type store struct {
	Options
	coder reedsolomon.Encoder
	disks []*disk
	next  atomic.Uint64 // selects the first disk of a stripe
}

type disk struct {
	file   *os.File
	end    atomic.Int64 // of what is allocated
	writes atomic.Int64 // that have finished
	mu     struct {
		sync.Mutex
		flushed int64 // how many of them
	}
}

// stripe is a row of packages. If they are encrypted, each is followed by its tag.
type stripe struct {
	bytes  int // of content
	key    [32]byte
	pieces []piece
}

type piece struct {
	disk   *disk
	offset int64
	write  int64 // its number among the disk's writes
	crc    uint32
}

func openStore(o Options) (*store, error) {
	if o.Data < 1 || o.Parity < 1 || o.Data+o.Parity < copies {
		return nil, fmt.Errorf("erasure code %d+%d: want data, parity and at least %d pieces", o.Data, o.Parity, copies)
	}
	coder, err := reedsolomon.New(o.Data, o.Parity, reedsolomon.WithMaxGoroutines(1))
	if err != nil {
		return nil, err
	}
	s := &store{Options: o, coder: coder}
	for n := range o.Data + o.Parity {
		file, err := directio.OpenFile(filepath.Join(o.Dir, fmt.Sprint("disk", n)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			s.disks = append(s.disks, &disk{file: file})
			err = file.Truncate(diskBytes)
		}
		if err != nil {
			s.close()
			return nil, err
		}
	}
	return s, nil
}

func (s *store) close() {
	for _, d := range s.disks {
		d.file.Close()
	}
}

// reuse lets the next stripes overwrite all earlier ones.
func (s *store) reuse() {
	for _, d := range s.disks {
		d.end.Store(0)
	}
}

// layout returns how many data and parity pieces a stripe has, and the length of each.
func (s *store) layout(st *stripe) (data, parity, length int) {
	data, parity, stored := s.Data, s.Parity, st.bytes
	if int64(st.bytes) <= s.SmallMax {
		data, parity = 1, 0
	}
	if s.Encryption != "" {
		stored += divideUp(st.bytes, packageBytes) * tagBytes
	}
	return data, parity, max(1, divideUp(stored, data*blockBytes)) * blockBytes
}

func divideUp(n, by int) int { return (n + by - 1) / by }

func (s *store) buffer(c *session, st *stripe) []byte {
	data, parity, length := s.layout(st)
	return c.buffer((data + parity) * length)
}

// eachPackage visits the content of a stripe in its buffer. Unencrypted content is one package.
func (s *store) eachPackage(st *stripe, buf []byte, visit func(aead cipher.AEAD, nonce, content []byte) error) error {
	if s.Encryption == "" {
		return visit(nil, nil, buf[:st.bytes])
	}
	block, err := aes.NewCipher(st.key[:])
	if err != nil {
		return err
	}
	aead, err := cipher.NewGCM(block)
	nonce := make([]byte, 12)
	for n := 0; err == nil && n*packageBytes < st.bytes; n++ {
		binary.BigEndian.PutUint64(nonce, uint64(n))
		err = visit(aead, nonce, buf[n*(packageBytes+tagBytes):][:min(packageBytes, st.bytes-n*packageBytes)])
	}
	return err
}

// write stores a stripe. Fill puts each package's content in place, unless it is there already.
func (s *store) write(c *session, bytes int, fill func(content []byte) error) (*stripe, error) {
	st := &stripe{bytes: bytes}
	if s.Encryption != "" {
		rand.Read(st.key[:])
	}
	buf := s.buffer(c, st)
	err := s.eachPackage(st, buf, func(aead cipher.AEAD, nonce, content []byte) error {
		err := fill(content)
		if err == nil && aead != nil {
			aead.Seal(content[:0], nonce, content, nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	data, parity, length := s.layout(st)
	shards := make([][]byte, data+parity)
	for n := range shards {
		shards[n] = buf[n*length:][:length]
	}
	count := copies
	if parity > 0 {
		count, err = len(shards), s.coder.Encode(shards)
	}
	first := int(s.next.Add(1) % uint64(len(s.disks)))
	var crc uint32
	for n := 0; err == nil && n < count; n++ {
		if n < len(shards) {
			crc = crc32.Checksum(shards[n], castagnoli)
		}
		d := s.disks[(first+n)%len(s.disks)]
		offset := d.end.Add(int64(length)) - int64(length)
		_, err = d.file.WriteAt(shards[n%len(shards)], offset)
		st.pieces = append(st.pieces, piece{disk: d, offset: offset, write: d.writes.Add(1), crc: crc})
	}
	return st, err
}

func inPlace([]byte) error { return nil }

// receive stores a body, and returns when it is durable.
func (s *store) receive(c *session, body io.Reader, bytes int64) (stripes []*stripe, err error) {
	for left := bytes; left > 0; left -= int64(s.Data * pieceBytes) {
		st, err := s.write(c, int(min(left, int64(s.Data*pieceBytes))), func(content []byte) error {
			_, err := io.ReadFull(body, content)
			return err
		})
		if err != nil {
			return nil, err
		}
		stripes = append(stripes, st)
	}
	return stripes, flush(stripes...)
}

// read verifies and decrypts a stripe in the session's buffer, and sends its content to w.
func (s *store) read(c *session, st *stripe, w io.Writer) error {
	buf := s.buffer(c, st)
	data, _, length := s.layout(st)
	for n, p := range st.pieces[:data] {
		shard := buf[n*length:][:length]
		if _, err := p.disk.file.ReadAt(shard, p.offset); err != nil {
			return err
		}
		if crc32.Checksum(shard, castagnoli) != p.crc {
			return fmt.Errorf("%s at %d: %w", p.disk.file.Name(), p.offset, errDamaged)
		}
	}
	return s.eachPackage(st, buf, func(aead cipher.AEAD, nonce, content []byte) (err error) {
		if aead != nil {
			_, err = aead.Open(content[:0], nonce, content[:len(content)+tagBytes], nil)
		}
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	})
}

var errDamaged = errors.New("the piece has another checksum")

// copy stores stripes again, and returns when they are durable.
func (s *store) copy(c *session, source []*stripe) (target []*stripe, err error) {
	for _, st := range source {
		if err := s.read(c, st, io.Discard); err != nil {
			return nil, err
		}
		if st, err = s.write(c, st.bytes, inPlace); err != nil {
			return nil, err
		}
		target = append(target, st)
	}
	return target, flush(target...)
}

// commit does the I/O of a durable change that has no content.
func (s *store) commit(c *session) error {
	st, err := s.write(c, 0, inPlace)
	if err != nil {
		return err
	}
	return flush(st)
}

// flush skips each piece that another request's flush has covered.
func flush(stripes ...*stripe) (err error) {
	for _, st := range stripes {
		for _, p := range st.pieces {
			d := p.disk
			d.mu.Lock()
			if err == nil && d.mu.flushed < p.write {
				writes := d.writes.Load()
				if err = syscall.Fdatasync(int(d.file.Fd())); err == nil {
					d.mu.flushed = writes
				}
			}
			d.mu.Unlock()
		}
	}
	return err
}
