package stripe

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/client"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// directGateway is a gateway with a Reader, before a coordinator on every host.
type directGateway struct {
	*client.Stripes
	relayed atomic.Int64 // calls of ReadStripes
	// reject, if set, may fail a call of ReadPiece.
	reject func(wire.PieceRead) error
	reader *Reader
}

type directHost struct {
	client.Host
	c *Coordinator
	g *directGateway
}

func (h directHost) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	h.g.relayed.Add(1)
	return h.c.ReadStripes(ctx, req)
}

func (h directHost) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	if h.g.reject != nil {
		if err := h.g.reject(r); err != nil {
			return err
		}
	}
	return h.c.ReadPiece(ctx, r, dst)
}

func (k *cluster) direct(t *testing.T, memory, cache int64) *directGateway {
	g, hosts, pool := &directGateway{}, client.NewHosts(k.m.Load), buffer.NewPool()
	t.Cleanup(pool.Close)
	for id := range k.hosts {
		cfg := k.c.cfg
		cfg.Local, cfg.Cache = id, pool.Share(cache)
		c := New(cfg)
		t.Cleanup(func() { c.Close(context.Background()) })
		hosts.Direct(id, directHost{c: c, g: g})
	}
	r := NewReader(k.m.Load, hosts.ReadPiece, memory)
	g.reader = r
	t.Cleanup(func() {
		time.Sleep(lingerMax)
		synctest.Wait()
		if m := r.c.cfg.Memory; m.Read.Used()+m.Rebuild.Used() != 0 {
			t.Error("the reader's buffers leaked")
		}
		r.Close()
	})
	g.Stripes = client.NewStripes(k.m.Load, hosts.Stripes, "").ReadWith(r, hosts)
	return g
}

func (g *directGateway) open(t *testing.T, ext ashlar.Extent, off, n int) io.ReadCloser {
	t.Helper()
	r, err := g.ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{ext}, Off: uint64(off), Length: uint64(n)})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (g *directGateway) check(t *testing.T, ext ashlar.Extent, data []byte, off, n int) {
	t.Helper()
	r := g.open(t, ext, off, n)
	defer r.Close()
	if err := compareStream(r, data[off:off+n]); err != nil {
		t.Fatalf("%d bytes from %d: %v", n, off, err)
	}
}

func (k *cluster) pieceReads() (n int64) {
	for _, d := range k.disks {
		n += d.reads.Swap(0)
	}
	return n
}

func TestDirectReads(t *testing.T) {
	data := randomBytes(6*ashlar.MiB, 1) // two stripes
	failing := func(kind ashlar.Kind, from uint32) func(*cluster, *directGateway) {
		return func(_ *cluster, g *directGateway) {
			g.reject = func(r wire.PieceRead) error {
				if r.Stripe < from {
					return nil
				}
				return ashlar.E("test", "", kind, nil)
			}
		}
	}
	for _, c := range []struct {
		name           string
		prepare        func(*cluster, *directGateway)
		reads, relayed int64
		missed         int
	}{
		{"healthy", func(*cluster, *directGateway) {}, 16, 0, 0},
		{"dead disk", func(k *cluster, _ *directGateway) { k.disks[1].set(fault{dead: true}) }, 16, 0, 0},
		{"hung disk", func(k *cluster, _ *directGateway) { k.disks[1].set(fault{hang: true}) }, 16, 0, 0},
		{"corrupt piece", func(k *cluster, _ *directGateway) { k.disks[1].set(fault{corrupt: true}) }, 18, 0, 2},
		{"lost piece", func(k *cluster, _ *directGateway) { clear(k.disks[1].pieces) }, 18, 0, 2},
		{"host down", func(k *cluster, _ *directGateway) {
			k.edit(func(m *topology.Map) { m.Hosts[2].State = topology.HostDown })
		}, 16, 0, 0},
		{"older hosts", failing(ashlar.Denied, 0), 16, 1, 0},
		{"links fail midway", failing(ashlar.Unavailable, 1), 16, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(t, 12)
				ext := k.write(t, "k", data)
				k.settled(t, 24)
				g := k.direct(t, 128*ashlar.MiB, 0)
				c.prepare(k, g)
				g.check(t, ext, data, 0, len(data))
				synctest.Wait()
				if reads := k.pieceReads(); reads != c.reads || g.relayed.Load() != c.relayed || len(k.missed) != c.missed {
					t.Errorf("%d disk reads, %d through a coordinator, %d pieces queued; want %d, %d, %d",
						reads, g.relayed.Load(), len(k.missed), c.reads, c.relayed, c.missed)
				}
				for _, m := range k.missed {
					if m.Index != 1 || m.Owner.Key != "k" || m.Stripe != ext.Stripe(ashlar.BucketID{}, "k", uint32(m.Owner.Offset/uint64(ext.StripeBytes))).ID {
						t.Errorf("queued %+v", m)
					}
				}
				g.check(t, ext, data, 4_000_001, 700_000)
			})
		})
	}
}

func TestDirectReadsWithoutMemoryUseACoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, data := newCluster(t, 12), randomBytes(4*ashlar.MiB, 2)
		ext := k.write(t, "k", data)
		k.settled(t, 12)
		g := k.direct(t, 64*ashlar.MiB, 0) // for twelve streams
		for range 14 {
			defer g.open(t, ext, 0, len(data)).Close()
		}
		if reads := k.pieceReads(); reads != 14*8 || g.relayed.Load() != 2 {
			t.Errorf("%d disk reads, %d through a coordinator", reads, g.relayed.Load())
		}
		small := k.direct(t, 32*ashlar.MiB, 0) // could not reconstruct entire pieces
		small.check(t, ext, data, 0, len(data))
		if reads := k.pieceReads(); reads != 8 || small.relayed.Load() != 1 {
			t.Errorf("little memory: %d disk reads, %d through a coordinator", reads, small.relayed.Load())
		}
	})
}

func TestLongCopiesOnThisServerAreReadDirectly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, data := newCluster(t, 12), randomBytes(2*sharedCopyMin, 5)
		k.edit(func(m *topology.Map) { m.Settings.SmallMax = ashlar.MiB })
		ext := k.write(t, "k", data)
		k.settled(t, 3)
		g, m := k.direct(t, 128*ashlar.MiB, 0), k.m.Load()
		id := ext.Stripe(ashlar.BucketID{}, "k", 0).ID
		own := locate.Piece(m, id, 2).Live[0]
		var local, asked atomic.Value
		g.reader.SharingMemory(func(id ashlar.HostID) bool { return id == local.Load() })
		g.reject = func(r wire.PieceRead) error { asked.Store(locate.Piece(m, id, int(r.Index)).Live[0].Host); return nil }
		want := func(name string, n int, reads, relayed int64) {
			g.check(t, ext, data, 0, n)
			synctest.Wait()
			if got, through := k.pieceReads(), g.relayed.Swap(0); got != reads || through != relayed {
				t.Errorf("%s: %d disk reads, %d through a coordinator", name, got, through)
			}
		}
		want("no local host", len(data), 1, 1)
		local.Store(own.Host)
		want("a short range", sharedCopyMin-1, 1, 1)
		want("a local copy", len(data), 1, 0)
		if asked.Load() != own.Host {
			t.Errorf("host %v was asked, not %v", asked.Load(), own.Host)
		}
		g.reject = func(wire.PieceRead) error { return ashlar.E("test", "", ashlar.Corrupt, nil) }
		want("failed reads", len(data), 1, 1)
	})
}

func TestDirectReadsUseTheCachesOfHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, data := newCluster(t, 12), randomBytes(ashlar.MiB, 3)
		ext := k.write(t, "k", data)
		k.settled(t, 12)
		g := k.direct(t, 128*ashlar.MiB, 8*ashlar.MiB)
		for range cacheAfter + 2 {
			g.check(t, ext, data, 0, len(data))
		}
		if reads := k.pieceReads(); reads != 8*cacheAfter {
			t.Errorf("%d disk reads", reads)
		}
		for _, r := range []wire.PieceRead{{}, {Extent: ext, Stripe: 1}, {Extent: ext, Index: 12}} {
			if err := k.c.ReadPiece(t.Context(), r, make([]byte, 1)); !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%+v: %v", r, err)
			}
		}
	})
}
