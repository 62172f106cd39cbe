package sitesync

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

func (s *site) saved(bucket string) int64 {
	g := s.any()
	u, err := g.store.BucketUsage(g.ctx, bucket)
	s.w.must(err)
	return u.SavedBytes
}

func TestCompressedContentTravelsAsItIsStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), east.any()
		w.must(errors.Join(east.createBucket("b", ""), g.store.SetCompression(ctx, "b", true)))
		w.pair(0)
		small, part, before := strings.Repeat("small ", 999), strings.Repeat("x", store.PartBytesMin), w.bytes.Load()
		east.put("b", "small", small)
		east.put("b", "indexed", part[:ashlar.MiB])
		east.upload("b", "sse-c", &store.Encryption{Mode: store.SSEC, CustomerKey: customerKey}, part, "end")
		east.upload("b", "sse-s3", &store.Encryption{Mode: store.SSES3}, part, small)
		w.sync()
		if sent := w.bytes.Load() - before; sent > store.PartBytesMin/4 {
			t.Errorf("%d bytes were sent", sent)
		}
		_, err := g.store.SetTags(ctx, "b", "small", "", map[string]string{"a": "b"})
		w.must(err)
		w.sync()
		west.lose("b", "sse-s3", "")
		o, err := west.any().store.HeadObject(ctx, "b", "indexed", "")
		w.must(err)
		west.stripes.mu.Lock()
		west.stripes.data[o.Extents[0].Write][o.Extents[0].Bytes-8]++ // in the index, which a whole read does not need
		west.stripes.mu.Unlock()
		if types := east.repair(); !slices.Equal(types, []string{replication.Repaired, replication.Repaired}) {
			t.Errorf("the repair says %q", types)
		}
		west.has("b", "small", small)
		west.has("b", "sse-c", part+"end")
		west.has("b", "sse-s3", part+small)
		if saved := west.saved("b"); saved < store.PartBytesMin || saved != east.saved("b") {
			t.Errorf("the standby saves %d bytes, the primary %d", saved, east.saved("b"))
		}
	})
}

// convert brings the versions at this site to the compression of their buckets.
func (s *site) convert() {
	g, code := s.any(), ashlar.Code{K: 4, M: 2}
	s.changeMap(func(m *topology.Map) {
		m.Hosts, m.Disks, m.Groups = []topology.Host{{ID: 1}}, []topology.Disk{{Host: 1}}, []topology.Group{{Disks: make([]topology.DiskNum, code.Pieces())}}
		m.SetTable(0, topology.Table{Large: code, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: ashlar.MiB})
	})
	for shard := range ashlar.ShardID(len(s.m.Load().Shards)) {
		page, err := g.store.Rewriter().Outdated(g.ctx, shard, nil, 0)
		s.w.must(err)
		for _, task := range page.List {
			_, err := task.Run(g.ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) { return func() {}, nil })
			s.w.must(err)
		}
	}
}

func TestSitesConvertTheirCopiesSeparately(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), east.any()
		w.must(east.createBucket("b", ""))
		w.pair(0)
		first, last := strings.Repeat("x", store.PartBytesMin), strings.Repeat("last ", 999)
		check := func(eastSaves, westSaves bool) {
			t.Helper()
			w.sync()
			w.agree()
			west.has("b", "k", first+last)
			if east.saved("b") > 0 != eastSaves || west.saved("b") > 0 != westSaves {
				t.Errorf("the primary saves %d bytes, the standby %d", east.saved("b"), west.saved("b"))
			}
		}

		// One part is staged before the conversion, and the other cannot be.
		var staged atomic.Int64
		w.tap.Store(new(func(operation string, _ []byte) error {
			if hasContent(operation) && staged.Add(1) > 1 {
				return errLink
			}
			return nil
		}))
		east.upload("b", "k", &store.Encryption{Mode: store.SSES3}, first, last)
		w.await("a staged part", func() bool {
			u, _ := west.any().store.BucketUsage(ctx, "b")
			return u.PartBytes > 0
		})
		w.must(g.store.SetCompression(ctx, "b", true))
		east.convert()
		w.tap.Store(nil)
		check(true, true)

		w.must(g.store.SetCompression(ctx, "b", false))
		east.convert()
		_, err := g.store.SetTags(ctx, "b", "k", "", map[string]string{"a": "b"})
		w.must(err)
		check(false, true)

		west.lose("b", "k", "")
		east.repair()
		check(false, false)
	})
}
