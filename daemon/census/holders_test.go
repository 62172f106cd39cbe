package census

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

type counted struct {
	member
	calls *atomic.Int64
}

func (h counted) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	h.calls.Add(1)
	return h.member.ListPieces(ctx, req)
}

func TestPagesAreAskedOfHostsThatHavePieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		synctest.Wait()
		const stripes = 8 * listMax
		r.m.Groups[0].Disks = []topology.DiskNum{0, 2}
		for n := range uint32(stripes) {
			var id ashlar.StripeID
			binary.BigEndian.PutUint32(id[4:], n)
			for i, disk := range []int{0, 2} {
				if n == stripes-1 && i == 1 {
					disk = 8 // a handoff disk
				}
				d := r.m.Disks[disk].ID
				r.disks[d] = append(r.disks[d], wire.ListedPiece{PieceID: wire.PieceID{Stripe: id, Index: uint8(i)}, Code: ashlar.Code{K: 1, M: 1}})
			}
		}
		var calls atomic.Int64
		r.hosts[6] = counted{r.hosts[6].(member), &calls}
		r.publish()
		tally := newTally(ashlar.NewID())
		r.hosts[1].(member).share(t.Context(), r.m, wire.CountRequest{Parts: 4, Bits: 2}, nil, tally)
		if c := tally.count(); c.Stripes != stripes || c.Lacking != 0 || c.Displaced != 1 || calls.Load() > 2 {
			t.Errorf("%d calls to a host without pieces: %+v", calls.Load(), c)
		}
	})
}

func TestARestartedHostKnowsOfTheLastSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		cfg := o.hosts[2].(member).cfg
		cfg.Period = 24 * time.Hour
		for _, c := range []struct {
			age        time.Duration
			rows, want bool
		}{{time.Hour, true, true}, {time.Hour, false, false}, {48 * time.Hour, true, false}, {-time.Hour, true, false}} {
			if err := writeRow(t.Context(), o.store, []byte{KindCount}, countRow{rowVersion, wire.Count{Ended: time.Now().Add(-c.age), RowsChecked: c.rows}}); err != nil {
				t.Fatal(err)
			}
			if got := New(cfg).SweptAnywhere(t.Context()); got != c.want {
				t.Errorf("%+v: %v", c, got)
			}
		}
	})
}

func TestAResultFromTheFutureDoesNotPostponeTheNextCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		cfg := o.hosts[2].(member).cfg
		cfg.Period, cfg.Leads = 24*time.Hour, func() bool { return true }
		ahead := countRow{rowVersion, wire.Count{Ended: time.Now().AddDate(1, 0, 0)}}
		if err := writeRow(t.Context(), o.store, []byte{KindCount}, ahead); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*firstAfter)
		defer cancel()
		New(cfg).Run(ctx)
		if last, err := Last(t.Context(), o.store); err != nil || last.Ended.After(time.Now()) {
			t.Errorf("%+v, %v", last, err)
		}
	})
}
