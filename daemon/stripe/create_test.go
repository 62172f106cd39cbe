package stripe

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

// receiver is host 1, which a gateway sends an upload of two 2+1 stripes. Disks 0 to 2 are their positions.
type receiver struct {
	*memdisks.Cluster
	c                 *Coordinator
	grant             *wire.Grant
	missed, handedOff chan Missed
	unformed          atomic.Bool
}

const grantedStripe = 8 * ashlar.KiB

var grantedExtent = ashlar.Extent{Bytes: 2 * grantedStripe, StripeBytes: grantedStripe, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}}

func withReceiver(t *testing.T, name string, test func(*testing.T, *receiver)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &receiver{
				Cluster: memdisks.New(5, []topology.DiskNum{0, 1, 2}), grant: wire.NewGrant(ashlar.BucketID{}, "k", grantedExtent),
				missed: make(chan Missed, 16), handedOff: make(chan Missed, 16),
			}
			r.c = New(Config{
				Local: 1, Dial: r.Dial, Memory: NewMemory(buffer.NewPool(), 16*ashlar.MiB),
				Missed: func(m Missed) { r.missed <- m }, HandedOff: func(m Missed) { r.handedOff <- m },
				Maps: func() *topology.Map {
					if r.unformed.Load() {
						return nil
					}
					return r.Map()
				},
			})
			defer r.c.Close(context.Background())
			test(t, r)
			synctest.Wait()
			if len(r.Leaked()) > 0 {
				t.Errorf("timers are left of %v", r.Leaked())
			}
		})
	})
}

func (r *receiver) stripe(n uint32) memdisks.Stripe {
	s := r.grant.Extent.Stripe(r.grant.Bucket, r.grant.Key, n)
	return memdisks.Stripe{ID: s.ID, Code: s.Code, Bytes: s.Bytes}
}

// piece is the second piece of the first stripe, to be relayed to its position.
func (r *receiver) piece() *wire.NewPiece {
	data := r.stripe(0).Pieces()[1]
	return &wire.NewPiece{
		Grant: *r.grant, Index: 1, Route: wire.RouteToPosition, Disk: r.Disks[1].ID, Epoch: r.Map().Epoch, Written: time.Now(), Data: data, Sum: ec.Sum(0, data),
	}
}

func (r *receiver) report(state wire.UploadState, pieces ...wire.ReportedPiece) error {
	return r.c.ReportUpload(context.Background(), &wire.UploadReport{Grant: *r.grant, State: state, Epoch: r.Map().Epoch, Stripes: 2, Pieces: pieces})
}

// noError stands for no error among kinds.
const noError = ashlar.Kind(255)

func wantKind(t *testing.T, what string, err error, kind ashlar.Kind) {
	t.Helper()
	if (err == nil) != (kind == noError) || err != nil && !ashlar.Is(err, kind) {
		t.Errorf("%s: %v, want kind %d", what, err, kind)
	}
}

func TestAGrantIsValidForOneUploadOfBoundedAgeAndSize(t *testing.T) {
	for name, c := range map[string]struct {
		age    time.Duration
		change func(*ashlar.Extent)
		kind   ashlar.Kind
	}{
		"at its end":       {UploadMax + grantSlack, nil, noError},
		"expired":          {UploadMax + grantSlack + 1, nil, ashlar.Denied},
		"the most stripes": {0, func(e *ashlar.Extent) { e.Bytes = directStripesMax * grantedStripe }, noError},
		"more stripes":     {0, func(e *ashlar.Extent) { e.Bytes = directStripesMax*grantedStripe + 1 }, ashlar.Invalid},
		"empty stripes":    {0, func(e *ashlar.Extent) { e.StripeBytes = 0 }, ashlar.Invalid},
		"no code":          {0, func(e *ashlar.Extent) { e.Large.K = 0 }, ashlar.Invalid},
		"no stripe":        {0, func(e *ashlar.Extent) { e.Bytes = 0 }, ashlar.Denied},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			e := grantedExtent
			if c.change != nil {
				c.change(&e)
			}
			r.grant = wire.NewGrant(ashlar.BucketID{}, "k", e)
			time.Sleep(c.age)
			wantKind(t, "a report", r.report(wire.UploadStored), c.kind)
		})
	}
	for ahead, kind := range map[time.Duration]ashlar.Kind{grantSlack: noError, grantSlack + 1: ashlar.Denied} {
		var grant *wire.Grant
		synctest.Test(t, func(*testing.T) { // each bubble begins at the same time
			time.Sleep(ahead)
			grant = wire.NewGrant(ashlar.BucketID{}, "k", grantedExtent)
		})
		withReceiver(t, "from a clock that is ahead", func(t *testing.T, r *receiver) {
			r.grant = grant
			wantKind(t, "a report", r.report(wire.UploadStored), kind)
		})
	}
}

func TestAnUploadBeginsOnlyWithTheHostsMapClockAndMemory(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		need := weight(grantedExtent.Large, grantedStripe)
		r.c.cfg.Memory.Write = buffer.NewPool().Share(need - 1)
		wantKind(t, "with too little memory", r.report(wire.UploadBegins), ashlar.Busy)
		r.c.cfg.Memory.Write = buffer.NewPool().Share(need)
		time.Sleep(skewMax)
		wantKind(t, "at the limits", r.report(wire.UploadBegins), noError)
		time.Sleep(time.Nanosecond)
		wantKind(t, "with a clock that is off", r.report(wire.UploadBegins), ashlar.Busy)
		wantKind(t, "an unknown state", r.report(wire.UploadAborted+1), ashlar.Invalid)
		for _, state := range []wire.UploadState{wire.UploadStored, wire.UploadAborted} {
			wantKind(t, "a piece of no stripe", r.report(state, wire.ReportedPiece{Stripe: 2}), ashlar.Denied)
		}
		r.unformed.Store(true)
		wantKind(t, "without a map", r.report(wire.UploadStored), ashlar.Unavailable)
		wantKind(t, "a piece without a map", r.c.CreatePiece(t.Context(), r.piece()), ashlar.Unavailable)
		r.unformed.Store(false)
		r.c.Close(t.Context())
		wantKind(t, "pieces in flight on a host that stops", r.report(wire.UploadStored, wire.ReportedPiece{State: wire.PieceInFlight}), ashlar.Unavailable)
		for _, state := range []wire.PieceState{wire.PieceMissed, wire.PieceHandedOff} {
			wantKind(t, "a piece to repair on a host that stops", r.report(wire.UploadStored, wire.ReportedPiece{State: state}), ashlar.Unavailable)
		}
		wantKind(t, "an abort on a host that stops", r.report(wire.UploadAborted), ashlar.Unavailable)
	})
}

func TestAPieceGoesWhereItsRouteSays(t *testing.T) {
	to := func(route wire.Route, disk int) func(*receiver, *wire.NewPiece) {
		return func(r *receiver, p *wire.NewPiece) { p.Route, p.Disk = route, ashlar.DiskID{byte(disk + 1)} }
	}
	for name, c := range map[string]struct {
		prepare func(*receiver, *wire.NewPiece)
		kind    ashlar.Kind
		disks   []int
	}{
		"its position":        {to(wire.RouteToPosition, 4), noError, []int{1}},
		"a handoff disk":      {to(wire.RouteToDisk, 4), noError, []int{4}},
		"a local disk":        {to(wire.RouteLocal, 0), noError, []int{0}},
		"an unknown disk":     {to(wire.RouteToDisk, 9), ashlar.Invalid, nil},
		"an offline position": {func(r *receiver, _ *wire.NewPiece) { r.SetState(topology.DiskFailed, 1) }, ashlar.Unavailable, nil},
		"a drained disk": {func(r *receiver, p *wire.NewPiece) {
			to(wire.RouteToDisk, 4)(r, p)
			r.Edit(func(m *topology.Map) { m.Disks[4].Drain = true })
		}, ashlar.Unavailable, nil},
		"a local disk, under the same map": {func(r *receiver, p *wire.NewPiece) {
			to(wire.RouteLocal, 0)(r, p)
			r.SetState(topology.DiskFailed, 0)
			p.Epoch = r.Map().Epoch
		}, noError, []int{0}},
		"under a map that does not come": {func(_ *receiver, p *wire.NewPiece) { p.Epoch++ }, ashlar.Unavailable, nil},
		"under a map that comes soon": {func(r *receiver, p *wire.NewPiece) {
			p.Epoch++
			time.AfterFunc(newerMapWait/2, func() { r.Move(0, 1, 3) })
		}, noError, []int{3}},
		"an unreachable host": {func(r *receiver, _ *wire.NewPiece) { r.FailAll(memdisks.Dial, 1) }, ashlar.Unavailable, nil},
		"an unreadable index": {func(r *receiver, _ *wire.NewPiece) { r.FailAll(memdisks.Has, 1) }, ashlar.Unavailable, nil},
		"a stripe too many":   {func(_ *receiver, p *wire.NewPiece) { p.Stripe = 2 }, ashlar.Denied, nil},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			p := r.piece()
			c.prepare(r, p)
			began := time.Now()
			wantKind(t, "the call", r.c.CreatePiece(t.Context(), p), c.kind)
			if got := r.Holders(r.stripe(0).Key(1)); !slices.Equal(got, c.disks) || p.Epoch <= 1 && time.Since(began) > 0 {
				t.Errorf("the piece is on %v after %v, want %v", got, time.Since(began), c.disks)
			}
		})
	}
}

func TestAHostIsActiveWhileItStoresAPiece(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		during := false
		r.Intercept(func(context.Context, memdisks.Call) error { during = r.c.Active(); return nil })
		if err := r.c.CreatePiece(t.Context(), r.piece()); err != nil || !during || r.c.Active() {
			t.Errorf("active during the call: %t, afterwards: %t; %v", during, r.c.Active(), err)
		}
	})
}

func TestAnImplausibleTimeOfAPieceIsReplaced(t *testing.T) {
	const oldest = DefaultPieceTimeout + skewMax
	for age, want := range map[time.Duration]time.Duration{-skewMax: -skewMax, -skewMax - 1: 0, oldest: oldest, oldest + 1: 0} {
		withReceiver(t, age.String(), func(t *testing.T, r *receiver) {
			p := r.piece()
			p.Written = p.Written.Add(-age)
			err := r.c.CreatePiece(t.Context(), p)
			if got := time.Since(r.Disks[1].Record(r.stripe(0).Key(1)).Written); err != nil || got != want {
				t.Errorf("stored with age %v, want %v: %v", got, want, err)
			}
			if age < 0 {
				wantKind(t, "its report", r.report(wire.UploadStored, wire.ReportedPiece{Written: p.Written}), noError)
				if got := time.Since((<-r.missed).Written); got != want {
					t.Errorf("reported with age %v, want %v", got, want)
				}
			}
		})
	}
}

func TestPiecesInFlightAreReportedOnlyIfTheyDoNotArrive(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		r.Store(r.stripe(0), 0)
		time.AfterFunc(DefaultStragglerTimeout-1, func() { r.Store(r.stripe(0), -1, 1) })
		pieces := []wire.ReportedPiece{{Stripe: 1, State: wire.PieceHandedOff}}
		for i := range uint8(3) {
			pieces = append(pieces, wire.ReportedPiece{Index: i, State: wire.PieceInFlight})
		}
		wantKind(t, "the report", r.report(wire.UploadStored, pieces...), noError)
		began := time.Now()
		if m := <-r.missed; m.Index != 2 || time.Since(began) != DefaultStragglerTimeout {
			t.Errorf("piece %d is reported after %v", m.Index, time.Since(began))
		}
		synctest.Wait()
		if len(r.missed) > 0 || len(r.handedOff) != 1 {
			t.Errorf("%d more pieces are reported as missing, and %d as handed off", len(r.missed), len(r.handedOff))
		}
	})
	withReceiver(t, "a host that stops does not wait once all have arrived", func(t *testing.T, r *receiver) {
		r.Store(r.stripe(0), 0)
		wantKind(t, "the report", r.report(wire.UploadStored, wire.ReportedPiece{State: wire.PieceInFlight}), noError)
		began := time.Now()
		r.c.Close(t.Context())
		if time.Since(began) > DefaultStragglerTimeout/10 || len(r.missed) > 0 {
			t.Errorf("closed after %v, with %d reports", time.Since(began), len(r.missed))
		}
	})
}

func TestADeleteSucceedsOnlyIfEveryDiskHasConfirmed(t *testing.T) {
	for name, drop := range map[string]func(context.Context, *receiver) error{
		"a stripe": func(ctx context.Context, r *receiver) error {
			return r.c.DeleteStripe(ctx, r.stripe(0).ID, grantedExtent.Large)
		},
		"an extent": func(ctx context.Context, r *receiver) error {
			return r.c.DeleteStripes(ctx, r.grant.Bucket, r.grant.Key, []ashlar.Extent{r.grant.Extent})
		},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			r.Store(r.stripe(0), 0, 1, 2)
			stopped, stop := context.WithCancel(t.Context())
			stop()
			for range sweepsMax { // other deletes are under way
				r.c.sweep <- struct{}{}
			}
			if err := drop(stopped, r); !errors.Is(err, context.Canceled) || len(r.Calls()) > 0 {
				t.Errorf("for a caller that is gone: %v after %v", err, r.Calls())
			}
			for range sweepsMax {
				<-r.c.sweep
			}
			r.unformed.Store(true)
			wantKind(t, "without a map", drop(t.Context(), r), ashlar.Unavailable)
			r.unformed.Store(false)
			for _, op := range []memdisks.Op{memdisks.Dial, memdisks.Delete} {
				r.FailAll(op, 1)
				if err := drop(t.Context(), r); !errors.Is(err, memdisks.ErrInjected) || r.Disks[0].Has(r.stripe(0).Key(0)) {
					t.Errorf("if a %s fails: %v", op, err)
				}
			}
			r.Intercept(nil)
			err := drop(t.Context(), r)
			synctest.Wait()
			if err != nil || r.Disks[1].Has(r.stripe(0).Key(1)) || len(r.c.sweep) > 0 {
				t.Errorf("in the end: %v", err)
			}
		})
	}
}

func TestAHostIsNotAskedAgainAfterASlowFailure(t *testing.T) {
	for takes, asked := range map[time.Duration]bool{DefaultDeleteTimeout / 2: true, DefaultDeleteTimeout/2 + 1: false} {
		withReceiver(t, takes.String(), func(t *testing.T, r *receiver) {
			r.Store(r.stripe(1), 0, 1, 2)
			r.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Key != r.stripe(0).Key(1) {
					return nil
				}
				time.Sleep(takes)
				return memdisks.ErrInjected
			})
			wantKind(t, "the abort", r.report(wire.UploadAborted), noError)
			r.c.Close(t.Context())
			if r.Disks[1].Has(r.stripe(1).Key(1)) == asked || r.Disks[0].Has(r.stripe(1).Key(0)) {
				t.Errorf("calls: %v", r.Calls(memdisks.Delete))
			}
		})
	}
}
