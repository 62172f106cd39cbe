package stripe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

// writingGateway is a Writer before a coordinator on every host.
type writingGateway struct {
	*Writer
	hosts map[ashlar.HostID]*Coordinator
	sent  atomic.Int64 // bytes of pieces
	dead  atomic.Bool
	// link, if set, may fail or hold a call. The piece is nil for a report.
	link func(context.Context, ashlar.HostID, *wire.NewPiece) error
	// silent is a host that probes do not reach; stale, if set, is the gateway's map.
	silent ashlar.HostID
	stale  *topology.Map
}

type gatewayLink struct {
	g  *writingGateway
	to ashlar.HostID
}

var errCut = ashlar.E("link", "", ashlar.Unavailable, errors.New("cut"))

func (g *writingGateway) Creator(id ashlar.HostID) (wire.PieceCreator, error) {
	return gatewayLink{g, id}, nil
}
func (g *writingGateway) Lags(ashlar.HostID) bool      { return false }
func (g *writingGateway) Silent(id ashlar.HostID) bool { return id == g.silent }

func (l gatewayLink) pass(ctx context.Context, p *wire.NewPiece) (err error) {
	if l.g.link != nil {
		err = l.g.link(ctx, l.to, p)
	}
	if l.g.dead.Load() {
		return errCut
	}
	return err
}

func (l gatewayLink) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	if err := l.pass(ctx, p); err != nil {
		return err
	}
	l.g.sent.Add(int64(len(p.Data)))
	return l.g.hosts[l.to].CreatePiece(ctx, p)
}

func (l gatewayLink) ReportUpload(ctx context.Context, r *wire.UploadReport) error {
	if err := l.pass(ctx, nil); err != nil {
		return err
	}
	return l.g.hosts[l.to].ReportUpload(ctx, r)
}

const testStripe = 256 * ashlar.KiB

// withWriter runs a test in virtual time, on 8+4 with so many hosts of one disk.
func withWriter(t *testing.T, disks int, memory int64, test func(*testing.T, *cluster, *writingGateway)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, disks, func(s *topology.Settings, _ *Config) { s.StripeBytes, s.SmallMax = testStripe, 4*ashlar.KiB })
		k.edit(func(m *topology.Map) { m.Level, m.Groups[0].Disks = topology.Level6, m.Groups[0].Disks[:12] })
		g := &writingGateway{hosts: map[ashlar.HostID]*Coordinator{}}
		for id := range k.hosts {
			cfg := k.c.cfg
			cfg.Local, cfg.HandedOff = id, cfg.Missed
			g.hosts[id] = New(cfg)
			defer g.hosts[id].Close(context.Background())
		}
		g.Writer = NewWriter(func() *topology.Map {
			if g.stale != nil {
				return g.stale
			}
			return k.m.Load()
		}, g, memory)
		defer func() {
			g.Close()
			if g.c.cfg.Memory.Write.Used() != 0 {
				t.Error("the writer's buffers leaked")
			}
		}()
		test(t, k, g)
	})
}

func (g *writingGateway) try(ack wire.Ack, size int, body io.Reader) (ashlar.Extent, bool, error) {
	return g.TryWrite(context.Background(), wire.WriteRequest{Key: "k", Bytes: int64(size), Ack: ack}, body)
}

func (g *writingGateway) put(t *testing.T, ack wire.Ack, data []byte) ashlar.Extent {
	t.Helper()
	ext, accepted, err := g.try(ack, len(data), bytes.NewReader(data))
	if !accepted || err != nil {
		t.Fatalf("accepted %t: %v", accepted, err)
	}
	return ext
}

// reported returns the indexes of the pieces that the hosts queue for repair in the next seconds.
func (k *cluster) reported() (all []uint8) {
	time.Sleep(DefaultStragglerTimeout + 2*time.Second)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.missed {
		all = append(all, m.Index)
	}
	slices.Sort(all)
	return all
}

func hold(ctx context.Context) error { <-ctx.Done(); return errCut }

func TestDirectWritesSendEachPieceOnce(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		data := randomBytes(4*testStripe+1000, 1) // the last stripe has three copies
		ext := g.put(t, wire.AckQuorum, data)
		if missed, sent := k.reported(), g.sent.Load(); len(missed) > 0 || sent != 6*testStripe+3000 || k.stored() != 4*12+3 {
			t.Errorf("%d bytes sent, %d pieces stored, %v missed", sent, k.stored(), missed)
		}
		k.mustRead(t, "k", data, 0, len(data), ext)
	})
}

func TestHostsFindWhatADeadGatewayDidNotSend(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.disks[3].set(fault{dead: true})
		g.link = func(ctx context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p != nil && p.Index == 7 {
				return hold(ctx)
			}
			return nil
		}
		g.put(t, wire.AckQuorum, randomBytes(testStripe, 2))
		g.dead.Store(true)
		if got := k.reported(); !slices.Equal(got, []uint8{3, 7}) || k.missed[0].Owner.Key != "k" {
			t.Errorf("queued for repair: %+v", k.missed)
		}
	})
}

func TestDirectWritesAreNotAcknowledgedUnlessAHostKnows(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		var reports atomic.Int64
		g.link = func(_ context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p == nil && reports.Add(1) > 1 {
				return errCut
			}
			return nil
		}
		if _, _, err := g.try(wire.AckQuorum, testStripe, bytes.NewReader(make([]byte, testStripe))); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("got %v", err)
		}
	})
}

// Every piece is needed, and there is no handoff disk: only a relay can save these writes.
func TestDirectWritesSurviveTheGatewaysOwnTrouble(t *testing.T) {
	for name, fail := range map[string]func(context.Context) error{
		"a cut link":   hold,
		"an old host":  func(context.Context) error { return ashlar.E("", "", ashlar.Denied, nil) },
		"a stale map":  func(context.Context) error { return ashlar.E("", "", ashlar.Stale, nil) },
		"a reset link": func(context.Context) error { return errCut },
	} {
		withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
			var begun atomic.Bool
			g.silent, g.link = 5, func(ctx context.Context, to ashlar.HostID, p *wire.NewPiece) error {
				// A stale map rejects only pieces: for a report, Stale means that the erasure code is retired.
				if begun.Swap(true) && to == g.silent && (p != nil || name != "a stale map") {
					return fail(ctx)
				}
				return nil
			}
			data := randomBytes(2*testStripe, 3)
			ext := g.put(t, wire.AckAll, data)
			k.mustRead(t, "k", data, 0, len(data), ext)
			if _, accepted, _ := g.try(wire.AckAll, len(data), nil); accepted || k.stored() != 24 {
				t.Errorf("%s: %d pieces; the next write is direct: %t", name, k.stored(), accepted)
			}
		})
	}
}

func TestDirectWritesUseHandoffDisksAndLeaveNothingIfTheyFail(t *testing.T) {
	withWriter(t, 13, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.disks[0].set(fault{full: true})
		data, broken := randomBytes(3*testStripe, 4), errors.New("the client is gone")
		if _, _, err := g.try(wire.AckQuorum, 2*len(data), io.MultiReader(bytes.NewReader(data), failing{broken})); err != broken {
			t.Errorf("an aborted body: %v", err)
		}
		k.disks[1].set(fault{full: true})
		if _, _, err := g.try(wire.AckAll, len(data), bytes.NewReader(data)); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("too many full disks: %v", err)
		}
		if missed := k.reported(); k.stored() > 0 || len(missed) > 0 {
			t.Fatalf("%d pieces are left, %v queued", k.stored(), missed)
		}
		k.disks[1].set(fault{}) // silent, it would still count as full
		for _, d := range k.disks[2:4] {
			d.set(fault{dead: true})
		}
		g.put(t, wire.AckQuorum, data[:testStripe])
		if got := k.reported(); !slices.Equal(got, []uint8{0, 2, 3}) || len(k.disks[12].pieces) != 1 {
			t.Errorf("%v queued, %d pieces on the handoff disk", got, len(k.disks[12].pieces))
		}
	})
}

func TestDirectWritesAreDeclinedBeforeTheBody(t *testing.T) {
	for name, prepare := range map[string]func(*cluster, *writingGateway){
		"a single host": func(k *cluster, _ *writingGateway) { k.edit(func(m *topology.Map) { m.Hosts = m.Hosts[:1] }) },
		"a stale map":   func(k *cluster, g *writingGateway) { g.stale = k.m.Load(); k.edit(func(*topology.Map) {}) },
		"copies": func(k *cluster, _ *writingGateway) {
			k.edit(func(m *topology.Map) { m.Settings.SmallMax = testStripe })
		},
		"no response": func(_ *cluster, g *writingGateway) {
			g.link = func(ctx context.Context, _ ashlar.HostID, _ *wire.NewPiece) error { return hold(ctx) }
		},
	} {
		withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
			prepare(k, g)
			body := &countingReader{}
			if _, accepted, _ := g.try(wire.AckQuorum, testStripe, body); accepted || body.n > 0 {
				t.Errorf("%s: accepted %t after %d reads", name, accepted, body.n)
			}
		})
	}
}

// Stalled clients hold half of the memory at most, and keep no upload waiting.
func TestDirectWritesOfStalledClientsAreBounded(t *testing.T) {
	const stripeMemory = testStripe * 3 / 2
	withWriter(t, 12, 8*stripeMemory, func(t *testing.T, k *cluster, g *writingGateway) {
		var all sync.WaitGroup
		var direct atomic.Int64
		resume, data := make(chan struct{}), make([]byte, 5*testStripe)
		for range 256 {
			all.Go(func() {
				stall := readFunc(func([]byte) (int, error) { <-resume; return 0, io.EOF })
				if _, accepted, err := g.try(wire.AckQuorum, len(data), io.MultiReader(stall, bytes.NewReader(data))); err != nil {
					t.Error(err)
				} else if accepted {
					direct.Add(1)
				}
			})
		}
		synctest.Wait()
		held := g.c.cfg.Memory.Write.Used()
		close(resume)
		all.Wait()
		if held != 4*stripeMemory || direct.Load() != 4 {
			t.Errorf("%d uploads held %d bytes", direct.Load(), held)
		}
	})
}

func (k *cluster) contents() (all []map[wire.PieceID][]byte) {
	for _, d := range k.disks {
		all = append(all, maps.Clone(d.pieces))
	}
	return all
}

// The gateway knows all that a row says about the other upload. Its piece 0 is missing.
func TestAGatewayCannotChangePiecesOfAnotherUpload(t *testing.T) {
	withWriter(t, 13, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		var own atomic.Pointer[wire.Grant]
		g.link = func(_ context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p != nil {
				own.Store(new(p.Grant))
			}
			return nil
		}
		data := randomBytes(testStripe, 5)
		stored, deleted := g.put(t, wire.AckAll, data), k.write(t, "k", data)
		g.put(t, wire.AckAll, data)
		synctest.Wait()
		if err := k.c.DeleteStripes(t.Context(), ashlar.BucketID{}, "k", []ashlar.Extent{deleted}); err != nil {
			t.Fatal(err)
		}
		delete(k.disks[0].pieces, wire.PieceID{Stripe: stored.Stripe(ashlar.BucketID{}, "k", 0).ID})
		before, forged := k.contents(), randomBytes(testStripe/8, 6)
		create := func(grant wire.Grant, stripe uint32, index uint8, disk int, route wire.Route, data []byte) error {
			return g.hosts[ashlar.HostID(disk+1)].CreatePiece(t.Context(), &wire.NewPiece{
				Grant: grant, Stripe: stripe, Index: index, Route: route, Disk: ashlar.DiskID{byte(disk + 1)}, Epoch: k.m.Load().Epoch,
				Written: time.Now(), Data: data, Sum: ec.Sum(0, data),
			})
		}
		for name, change := range map[string]func(*wire.Grant){
			"a stored upload":  func(g *wire.Grant) { g.Extent = stored },
			"a deleted upload": func(g *wire.Grant) { g.Extent = deleted },
			"no secret":        func(g *wire.Grant) { clear(g.Secret[:]) },
			"the journal":      func(g *wire.Grant) { g.Extent.Write = ashlar.JournalWrite },
			"its bucket":       func(g *wire.Grant) { *g = *wire.NewGrant(ashlar.JournalBucket(), "k", g.Extent) },
			"another bucket":   func(g *wire.Grant) { g.Bucket[0]++ },
			"another key":      func(g *wire.Grant) { g.Key += "x" },
			"another part":     func(g *wire.Grant) { g.Extent.Part++ },
			"another code":     func(g *wire.Grant) { g.Extent.Large.M++ },
			"another table":    func(g *wire.Grant) { g.Extent.Table++ },
			"more stripes":     func(g *wire.Grant) { g.Extent.Bytes *= 2 },
			"a longer life":    func(g *wire.Grant) { g.Began = g.Began.Add(time.Minute) },
		} {
			grant := *own.Load()
			change(&grant)
			errs := []error{g.hosts[1].ReportUpload(t.Context(), &wire.UploadReport{Grant: grant, State: wire.UploadAborted, Stripes: 1})}
			for _, route := range []wire.Route{wire.RouteLocal, wire.RouteToPosition, wire.RouteToDisk} {
				// The missing piece, one that exists, and that one on a disk without a position.
				errs = append(errs, create(grant, 0, 0, 0, route, forged), create(grant, 0, 1, 1, route, forged), create(grant, 0, 1, 12, route, forged))
			}
			if slices.ContainsFunc(errs, func(err error) bool { return !ashlar.Is(err, ashlar.Denied) }) {
				t.Errorf("%s: %v", name, errs)
			}
		}
		grant := *own.Load()
		if err := errors.Join(create(grant, 0, 1, 1, wire.RouteLocal, forged), create(grant, 0, 1, 2, wire.RouteToPosition, forged)); err != nil {
			t.Errorf("a repeated call: %v", err) // it succeeds, and replaces nothing
		}
		if create(grant, 1, 0, 12, wire.RouteLocal, forged) == nil || create(grant, 0, 12, 12, wire.RouteLocal, forged) == nil ||
			create(grant, 0, 0, 12, wire.RouteLocal, forged[1:]) == nil {
			t.Error("a piece that the upload does not have was accepted")
		}
		time.Sleep(UploadMax + time.Hour)
		if err := create(grant, 0, 1, 12, wire.RouteLocal, forged); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("an expired grant: %v", err)
		}
		same := func(a, b map[wire.PieceID][]byte) bool { return maps.EqualFunc(a, b, bytes.Equal) }
		if !slices.EqualFunc(before, k.contents(), same) {
			t.Error("the disks have changed")
		}
	})
}

// Repair would drop a stripe that seems too old to await its commit, and copies the time into the piece.
func TestHostsCorrectTheTimeOfReportedPieces(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		grant := wire.NewGrant(ashlar.BucketID{}, "k", g.put(t, wire.AckAll, make([]byte, testStripe)))
		time.Sleep(time.Hour)
		now, early := time.Now(), grant.Began.Add(time.Minute)
		r := &wire.UploadReport{Grant: *grant, State: wire.UploadStored}
		for i, written := range []time.Time{early, {}, now.Add(-48 * time.Hour), now.Add(48 * time.Hour)} {
			r.Pieces = append(r.Pieces, wire.ReportedPiece{Index: uint8(i), Written: written})
		}
		if err := g.hosts[1].ReportUpload(t.Context(), r); err != nil || len(k.missed) != len(r.Pieces) {
			t.Fatalf("%d pieces are queued: %v", len(k.missed), err)
		}
		for i, want := range []time.Time{early, now, now, now} {
			if got := k.missed[i].Written; !got.Equal(want) {
				t.Errorf("piece %d was written at %v, want %v", i, got, want)
			}
		}
	})
}

// Only the first host that is told has the new map.
func TestDirectWritesFailIfAnyHostKnowsTheirCodeIsRetired(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		g.stale = k.m.Load()
		var reports atomic.Int64
		g.link = func(_ context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
			if p != nil {
				return nil
			}
			k.m.Store(g.stale)
			if reports.Add(1) == 2 {
				k.edit(func(m *topology.Map) {
					m.Groups = slices.Clone(m.Groups)
					m.Settings.Large, m.Groups[0].Disks = ashlar.Code{K: 4, M: 2}, m.Groups[0].Disks[:6]
				})
			}
			return nil
		}
		if _, _, err := g.try(wire.AckAll, testStripe, bytes.NewReader(make([]byte, testStripe))); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("got %v", err)
		}
	})
}

// A handoff disk has no position in the group, so the group's epoch does not protect it.
func TestAStaleGatewayHandsNothingOffToADiskThatIsOut(t *testing.T) {
	withWriter(t, 13, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		g.stale = k.m.Load()
		k.disks[0].set(fault{dead: true})
		out := onRead(func() {
			k.edit(func(m *topology.Map) {
				m.Disks = slices.Clone(m.Disks)
				m.Disks[12].State = topology.DiskOut
			})
		})
		_, _, err := g.try(wire.AckAll, testStripe, io.MultiReader(out, bytes.NewReader(make([]byte, testStripe))))
		if !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("acknowledged with a piece that no read would find: %v", err)
		}
	})
}
