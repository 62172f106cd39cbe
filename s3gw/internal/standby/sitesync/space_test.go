package sitesync

import (
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/store"
)

// The capacity of a site, its trash, and what a restore finds freed.

var errFull = ashlar.E("test", "", ashlar.Full, errors.New("the disks are full"))

// freedKey lets a read see content that was freed, so that a model can tell which write it was.
type freedKey struct{}

func (h *heap) usedLocked() (bytes int) {
	for _, data := range h.data {
		bytes += len(data)
	}
	return bytes
}

// leave sets the capacity so that some bytes are free. A negative number removes the limit.
func (h *heap) leave(bytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.limited, h.capacity = bytes >= 0, h.usedLocked()+bytes
}

func (h *heap) isLimited() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.limited
}

func (h *heap) free(x ashlar.Extent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if data, ok := h.data[x.Write]; ok {
		h.freed[x.Write] = data
		delete(h.data, x.Write)
	}
}

func (h *heap) wasFreed(x ashlar.Extent) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.freed[x.Write] != nil
}

// emptyTrash is `ashlar gc empty`.
func (s *site) emptyTrash() {
	ctx, references := s.w.t.Context(), store.NewReferences(s.rows)
	for shard := range s.m.Load().Shards {
		s.w.must(trash.Each(ctx, s.rows, ashlar.ShardID(shard), func(e trash.Entry) {
			extents := slices.DeleteFunc(e.Extents, s.stripes.wasFreed)
			if len(extents) == 0 {
				return
			}
			used, err := references.Refers(ctx, e.Bucket, e.Key, extents)
			for i, x := range extents {
				if err == nil && !used[i] {
					s.stripes.free(x)
				}
			}
		}))
	}
}

type versionName struct{ bucket, key, version string }

// unreadable returns the versions whose content was freed before the site was restored.
func (s *site) unreadable(ctx context.Context) (all []versionName, err error) {
	g := s.any()
	if g == nil || !s.restored.Load() {
		return nil, nil
	}
	err = g.store.EachBucket(ctx, func(b *store.Access) error {
		page, err := g.store.ListVersions(ctx, store.VersionsRequest{Bucket: b.Name, Max: store.ListMax})
		for _, listed := range page.Objects {
			if o, err := g.store.HeadObject(ctx, b.Name, listed.Key, listed.Version); err == nil && slices.ContainsFunc(o.Extents, s.stripes.wasFreed) {
				all = append(all, versionName{b.Name, o.Key, listed.Version})
			}
		}
		return err
	})
	return all, err
}
