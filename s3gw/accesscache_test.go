package s3gw

import (
	"strconv"
	"testing"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func TestAccessCacheHoldsManyNewBuckets(t *testing.T) {
	if testing.Short() {
		t.Skip("parses 100,000 settings")
	}
	t.Parallel()
	const buckets = 100_000
	var cache accessCache
	settings := map[string][]byte{settingPublicBlock: s3.BlockAllPublicAccess()}
	for i := range buckets {
		cache.of(store.NewAccess(store.Bucket{Name: strconv.Itoa(i), ID: ashlar.BucketID{1}}, 1, settings))
	}
	if n := cache.mu.entries.Len(); n != buckets {
		t.Errorf("%d of %d buckets are cached", n, buckets)
	}
}
