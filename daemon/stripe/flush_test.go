package stripe

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// recordFlushes returns a list that gets the number of queued pieces at each flush.
func (r *receiver) recordFlushes() *[]int {
	var flushed []int
	r.c.cfg.FlushMissed = func(context.Context) error {
		flushed = append(flushed, len(r.missed)+len(r.handedOff))
		return nil
	}
	return &flushed
}

func TestAReportIsFlushedOnlyIfPiecesNeedRepair(t *testing.T) {
	for name, c := range map[string]struct {
		pieces  []wire.ReportedPiece
		flushed []int
	}{
		"complete":   {nil, nil},
		"in flight":  {[]wire.ReportedPiece{{State: wire.PieceInFlight}}, nil},
		"handed off": {[]wire.ReportedPiece{{State: wire.PieceHandedOff}}, []int{1}},
		"missed":     {[]wire.ReportedPiece{{State: wire.PieceMissed}, {Stripe: 1, State: wire.PieceMissed}}, []int{2}},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			flushed := r.recordFlushes()
			wantKind(t, "the report", r.report(wire.UploadStored, c.pieces...), noError)
			if !slices.Equal(*flushed, c.flushed) {
				t.Errorf("the flushes have %v pieces, want %v", *flushed, c.flushed)
			}
		})
	}
}

func TestAReportOfRecentStripesNeedsNoStateDisk(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		r.c.cfg.FlushMissed = func(context.Context) error { return io.ErrShortWrite }
		missed := wire.ReportedPiece{State: wire.PieceMissed, Written: time.Now()}
		wantKind(t, "a recent stripe", r.report(wire.UploadStored, missed), noError)
		missed.Written = missed.Written.Add(-time.Minute)
		wantKind(t, "an old stripe", r.report(wire.UploadStored, missed), ashlar.Unavailable)
	})
}

// lateEnd is an empty body that ends after a duration.
type lateEnd time.Duration

func (d lateEnd) Read([]byte) (int, error) {
	time.Sleep(time.Duration(d))
	return 0, io.EOF
}

// writeStripe uploads one stripe that has the given age when the body ends. One of its disks may be offline.
func (r *receiver) writeStripe(ctx context.Context, age time.Duration, offline bool) error {
	m := r.Map().Clone()
	m.Settings.Large, m.Settings.Small, m.Settings.StripeBytes = grantedExtent.Large, grantedExtent.Small, grantedStripe
	if offline {
		m.Disks[2].State = topology.DiskFailed
	}
	r.c.cfg.Maps = func() *topology.Map { return m }
	body := io.MultiReader(bytes.NewReader(make([]byte, grantedStripe)), lateEnd(age))
	_, err := r.c.WriteStripes(ctx, wire.WriteRequest{Key: "k", Bytes: grantedStripe}, body)
	return err
}

func TestACoordinatorFlushesOnlyWhatOldStripesLack(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		offline bool
		flushed []int
	}{
		"old and complete":      {time.Hour, false, nil},
		"recent and incomplete": {time.Second, true, nil},
		"old and incomplete":    {time.Hour, true, []int{1}},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			flushed := r.recordFlushes()
			err := r.writeStripe(t.Context(), c.age, c.offline)
			if err != nil || !slices.Equal(*flushed, c.flushed) {
				t.Errorf("the flushes have %v pieces, want %v: %v", *flushed, c.flushed, err)
			}
		})
	}
}

// slowFlush returns a flush that takes a duration, and sets flushed if it completes.
func slowFlush(takes time.Duration, flushed *atomic.Bool) func(context.Context) error {
	return func(ctx context.Context) error {
		err := ashlar.Sleep(ctx, takes)
		if err == nil {
			flushed.Store(true)
		}
		return err
	}
}

func TestALongDirectUploadWaitsForSlowStateDisks(t *testing.T) {
	for takes, stands := range map[time.Duration]bool{10 * time.Second: true, time.Hour: false} {
		withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
			k.edit(func(m *topology.Map) { m.Disks[2].State = topology.DiskFailed })
			var flushed atomic.Bool
			for _, host := range g.hosts {
				host.cfg.FlushMissed = slowFlush(takes, &flushed)
			}
			data := randomBytes(3*testStripe, 1)
			body := io.MultiReader(bytes.NewReader(data[:2*testStripe]), lateEnd(time.Minute), bytes.NewReader(data[2*testStripe:]))
			_, accepted, err := g.try(wire.AckQuorum, len(data), body)
			if !accepted || (err == nil) != stands || flushed.Load() != stands {
				t.Errorf("flushes of %v: accepted %t, flushed %t: %v", takes, accepted, flushed.Load(), err)
			}
		})
	}
}

func TestACoordinatorWaitsForASlowStateDisk(t *testing.T) {
	for takes, stands := range map[time.Duration]bool{10 * time.Second: true, time.Hour: false} {
		withReceiver(t, takes.String(), func(t *testing.T, r *receiver) {
			var flushed atomic.Bool
			r.c.cfg.FlushMissed = slowFlush(takes, &flushed)
			if err := r.writeStripe(t.Context(), time.Hour, true); (err == nil) != stands || flushed.Load() != stands {
				t.Errorf("flushed %t: %v", flushed.Load(), err)
			}
		})
	}
}

func TestAnUploadFailsIfItsMissingPiecesAreNotQueued(t *testing.T) {
	withReceiver(t, "a failed flush", func(t *testing.T, r *receiver) {
		r.c.cfg.FlushMissed = func(context.Context) error { return io.ErrShortWrite }
		wantKind(t, "the upload", r.writeStripe(t.Context(), time.Hour, true), ashlar.Unavailable)
	})
	withReceiver(t, "a blocked queue", func(t *testing.T, r *receiver) {
		unblocked := make(chan struct{})
		defer close(unblocked)
		r.c.cfg.Missed = func(Missed) { <-unblocked }
		r.c.cfg.HandedOff = r.c.cfg.Missed
		wantKind(t, "the upload", r.writeStripe(t.Context(), time.Hour, true), ashlar.Unavailable)
	})
}
