package stripe

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
)

func wideCells(s *topology.Settings, _ *Config) { s.WideCells = true }

// Any 64 KiB of content lie in two encrypted packages that follow each other.
func TestShortRangesTakeTwoReads(t *testing.T) {
	const sealed = wire.TagInterval + 16
	synctest.Test(t, func(t *testing.T) {
		k := installed(t, 512*ashlar.MiB)
		contents := []uint64{ashlar.MiB + 1, 2*ashlar.MiB - 1, 2*ashlar.MiB + 1, 3e6, 16*ashlar.MiB + 1, 32e6}
		for _, content := range racetest.Scaled(contents, contents[2:3]) {
			data, ext := k.writeEncrypted(t, content)
			for off := 0; off < len(data); off += sealed {
				k.mustRead(t, "k", data, off, min(2*sealed, len(data)-off), ext)
				if got := k.takeReads(); got > 2 {
					t.Fatalf("%d reads for two packages at %d of %d bytes", got, off, len(data))
				}
			}
		}
	})
}

func TestWideCellsWithAnyMemoryAndLostDisks(t *testing.T) {
	for seed := range racetest.Scaled[uint64](12, 3) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			code := []ashlar.Code{{K: 8, M: 4}, {K: 4, M: 2}, {K: 2, M: 1}}[seed%3]
			k := newCluster(t, 12, wideCells, codes(code, ashlar.Code{K: 1, M: code.M}), func(_ *topology.Settings, c *Config) {
				pool := buffer.NewPool()
				t.Cleanup(pool.Close)
				// From the least with which layout 1 can be read.
				c.Memory.Read, c.Memory.Rebuild = pool.Share(512*ashlar.KiB<<r.IntN(5)), pool.Share(ashlar.MiB<<r.IntN(5))
				c.Memory.BriefRead, c.WindowBytes = c.Memory.Read, r.IntN(3)*ashlar.MiB
			})
			data := randomBytes(200_000+r.IntN(6*ashlar.MiB), seed)
			req := wire.WriteRequest{Key: "k", Bytes: []int64{-1, int64(len(data))}[seed%2], Ack: wire.AckAll}
			ext, err := k.c.WriteStripes(t.Context(), req, bytes.NewReader(data))
			if err != nil || !ext.WideCells() {
				t.Fatalf("seed %d: %+v, %v", seed, ext, err)
			}
			for lost := 0; lost <= int(code.M); lost++ {
				k.mustRead(t, "k", data, 0, len(data), ext)
				for range 4 {
					off := r.IntN(len(data))
					k.mustRead(t, "k", data, off, 1+r.IntN(len(data)-off)>>r.IntN(6), ext)
				}
				k.disks[lost].set(fault{dead: lost < int(code.M)})
			}
		})
	}
}

func TestWhichExtentsHaveWideCells(t *testing.T) {
	for name, c := range map[string]struct {
		options []option
		bytes   int
		want    bool
	}{
		"new cluster":  {[]option{wideCells}, 3e6, true},
		"not migrated": {nil, 3e6, false},
		"copies":       {[]option{wideCells}, 1000, false},
		"no copies":    {[]option{wideCells, codes(ashlar.Code{K: 8, M: 4}, ashlar.Code{K: 2, M: 2})}, 3e6, false},
	} {
		k, data := newCluster(t, 12, c.options...), randomBytes(c.bytes, 1)
		ext := k.write(t, "k", data)
		if ext.WideCells() != c.want || possible(ext.Small) == c.want || ext.Small.Pieces() != k.m.Load().Settings.Small.Pieces() {
			t.Errorf("%s: %+v", name, ext)
		}
		k.mustRead(t, "k", data, 0, len(data), ext)
	}
}

func TestCacheKeepsLayoutsApart(t *testing.T) {
	k := newCached(t, 32*ashlar.MiB)
	o := k.put(2 * ashlar.MiB)
	for range cacheAfter {
		r, err := k.c.ReadStripes(t.Context(), wire.ReadRequest{Key: "key", Extents: []ashlar.Extent{o.ext.WithWideCells()}, Length: o.ext.Bytes})
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
	k.mustRead(t, "key", o.data, 0, len(o.data), o.ext)
}
