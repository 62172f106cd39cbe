package stripe

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// withUploads is withReceiver for a host that coordinates 2+1 stripes of some length itself.
func withUploads(t *testing.T, name string, stripeBytes uint32, test func(*testing.T, *receiver)) {
	withReceiver(t, name, func(t *testing.T, r *receiver) {
		r.Edit(func(m *topology.Map) {
			m.Settings = topology.Settings{Large: grantedExtent.Large, Small: grantedExtent.Small, StripeBytes: stripeBytes}
		})
		test(t, r)
	})
}

func (r *receiver) write(announced int64, ack wire.Ack, body io.Reader) (ashlar.Extent, error) {
	return r.c.WriteStripes(context.Background(), wire.WriteRequest{Key: "k", Bytes: announced, Ack: ack}, body)
}

// Buffers are reused, and what another object has left in them must not reach a disk.
func TestTheEndOfAStripeIsPaddedWithZeros(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		for _, size := range []int{grantedStripe, grantedStripe - 50} {
			e, err := r.write(int64(size), wire.AckAll, bytes.NewReader(bytes.Repeat([]byte{0xff}, size)))
			synctest.Wait()
			if err != nil {
				t.Fatal(err)
			}
			s := memdisks.Stripe{ID: e.Stripe(ashlar.BucketID{}, "k", 0).ID}
			if data := slices.Concat(r.Disks[0].Record(s.Key(0)).Data, r.Disks[1].Record(s.Key(1)).Data); bytes.Count(data, []byte{0}) != grantedStripe-size {
				t.Errorf("%d bytes are stored with %d zeros", size, bytes.Count(data, []byte{0}))
			}
		}
	})
}

func TestOnlyBriefBodiesUseTheMemoryForThem(t *testing.T) {
	for announced, brief := range map[int64]bool{0: true, wire.BriefBytesMax: true, wire.BriefBytesMax + 1: false, -1: false} {
		withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
			class, _ := r.Map().Class("")
			if u := r.c.newUpload(t.Context(), r.Map(), class, wire.WriteRequest{Bytes: announced}, nil); (u.memory == r.c.cfg.Memory.BriefWrite) != brief {
				t.Errorf("a body of %d bytes is brief: %t", announced, !brief)
			}
		})
	}
}

// The orphan search relies on UploadMax.
func TestAnUploadIsNotAcknowledgedAfterUploadMax(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		_, err := r.write(0, wire.AckQuorum, onRead(func() { time.Sleep(UploadMax + 1) }))
		wantKind(t, "an empty body that ends too late", err, ashlar.Unavailable)
	})
}

func TestAnAbortedUploadDoesNotWaitForItsPieces(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		r.Intercept(func(ctx context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append && call.Disk > 0 {
				return hold(ctx)
			}
			return nil
		})
		broken := io.MultiReader(bytes.NewReader(make([]byte, grantedStripe)), onRead(synctest.Wait), failing{errCut})
		if _, err := r.write(2*grantedStripe, wire.AckAll, broken); err != errCut {
			t.Errorf("got %v", err)
		}
		synctest.Wait()
		if len(r.Calls(memdisks.Delete)) != 3 || len(r.Calls(memdisks.Append)) != 3 {
			t.Errorf("at once, the calls are %v", r.Calls(memdisks.Append, memdisks.Delete))
		}
	})
}

func TestNoMorePiecesAreHandedOffThanNeeded(t *testing.T) {
	withUploads(t, "", grantedStripe, func(t *testing.T, r *receiver) {
		r.Edit(func(m *topology.Map) { m.Settings.Large = grantedExtent.Small })
		r.SetState(topology.DiskFailed, 1, 2)
		_, err := r.write(100, wire.AckQuorum, bytes.NewReader(make([]byte, 100)))
		synctest.Wait()
		if err != nil || len(r.handedOff) != 1 || len(r.missed) != 1 {
			t.Errorf("two copies are needed, and the calls are %v: %v", r.Calls(memdisks.Append), err)
		}
	})
}

func TestAFailedUploadIsDeletedFromHandoffDisksToo(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		r.Store(r.stripe(1), 0, 4, 2)
		wantKind(t, "the abort", r.report(wire.UploadAborted, wire.ReportedPiece{Stripe: 1, Index: 1, Disk: r.Disks[4].ID}), noError)
		synctest.Wait()
		if r.Disks[4].Has(r.stripe(1).Key(1)) || r.Disks[0].Has(r.stripe(1).Key(0)) {
			t.Errorf("calls: %v", r.Calls(memdisks.Delete))
		}
	})
}

// watchedBody notes whether it was interrupted.
type watchedBody struct {
	io.Reader
	interrupted chan struct{}
}

func (b watchedBody) Interrupt() { close(b.interrupted) }

// An upload whose disks are slow holds memory too, but its client is not at fault.
func TestABodyThatHasArrivedDoesNotCrawl(t *testing.T) {
	for _, announced := range []int64{3 * 128, -1} {
		withUploads(t, "", 128, func(t *testing.T, r *receiver) {
			r.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append {
					time.Sleep(4 * crawlAfter)
				}
				return nil
			})
			others, stop := context.WithTimeout(t.Context(), 3*crawlAfter)
			defer stop()
			go r.c.hurry(others, false)
			body := watchedBody{bytes.NewReader(make([]byte, 3*128)), make(chan struct{})}
			_, err := r.write(announced, wire.AckAll, body)
			select {
			case <-body.interrupted:
				t.Errorf("announced as %d, it is interrupted: %v", announced, err)
			default:
			}
		})
	}
}

func TestDeletesAtOnceAreBounded(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		e := grantedExtent
		e.Bytes = 2 * deletesMax * grantedStripe
		r.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Delete {
				time.Sleep(time.Second / 2)
			}
			return nil
		})
		var deleting sync.WaitGroup
		deleting.Go(func() {
			wantKind(t, "the delete", r.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{e}), noError)
		})
		synctest.Wait()
		if len(r.Calls(memdisks.Dial)) != 3*deletesMax {
			t.Errorf("%d pieces are deleted at once", len(r.Calls(memdisks.Dial)))
		}
		deleting.Wait()
	})
}

func TestAHostWithTheGatewaysMapRejectsARetiredCode(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		r.Edit(func(m *topology.Map) { m.Groups[0].Disks = m.Groups[0].Disks[:2] })
		wantKind(t, "the report", r.report(wire.UploadStored), ashlar.Stale)
	})
}

func TestARelayIsToldWhereThePieceGoes(t *testing.T) {
	full := ashlar.E("relay", "", ashlar.Full, nil)
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		d := &directUpload{w: g.Writer, grant: wire.NewGrant(ashlar.BucketID{}, "k", grantedExtent)}
		for handoff, route := range map[bool]wire.Route{false: wire.RouteToPosition, true: wire.RouteToDisk} {
			for relayed, want := range map[error]error{full: full, errAborted: errCut} {
				var routes []wire.Route
				var calls []context.Context
				g.link = func(ctx context.Context, to ashlar.HostID, p *wire.NewPiece) error {
					routes, calls = append(routes, p.Route), append(calls, ctx)
					if to == 1 {
						return errCut
					}
					return relayed
				}
				err := d.create(t.Context(), topology.Seat{Host: 1}, &wire.Piece{}, handoff)
				if err != want || !slices.Equal(routes, []wire.Route{wire.RouteLocal, route}) || calls[0].Err() == nil {
					t.Errorf("handoff %t, the relay says %v: routes %v, %v", handoff, relayed, routes, err)
				}
				stopped, stop := context.WithCancel(t.Context())
				stop()
				routes = nil
				if d.create(stopped, topology.Seat{Host: 1}, &wire.Piece{}, handoff) != errCut || len(routes) != 1 {
					t.Errorf("for a caller that is gone: routes %v", routes)
				}
			}
		}
	})
}

func TestAGatewayReportsWhatItKnowsOfEachPiece(t *testing.T) {
	withReceiver(t, "", func(t *testing.T, r *receiver) {
		g := &writingGateway{hosts: map[ashlar.HostID]*Coordinator{1: r.c, 2: r.c, 3: r.c, 4: r.c, 5: r.c}}
		g.Writer = NewWriter(r.Map, g, ashlar.MiB)
		defer g.Close()
		d, f := &directUpload{w: g.Writer, grant: r.grant}, &flight{written: time.Now()}
		f.published.Store(&[]pieceState{{stored: true}, {}, {calls: 1}})
		if err := d.stored(t.Context(), []*flight{f}); err != nil || len(r.handedOff) != 1 || len(r.missed) != 1 {
			t.Fatalf("at once, %d pieces are handed off and %d missing: %v", len(r.handedOff), len(r.missed), err)
		}
		if handedOff, missed, late := <-r.handedOff, <-r.missed, <-r.missed; handedOff.Index != 0 || missed.Index != 1 || late.Index != 2 {
			t.Errorf("%+v, %+v, %+v", handedOff, missed, late)
		}
	})
}

func TestOneDirectWriteFollowsAnother(t *testing.T) {
	const stripeMemory = testStripe * 3 / 2
	withWriter(t, 12, 2*stripeMemory, func(t *testing.T, k *cluster, g *writingGateway) {
		for range 2 {
			g.put(t, wire.AckAll, make([]byte, testStripe))
		}
		k.edit(func(m *topology.Map) {
			m.Settings.Large, m.Settings.Small = ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 2, M: 1}
		})
		k.edit(func(m *topology.Map) { m.Settings.SmallMax = testStripe / 2 })
		if _, accepted, _ := g.try(wire.AckAll, testStripe/2, failing{errCut}); accepted {
			t.Error("a small object is written directly")
		}
		k.edit(func(m *topology.Map) {
			for i := range m.Disks {
				m.Disks[i].Host = 1
			}
			m.Hosts = m.Hosts[:1]
		})
		if _, accepted, _ := g.try(wire.AckAll, testStripe, failing{errCut}); accepted {
			t.Error("a single host gets direct writes")
		}
	})
}
