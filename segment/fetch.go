package segment

import (
	"context"
	"fmt"
	"time"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/internal/sched"
)

// patienceMax bounds the wait for one request to a device that serves others, in units of IOTimeout.
// A drive takes seconds for each attempt at a bad block, and finding that block takes several attempts.
const patienceMax = 18

// fetch reads the bytes [off, off+n) of the device with one aligned read, for the log's own work. The
// caller gives buf back with putBuffer. A read that the device does not answer
// in time keeps its slot and its buffer until it does.
func (l *Log) fetch(ctx context.Context, off, n int64) (*buffer, []byte, error) {
	return l.fetchOf(ctx, nil, off, n)
}

// fetchOf is fetch for a caller who wants a part of record x, unless that is nil. It reports a bad block
// even if the caller has left by then, as one who has other sources usually has.
func (l *Log) fetchOf(ctx context.Context, x *row, off, n int64) (*buffer, []byte, error) {
	block := int64(l.block)
	low := off &^ (block - 1)
	length := format.AlignUp(off+n, block) - low
	timer := time.NewTimer(l.opt.IOTimeout)
	defer timer.Stop()
	class := ashlar.IOClassOf(ctx)
	turn := &sched.Request{Class: class, Off: low, Bytes: length, Divisible: true}
	if err := l.queue.Wait(ctx, turn, timer.C); err != nil {
		return nil, nil, err
	}
	buf := getBuffer(int(length))
	done := make(chan error, 1)
	read := func() { // ends when the device responds
		err := l.readInTurns(ctx, turn, buf.bytes[:length])
		if x != nil && isBadBlock(err) {
			l.damagedRecord(*x, true)
		}
		done <- err
	}
	if l.opt.hooks.direct {
		read()
	} else {
		go read()
	}
	ended, err := l.await(ctx, done, timer, x == nil || class == ashlar.IOScrub)
	if !ended {
		go func() {
			<-done
			putBuffer(buf)
		}()
		return nil, nil, fmt.Errorf("no response to a read at %#x: %w", low, err)
	}
	if err != nil {
		putBuffer(buf)
		return nil, nil, err
	}
	return buf, buf.bytes[off-low : off-low+n], nil
}

// await waits for the result of a device call until the timer fires. A patient caller
// waits longer, as long as the device serves other reads.
func (l *Log) await(ctx context.Context, done <-chan error, timer *time.Timer, patient bool) (ended bool, err error) {
	for round := 1; ; round++ {
		select {
		case err := <-done:
			return true, err
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-timer.C:
		}
		waits := patient && round < patienceMax && l.probe(ctx) == nil
		if !waits && len(done) == 0 {
			return false, context.DeadlineExceeded
		}
		timer.Reset(l.opt.IOTimeout)
	}
}

// probe returns nil if the device serves reads. It bypasses the queue, which slow reads may fill.
func (l *Log) probe(ctx context.Context) error {
	return l.timed(ctx, func() error {
		_, err := l.dev.ReadAt(aligned(l.block, l.block), l.readable.Load())
		if isBadBlock(err) { // only a device that works has those
			return nil
		}
		return err
	})
}
