package store

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// directoryScans read a page of records, and the renamed buckets before and after it.
const directoryScans = 3

func (r *rig) keysWithExtents(t *testing.T) map[string]bool {
	var shards []ashlar.ShardID
	for id := range ashlar.ShardID(testShards) {
		shards = append(shards, id)
	}
	seen := map[string]bool{}
	want(t, NewReferences(r.meta).Extents(r.ctx, shards, func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
		seen[key] = true
		return nil
	}), nil)
	return seen
}

func TestEmptyPartitionsCostAWalkNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of rows")
	}
	synctest.Test(t, emptyPartitionsCostAWalkNothing)
}

func emptyPartitionsCostAWalkNothing(t *testing.T) {
	r := bareRig(t.Context())
	defer r.Close()
	const used, keys = 8, 3 * striperefs.OccupiedRows
	for b := range used {
		name := fmt.Sprint("used", b)
		want(t, r.CreateBucketWith(r.ctx, "me", name, "", BucketOptions{Slots: 1}), nil)
		for i := range keys {
			r.put(t, name, name+numbered(i), "x")
		}
	}
	for b := range 200 {
		want(t, r.CreateBucketWith(r.ctx, "me", fmt.Sprint("empty", b), "", BucketOptions{}), nil)
	}
	synctest.Wait()
	const byChance = 3 * 2 // ids are random, and each false positive of the filter costs a walk
	scans := 0
	r.meta.onScan(func(meta.ScanRequest) { scans++ })
	if seen := r.keysWithExtents(t); len(seen) != used*keys || scans > directoryScans+3*testShards+3*used+byChance {
		t.Errorf("%d of %d keys in %d scans", len(seen), used*keys, scans)
	}
}

func TestWalkFindsAPartitionThatLeavesItsSlotEmpty(t *testing.T) {
	for _, kind := range []byte{row.KindPart, row.KindObject, row.KindGuard} {
		r := bareRig(t.Context())
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
		for i := range 20 {
			r.put(t, "b", numbered(i), "x")
		}
		split := false
		r.meta.onScan(func(req meta.ScanRequest) {
			if req.Start[0] == kind {
				r.meta.onScan(nil)
				r.split(t, 0)
				split = true
			}
		})
		if seen := r.keysWithExtents(t); len(seen) != 20 || !split {
			t.Errorf("split (%t) before the scan of %q: %d of 20 keys", split, kind, len(seen))
		}
	}
}
