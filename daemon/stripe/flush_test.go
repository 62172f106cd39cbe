package stripe

import (
	"bytes"
	"context"
	"io"
	"slices"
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
			m := r.Map().Clone()
			m.Settings.Large, m.Settings.Small, m.Settings.StripeBytes = grantedExtent.Large, grantedExtent.Small, grantedStripe
			if c.offline {
				m.Disks[2].State = topology.DiskFailed
			}
			r.c.cfg.Maps = func() *topology.Map { return m }
			flushed := r.recordFlushes()
			body := io.MultiReader(bytes.NewReader(make([]byte, grantedStripe)), lateEnd(c.age))
			_, err := r.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: grantedStripe}, body)
			if err != nil || !slices.Equal(*flushed, c.flushed) {
				t.Errorf("the flushes have %v pieces, want %v: %v", *flushed, c.flushed, err)
			}
		})
	}
}
