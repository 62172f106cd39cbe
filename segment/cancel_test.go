package segment

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// cancelling is a device that cancels its user when no read is left, and fails the reads from then on.
type cancelling struct {
	*simdev.Device
	cancel           context.CancelFunc
	left, lateWrites atomic.Int64
}

func (d *cancelling) ReadAt(p []byte, off int64) (int, error) {
	if d.left.Add(-1) < 0 {
		d.cancel()
		return 0, context.Canceled
	}
	return d.Device.ReadAt(p, off)
}

func (d *cancelling) WriteAt(p []byte, off int64) (int, error) {
	if d.left.Load() < 0 {
		d.lateWrites.Add(1)
	}
	return d.Device.WriteAt(p, off)
}

// TestCancellationIsNoDamage cancels the recovery of an unsealed segment at each of its reads.
func TestCancellationIsNoDamage(t *testing.T) {
	const segmentBytes = 256 * ashlar.KiB // more blocks than unreadableMax
	options := func(log *strings.Builder) Options {
		opt := Options{Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: segmentBytes, Writers: 1,
			Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))}
		opt.hooks.fs = vfs.NewMem()
		return opt
	}
	dev := simdev.New(2*format.EndBytes+8*segmentBytes, 512, 1)
	l, err := Open(t.Context(), dev, options(&strings.Builder{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Append(t.Context(), &Record{Key: Key{Stripe: ashlar.StripeID{1}}, Code: ashlar.Code{K: 1, M: 2}, Data: make([]byte, 5000)}); err != nil {
		t.Fatal(err)
	}
	unsealed := dev.Reboot(100)
	if err := l.Close(); err != nil {
		t.Log(err) // its device is gone
	}
	for reads, opened := int64(0), false; !opened; reads++ {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			dev := &cancelling{Device: simdev.FromMedium(unsealed.Medium(), 512, 1), cancel: cancel}
			dev.left.Store(reads)
			var log strings.Builder
			l, err := Open(ctx, dev, options(&log))
			if opened = err == nil; opened {
				if ctx.Err() != nil {
					t.Errorf("opened, although cancelled at read %d", reads)
				}
				dev.left.Store(1 << 30)
				if err := l.Close(); err != nil {
					t.Error(err)
				}
				return
			}
			synctest.Wait()
			if !errors.Is(err, context.Canceled) || errors.Is(err, errUnreadable) || strings.Contains(log.String(), "cannot be read") || dev.lateWrites.Load() > 0 {
				t.Errorf("cancelled at read %d: %v; %d writes afterwards; log:\n%s", reads, err, dev.lateWrites.Load(), &log)
			}
			opened = ctx.Err() == nil // another failure would repeat for ever
		})
	}
}
