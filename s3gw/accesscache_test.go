package s3gw

import (
	"strconv"
	"testing"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func TestAccessCacheHoldsManyBuckets(t *testing.T) {
	t.Parallel()
	const buckets = 100_000
	var cache accessCache
	settings := map[string][]byte{settingPublicBlock: s3.BlockAllPublicAccess(), settingACL: []byte("\n")}
	for i := range buckets {
		cache.of(store.NewAccess(store.Bucket{Name: strconv.Itoa(i), ID: ashlar.BucketID{1}}, 1, settings))
	}
	if n := cache.mu.entries.Len(); n != buckets {
		t.Errorf("%d of %d buckets are cached", n, buckets)
	}
}

func TestNewBucketsNeedNoCacheEntry(t *testing.T) {
	var cache accessCache
	blocked := s3.PublicAccessBlock{BlockACLs: true, IgnoreACLs: true, BlockPolicy: true, Restrict: true}
	for want, settings := range map[s3.PublicAccessBlock]map[string][]byte{blocked: {settingPublicBlock: s3.BlockAllPublicAccess()}, {}: nil} {
		a := cache.of(store.NewAccess(store.Bucket{Name: "new", ID: ashlar.BucketID{1}}, 1, settings))
		if a.block != want || cache.mu.entries.Len() != 0 {
			t.Errorf("%+v with %d entries, want %+v with none", a.block, cache.mu.entries.Len(), want)
		}
	}
}
