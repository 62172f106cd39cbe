package transfer

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/s3client"
)

const (
	// chunkBytesMin is more than a cluster stores as copies by default. It and chunksMax belong to both wire
	// formats: a sender continues with the chunks that another one has left.
	chunkBytesMin = 1280 * ashlar.KiB
	// chunksMax bounds the chunks of a part, so that one page of a listing has them all.
	chunksMax = 1000

	// A request of Send is tried so often, with pauses that double.
	attemptsMax, firstPause = 6, 500 * time.Millisecond
	// freedAfter is how long a receiver gets to reclaim the space of dropped chunks.
	freedAfter = 90 * time.Second
	// busyMax is how long an assembly may fail otherwise before its chunks count as unreadable.
	busyMax = 10 * time.Minute
)

// Chunk is a range of a part. The numbers begin with 1.
type Chunk struct {
	Number        int
	Offset, Bytes int64
}

// ChunksOf returns the chunks of a part.
func ChunksOf(bytes int64) (all []Chunk) {
	count := min(max(bytes/chunkBytesMin, 1), chunksMax)
	each := bytes / count
	for i := range count {
		all = append(all, Chunk{int(i + 1), i * each, each})
	}
	all[count-1].Bytes += bytes % count
	return all
}

// Pace returns the reader through which a request must send its content.
type Pace func(io.Reader) io.Reader

// Failure is a kind of error.
type Failure int

const (
	// Rejected says that the same request would fail again.
	Rejected Failure = iota
	// Full says that it can succeed once the receiver has free space.
	Full
	// Busy says that the receiver has failed, and may recover soon.
	Busy
	// Interrupted says that there was no response.
	Interrupted
)

// Receiver stores the parts of one version. All its calls, and those of its Chunks, are safe to repeat.
type Receiver interface {
	// Put sends a part in one request.
	Put(ctx context.Context, part int, pace Pace) error
	// Chunks returns what it has of a part, or nil if it accepts no chunks.
	Chunks(ctx context.Context, part int) (Chunks, error)
	Classify(error) Failure
}

// Chunks are those of one part at a Receiver.
type Chunks interface {
	// Has reports whether an earlier transfer has stored the chunk.
	Has(Chunk) bool
	Put(context.Context, Chunk, Pace) error
	// Assemble stores the part, and drops its chunks.
	Assemble(context.Context) error
	Drop(context.Context) error
}

// Part is content that a Receiver lacks. Index is what its calls get.
type Part struct {
	Index int
	Bytes int64
}

// Transfer is one attempt to send the content of a version. It needs no closing.
type Transfer struct {
	link         *Link
	meter        *Meter
	name         string
	done         int64 // guarded by the meter's lock
	acknowledged atomic.Bool
}

// Begin returns a transfer that the meter shows under a name.
func (l *Link) Begin(m *Meter, name string) *Transfer {
	return &Transfer{link: l, meter: m, name: name}
}

// Done returns the bytes that the receiver has, or that are in flight.
func (t *Transfer) Done() int64 {
	t.meter.mu.Lock()
	defer t.meter.mu.Unlock()
	return t.done
}

// Advanced reports whether the receiver has acknowledged any content.
func (t *Transfer) Advanced() bool { return t.acknowledged.Load() }

// Skip counts bytes that the receiver has from an earlier transfer.
func (t *Transfer) Skip(bytes int64) {
	t.meter.mu.Lock()
	defer t.meter.mu.Unlock()
	t.addLocked(bytes)
}

func (t *Transfer) addLocked(bytes int64) {
	t.done += bytes
	t.meter.mu.done += bytes
}

// Once waits for its turn on the link, and then calls send for a request with so many bytes of content.
func (t *Transfer) Once(ctx context.Context, bytes int64, send func(Pace) error) error {
	r := t.newRequest()
	defer r.end()
	p, err := t.link.acquire(ctx, bytes)
	if err != nil {
		return err
	}
	return r.attempt(ctx, p, bytes, send)
}

// Send stores parts at a receiver. After an error the requests in flight still run to their end, and a
// later transfer continues with what is missing.
func (t *Transfer) Send(ctx context.Context, parts []Part, to Receiver) error {
	s := &sending{Transfer: t, to: to}
	s.group, s.open = errgroup.WithContext(ctx)
	s.group.SetLimit(t.link.requestsMax + 1) // requests that pause before a repetition hold no permit
	var err error
	for i := 0; i < len(parts) && err == nil; i++ {
		err = s.part(ctx, parts[i])
	}
	if first := s.group.Wait(); first != nil {
		return first
	}
	return err
}

// sending is one call of Send. It waits for one permit at a time, so transfers take turns on the link,
// and each part is divided by the newest rate.
type sending struct {
	*Transfer
	to    Receiver
	group *errgroup.Group
	open  context.Context // ends with the first error
}

type partName struct {
	transfer string
	index    int
}

// failedAssembly says that the receiver could not assemble a part.
type failedAssembly struct {
	cause error
	// dropped says that the chunks are gone, and the part is to travel in one request.
	dropped bool
	// until is how long the next step waits for the receiver.
	until time.Time
}

func (l *Link) assemblyOf(name partName) failedAssembly {
	known, _ := l.unassembled.Load(name)
	failed, _ := known.(failedAssembly)
	return failed
}

// part starts the requests of a part.
func (s *sending) part(ctx context.Context, part Part) error {
	name := partName{s.name, part.Index}
	failed := s.link.assemblyOf(name)
	if failed.dropped && time.Now().Before(failed.until) {
		return failed.cause
	}
	if !failed.dropped && (failed.cause != nil || !s.link.Brief(part.Bytes)) {
		var chunks Chunks
		err := s.call(func() (err error) {
			chunks, err = s.to.Chunks(ctx, part.Index)
			return err
		})
		if err == nil && chunks != nil {
			return s.inChunks(ctx, part, chunks)
		}
		if err != nil && s.to.Classify(err) != Rejected {
			return err
		}
	}
	travelled := false
	put := func(pace Pace) error {
		return s.to.Put(ctx, part.Index, func(content io.Reader) io.Reader {
			travelled = true
			return pace(content)
		})
	}
	return s.start(ctx, part.Bytes, put, func(err error) {
		if err == nil || travelled && s.to.Classify(err) != Rejected { // chunks lose less if it fails again
			s.link.unassembled.Delete(name)
		}
	})
}

func (s *sending) inChunks(ctx context.Context, part Part, chunks Chunks) error {
	var running sync.WaitGroup
	var incomplete atomic.Bool
	ended := func(err error) {
		if err != nil {
			incomplete.Store(true)
		}
		running.Done()
	}
	for _, c := range ChunksOf(part.Bytes) {
		if chunks.Has(c) {
			s.Skip(c.Bytes)
			continue
		}
		running.Add(1)
		if err := s.start(ctx, c.Bytes, func(pace Pace) error { return chunks.Put(ctx, c, pace) }, ended); err != nil {
			return err
		}
	}
	s.group.Go(func() error {
		running.Wait()
		if incomplete.Load() {
			return nil // the chunk's goroutine has the error
		}
		return s.assemble(ctx, part, chunks)
	})
	return nil
}

// assemble drops chunks that the receiver cannot use: it may have lost one, or lack the quota or the
// space to hold the content twice. A later transfer then sends the part in one request.
func (s *sending) assemble(ctx context.Context, part Part, chunks Chunks) error {
	name := partName{s.name, part.Index}
	err := s.call(func() error { return chunks.Assemble(ctx) })
	if err == nil {
		s.link.unassembled.Delete(name)
		return nil
	}
	kind, earlier := s.to.Classify(err), s.link.assemblyOf(name)
	patience := max(freedAfter, s.link.timeFor(part.Bytes)) // waiting longer would cost more than sending again
	if kind == Full {
		err = fmt.Errorf("its chunks have arrived, and assembling them needs %s of free space: %w", ashlar.FormatSize(part.Bytes), err)
	} else {
		patience = min(patience, busyMax)
	}
	failed := failedAssembly{cause: err}
	switch {
	case kind == Interrupted, kind != Full && s.open.Err() != nil, kind != Rejected && time.Now().Before(earlier.until):
		return err
	case kind != Rejected && earlier.cause == nil:
		failed.until = time.Now().Add(patience)
	case kind == Full:
		failed.until = time.Now().Add(freedAfter)
		fallthrough
	default:
		failed.dropped = chunks.Drop(ctx) == nil
	}
	s.link.unassembled.Store(name, failed)
	return err
}

// start waits for a permit, and runs a request with content in the background. ended gets its result.
func (s *sending) start(ctx context.Context, bytes int64, send func(Pace) error, ended func(error)) error {
	started := make(chan error, 1)
	s.group.Go(func() error {
		r := s.newRequest()
		defer r.end()
		p, err := s.link.acquire(s.open, bytes)
		started <- err
		if err != nil {
			return err
		}
		err = s.repeat(func() (err error) {
			if p == nil {
				if p, err = s.link.acquire(s.open, bytes); err != nil {
					return err
				}
			}
			err = r.attempt(ctx, p, bytes, send)
			p = nil
			return err
		})
		ended(err)
		return err
	})
	return <-started
}

// call repeats a request without content. That may take long, so it can count as stalled only after a failure.
func (s *sending) call(fn func() error) error {
	r := s.newRequest()
	defer r.end()
	return s.repeat(func() error {
		defer r.restart(nil, 0)
		return fn()
	})
}

func (s *sending) repeat(fn func() error) error {
	again := func(err error) bool {
		kind := s.to.Classify(err)
		return kind == Busy || kind == Interrupted
	}
	return s3client.Retry(s.open, attemptsMax, firstPause, again, fn)
}
