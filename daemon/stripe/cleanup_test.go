package stripe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/internal/ctxleak"
)

// Tests of what uploads and deletes leave behind when they end.

func TestAnUploadLeavesNoTimerAndNoOpenStep(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		parent := ctxleak.New()
		if _, err := r.c.WriteStripes(parent, wire.WriteRequest{Key: "k", Bytes: 1}, strings.NewReader("x")); err != nil || parent.Left() > 0 {
			t.Errorf("%d timers are left: %v", parent.Left(), err)
		}
		rec := wire.NewRecorder("R")
		if _, err := r.c.WriteStripes(wire.WithRecorder(t.Context(), rec), wire.WriteRequest{Key: "k", Bytes: -1}, strings.NewReader("x")); err != nil {
			t.Error(err)
		}
		wantOneStep(t, rec, wire.StepMemory) // a short stripe is the last one
	})
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, _ *cluster, g *writingGateway) {
		rec := wire.NewRecorder("R")
		var reports []context.Context
		g.link = func(ctx context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p == nil {
				if n := len(reports); n > 0 && reports[n-1].Err() == nil {
					t.Error("the timer of the first report is left")
				}
				reports = append(reports, ctx)
			}
			return nil
		}
		req := wire.WriteRequest{Key: "k", Bytes: testStripe}
		if _, _, err := g.TryWrite(wire.WithRecorder(t.Context(), rec), req, bytes.NewReader(make([]byte, testStripe))); err != nil || len(reports) != 2 {
			t.Errorf("%d reports: %v", len(reports), err)
		}
		wantOneStep(t, rec, wire.StepBody)
	})
}

func wantOneStep(t *testing.T, rec *wire.Recorder, kind wire.StepKind) {
	t.Helper()
	steps, _ := rec.Finish()
	for _, s := range steps {
		if s.Kind == kind && s.Calls == 1 && s.Late == 0 {
			return
		}
	}
	t.Errorf("no single call of kind %v has ended: %+v", kind, steps)
}

func TestBodiesAreGivenUpOnlyWhileSomebodyWaitsForMemory(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		share := r.c.cfg.Memory.Write
		all, waiting := share.TryLease(share.Budget()), &upload{c: r.c, memory: share}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := waiting.lease(short, 1); err == nil || waiting.receiving.crawls(time.Now().Add(time.Hour)) {
			t.Errorf("without memory, a body counts as crawling: %v", err)
		}
		time.AfterFunc(2*reclaimAfter, all.Close)
		lease, err := waiting.lease(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Close()
		waiting.interrupt = watchedBody{interrupted: make(chan struct{})}
		r.c.uploads.add(waiting)
		time.Sleep(2 * crawlAfter)
		if r.c.uploads.remove(waiting) {
			t.Error("a body is given up although nobody waits")
		}
	})
}

func TestAStripeWithoutItsBuffersReadsNothingAndKeepsNone(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		class, _ := r.Map().Class("")
		body := &countingReader{}
		u := r.c.newUpload(t.Context(), r.Map(), class, wire.WriteRequest{Bytes: grantedStripe}, body)
		s := u.ext.Stripe(ashlar.BucketID{}, "k", 0)
		lease := u.memory.TryLease(2 * buffer.Size(grantedStripe/2)) // of three pieces
		err := u.send(t.Context(), s, u.body, lease)
		lease.Close()
		if err == nil || body.n > 0 || u.memory.Used() != 0 {
			t.Errorf("%d reads, and %d bytes are in use: %v", body.n, u.memory.Used(), err)
		}
		if _, err := newPieces(ashlar.Stripe{Code: ashlar.Code{M: 1}, Bytes: 1}, lease); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("an impossible code: %v", err)
		}
	})
}

func TestPiecesOfAFailedUploadThatStayAreLogged(t *testing.T) {
	for name, trouble := range map[string]func(*receiver){
		"":                func(*receiver) {},
		"a delete fails":  func(r *receiver) { r.FailAll(memdisks.Delete, 1) },
		"the host stops":  func(r *receiver) { r.c.Close(context.Background()) },
		"the map is gone": func(r *receiver) { r.unformed.Store(true) },
	} {
		withUploads(t, name, grantedStripe, func(t *testing.T, r *receiver) {
			var log strings.Builder
			r.c.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			body := io.MultiReader(bytes.NewReader(make([]byte, grantedStripe)), onRead(func() { synctest.Wait(); trouble(r) }), failing{errCut})
			_, err := r.write(2*grantedStripe, wire.AckAll, body)
			synctest.Wait()
			if err != errCut || strings.Contains(log.String(), "left over") != (name != "") {
				t.Errorf("%v; logged %q", err, &log)
			}
		})
	}
	withReceiver(t, "handoff disks without a map", func(t *testing.T, r *receiver) {
		r.unformed.Store(true)
		if err := r.c.deleteStrays(t.Context(), ashlar.StripeID{}, []stray{{at: r.Map().Seat(ashlar.StripeID{}, 0)}}, &deletion{}); !errors.Is(err, errNotFormed) {
			t.Error(err)
		}
	})
}

func TestAHostThatStopsAcceptsOnlyReportsThatNeedNoWait(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		r.c.Close(context.Background())
		wantKind(t, "every piece is stored", r.report(wire.UploadStored), noError)
		wantKind(t, "one is in flight", r.report(wire.UploadStored, wire.ReportedPiece{State: wire.PieceInFlight}), ashlar.Unavailable)
	})
}

func TestADeleteThatIsCancelledWaitsForItsCalls(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		for range sweepsMax - 1 { // other deletes are under way
			r.c.sweep <- struct{}{}
		}
		r.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Delete {
				time.Sleep(2 * time.Second)
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := r.c.DeleteStripe(ctx, r.stripe(0).ID, r.stripe(0).Code); err == nil || time.Since(began) != 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestStreamsAreReclaimedInTheOrderOfTheirLastRead(t *testing.T) {
	var all streams
	for n := range int64(100) {
		r := &stream{}
		r.idle.Store(n + 1)
		all.add(r)
	}
	for i, r := range all.away(time.Now()) {
		if r.idle.Load() != int64(i+1) {
			t.Fatalf("stream %d is at place %d", r.idle.Load(), i+1)
		}
	}
}

func TestAStreamGivesUpBothItsWindowsUnlessItHasEnded(t *testing.T) {
	for _, ended := range []error{nil, errCut} {
		synctest.Test(t, func(t *testing.T) {
			const window = 4096
			share := buffer.NewPool().Share(2 * window)
			r := &stream{
				c: &Coordinator{}, cancel: func() {}, left: 1, err: ended,
				lease: share.TryLease(window), aheadLease: share.TryLease(window), ahead: make(chan fetched, 1),
			}
			r.ahead <- fetched{}
			r.idle.Store(time.Now().Add(-consumerAway).UnixNano())
			if freed := r.reclaim(); ended == nil && (freed != 2*window || share.Used() != 0) || ended != nil && r.err != ended {
				t.Errorf("after %v: %d bytes are freed, and %d in use: %v", ended, freed, share.Used(), r.err)
			}
		})
	}
}
