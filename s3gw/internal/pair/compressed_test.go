package pair

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"ashlar"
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
