package drives

// Passes over a drive that continue after bad blocks, for testing and erasing it.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/tools/internal/cli/ui"
)

const (
	chunkBytes = 4 * ashlar.MiB
	// A drive takes seconds for each failure. After failuresMax in a row, the rest of a chunk is skipped,
	// and after as many such chunks in a row, the pass ends.
	failuresMax = 32
)

// span is a range of whole blocks.
type span struct{ from, to int64 }

// ends returns where labels and signatures are.
func ends(dev blockdev.IO) []span {
	return []span{{0, label.AreaBytes}, {dev.Bytes() - dev.Bytes()%label.AreaBytes - label.AreaBytes, dev.Bytes()}}
}

// A pattern fills p with the bytes that belong at an offset.
type pattern func(p []byte, off int64)

func zeros(p []byte, _ int64) { clear(p) }

// pass is one run over a drive.
type pass struct {
	dev      blockdev.IO
	progress *ui.Progress // may be nil
	verb     string
	// transfer reads or writes p at an offset.
	transfer func(p []byte, off int64) error

	took         time.Duration
	failedChunks int // also those that succeeded when they were repeated
	failedBytes  int64
	firstError   error
}

func (p *pass) run(ctx context.Context, s span) error {
	buf, began, skipped := blockdev.Aligned(int(min(chunkBytes, s.to-s.from))), time.Now(), 0
	for off := s.from; off < s.to && ctx.Err() == nil; off += chunkBytes {
		p.progress.Set(uint64(off), uint64(s.to), p.verb+" %s of %s at %s", ashlar.FormatSize(off), ashlar.FormatSize(s.to), rate(off, time.Since(began)))
		chunk := buf[:min(chunkBytes, s.to-off)]
		if p.transfer(chunk, off) == nil || p.repeatByBlock(ctx, chunk, off) {
			skipped = 0
			continue
		}
		skipped++
		if skipped == failuresMax {
			return fmt.Errorf("the drive keeps failing at %s: %w", ashlar.FormatSize(off), p.firstError)
		}
	}
	p.took += time.Since(began)
	return ctx.Err()
}

// repeatByBlock finds the bad blocks of a chunk, and reports whether it got to the end.
func (p *pass) repeatByBlock(ctx context.Context, chunk []byte, off int64) bool {
	p.failedChunks++
	block, inARow := p.dev.BlockBytes(), 0
	for done := 0; done < len(chunk); done += block {
		if inARow == failuresMax || ctx.Err() != nil {
			p.failedBytes += int64(len(chunk) - done)
			return false
		}
		err := p.transfer(chunk[:block], off+int64(done))
		if err == nil {
			inARow = 0
			continue
		}
		inARow++
		p.failedBytes += int64(block)
		if p.firstError == nil {
			p.firstError = fmt.Errorf("at byte %d: %w", off+int64(done), err)
		}
	}
	return true
}

func rate(bytes int64, took time.Duration) string {
	return ashlar.FormatSize(int64(float64(bytes)/max(took, time.Millisecond).Seconds())) + "/s"
}

func (p *pass) String() string {
	text := fmt.Sprintf("%s in %s, %s", ashlar.FormatSize(p.dev.Bytes()), ui.Duration(p.took), rate(p.dev.Bytes(), p.took))
	if p.failedBytes > 0 {
		text += fmt.Sprintf("; %s failed or skipped, first %v", ashlar.FormatSize(p.failedBytes), p.firstError)
	}
	return text
}

// write writes a pattern and flushes it.
func write(ctx context.Context, dev blockdev.IO, progress *ui.Progress, fill pattern, spans ...span) (*pass, error) {
	p := &pass{dev: dev, progress: progress, verb: "writing", transfer: func(p []byte, off int64) error {
		fill(p, off)
		_, err := dev.WriteAt(p, off)
		return err
	}}
	for _, s := range spans {
		if err := p.run(ctx, s); err != nil {
			return p, err
		}
	}
	began := time.Now()
	err := dev.Flush()
	p.took += time.Since(began)
	return p, err
}

// wipe writes zeros where it can. It is short, and is not left half done.
func wipe(dev blockdev.IO, spans []span) error {
	_, err := write(context.Background(), dev, nil, zeros, spans...)
	return err
}

var errWrongBytes = errors.New("it returns other bytes than were written")

func verify(ctx context.Context, dev blockdev.IO, progress *ui.Progress, fill pattern) (*pass, error) {
	want := make([]byte, chunkBytes)
	p := &pass{dev: dev, progress: progress, verb: "verifying", transfer: func(p []byte, off int64) error {
		if _, err := dev.ReadAt(p, off); err != nil {
			return err
		}
		fill(want[:len(p)], off)
		if !bytes.Equal(p, want[:len(p)]) {
			return errWrongBytes
		}
		return nil
	}}
	return p, p.run(ctx, span{0, dev.Bytes()})
}

// writeAndVerify covers all of a drive, and prints the result of both passes. Nothing is read before all is
// written, which exposes a drive that has less capacity than it reports.
func (h *Host) writeAndVerify(ctx context.Context, dev blockdev.IO, fill pattern) (written, read *pass, err error) {
	written, err = write(ctx, dev, h.Progress, fill, span{0, dev.Bytes()})
	h.Progress.Clear()
	if err != nil {
		return nil, nil, err
	}
	fmt.Fprintf(h.Out, "  written       %v\n", written)
	read, err = verify(ctx, dev, h.Progress, fill)
	h.Progress.Clear()
	if err != nil {
		return nil, nil, err
	}
	fmt.Fprintf(h.Out, "  verified      %v\n", read)
	return written, read, nil
}
