package stripe

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
)

// installed is a cluster with the default stripes, and the memory of a host with so many bytes of buffers.
func installed(t *testing.T, bufferBytes int64) *cluster {
	return newCluster(t, 12, func(s *topology.Settings, c *Config) {
		s.SmallMax, s.StripeBytes, s.WideCells = ashlar.MiB, 16*ashlar.MiB, true
		pool := buffer.NewPool()
		t.Cleanup(pool.Close)
		c.Memory = NewMemory(pool, bufferBytes/2)
	})
}

// writeEncrypted stores as many bytes as that content has when it is encrypted.
func (k *cluster) writeEncrypted(t *testing.T, content uint64) ([]byte, ashlar.Extent) {
	t.Helper()
	req := wire.WriteRequest{Key: "k", TagBytes: 16, Ack: wire.AckAll}
	data := randomBytes(int(req.WithTags(content)), 1)
	req.Bytes = int64(len(data))
	ext, err := k.c.WriteStripes(t.Context(), req, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	return data, ext
}

func (k *cluster) takeReads() (n int64) {
	for _, d := range k.disks {
		n += d.reads.Swap(0)
	}
	return n
}

// download compares an object with data, and pauses after each 64 KiB.
func (k *cluster) download(t *testing.T, data []byte, ext ashlar.Extent, pause time.Duration) {
	r, err := k.gateway().ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{ext}, Length: ext.Bytes})
	if err != nil {
		t.Error(err)
		return
	}
	defer r.Close()
	for buf := make([]byte, 64*ashlar.KiB); len(data) > 0; time.Sleep(pause) {
		n, err := io.ReadFull(r, buf[:min(len(buf), len(data))])
		if err != nil || !bytes.Equal(buf[:n], data[:n]) {
			t.Errorf("%d bytes before the end: wrong bytes, or %v", len(data), err)
			return
		}
		data = data[n:]
	}
}

func TestEachPieceIsReadOnce(t *testing.T) {
	integrationtest.Slow(t, "reads a gigabyte")
	synctest.Test(t, func(t *testing.T) {
		k := installed(t, 512*ashlar.MiB)
		for _, c := range []struct{ content, clients, reads int64 }{
			{ashlar.MiB, 1, 1}, {8 * ashlar.MiB, 1, 8}, {16 * ashlar.MiB, 1, 8}, {17 * ashlar.MiB, 1, 9},
			{32 * ashlar.MiB, 1, 16}, {32e6, 1, 16}, {32e6, racetest.Scaled[int64](32, 4), 16},
		} {
			data, ext := k.writeEncrypted(t, uint64(c.content))
			var clients sync.WaitGroup
			for range c.clients {
				clients.Go(func() { k.download(t, data, ext, 5*time.Millisecond) })
			}
			clients.Wait()
			if got := k.takeReads(); got != c.clients*c.reads {
				t.Errorf("%d clients of %d bytes: %d reads, want %d each", c.clients, c.content, got, c.reads)
			}
		}
	})
}

func TestALatePieceCostsAnotherReadOnlyWithHedges(t *testing.T) {
	for noHedges, want := range map[bool]int64{false: 9, true: 8} {
		synctest.Test(t, func(t *testing.T) {
			k := installed(t, 512*ashlar.MiB)
			k.c.cfg.NoHedges = noHedges
			data, ext := k.writeEncrypted(t, 8*ashlar.MiB)
			first := wire.PieceID{Stripe: ext.Stripe(ashlar.BucketID{}, "k", 0).ID}
			for _, d := range k.disks {
				if _, has := d.pieces[first]; has {
					d.set(fault{delay: time.Second})
				}
			}
			k.mustRead(t, "k", data, 0, len(data), ext)
			if got := k.takeReads(); got != want {
				t.Errorf("NoHedges is %t: %d reads, want %d", noHedges, got, want)
			}
		})
	}
}

func TestSmallBuffersStillWriteAndReadDegraded(t *testing.T) {
	for _, mib := range racetest.Sample([]int64{104, 128, 512}, 3) {
		synctest.Test(t, func(t *testing.T) {
			k := installed(t, mib*ashlar.MiB)
			data, ext := k.writeEncrypted(t, 20e6)
			k.disks[1].set(fault{dead: true})
			k.disks[4].set(fault{hang: true})
			k.mustRead(t, "k", data, 0, len(data), ext)
			k.mustRead(t, "k", data, 200_001, len(data)-500_000, ext)
		})
	}
}

func TestSlowClientsDoNotKeepOthersWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := installed(t, 512*ashlar.MiB)
		data, ext := k.writeEncrypted(t, 16*ashlar.MiB)
		var slow sync.WaitGroup
		for range 16 {
			slow.Go(func() { k.download(t, racetest.Scaled(data, data[:2*ashlar.MiB]), ext, 250*time.Millisecond) }) // 4 s a MiB
		}
		synctest.Wait()
		began := time.Now()
		k.download(t, data, ext, 0)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("a fast client took %v", took)
		}
		slow.Wait()
	})
}

func TestLongDownloadsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := installed(t, 512*ashlar.MiB)
		data, ext := k.writeEncrypted(t, racetest.Scaled[uint64](48, 20)*ashlar.MiB)
		var long sync.WaitGroup
		for range 4 {
			long.Go(func() { k.download(t, data, ext, 10*time.Millisecond) }) // 2.6 s a stripe
		}
		synctest.Wait()
		began := time.Now()
		k.mustRead(t, "k", data, 0, int(ext.StripeBytes), ext)
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("waited %v, longer than a stripe takes", took)
		}
		long.Wait()
	})
}

func TestBusyDisksAreNotHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := installed(t, 512*ashlar.MiB)
		data, ext := k.writeEncrypted(t, 16*ashlar.MiB)
		for i, d := range k.disks {
			d.set(fault{delay: time.Duration(4+i) * hedgeStart / 2})
		}
		k.download(t, data, ext, 0)
		if got := k.takeReads(); got != 8 {
			t.Errorf("%d reads where all disks are late, want 8", got)
		}
	})
}
