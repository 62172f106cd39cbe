package striperefs_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// directoryScans read a page of records, and the renamed buckets before and after it.
const directoryScans = 3

// scansOfAShard read its parts, versions, guards and markers.
const scansOfAShard = 4

func TestEmptyPartitionsCostAWalkNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of rows")
	}
	synctest.Test(t, emptyPartitionsCostAWalkNothing)
}

func emptyPartitionsCostAWalkNothing(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	const used, keys = 8, 3 * striperefs.OccupiedRows
	for b := range used {
		name := fmt.Sprint("used", b)
		Want(t, r.CreateBucketWith(r.Ctx, "me", name, "", store.BucketOptions{Slots: 1}), nil)
		for i := range keys {
			r.Put(t, name, name+Numbered(i), "x")
		}
	}
	for b := range 200 {
		Want(t, r.CreateBucketWith(r.Ctx, "me", fmt.Sprint("empty", b), "", store.BucketOptions{}), nil)
	}
	synctest.Wait()
	const byChance = 3 * 2 // ids are random, and each false positive of the filter costs a walk
	scans := 0
	r.Meta.OnScan(func(meta.ScanRequest) { scans++ })
	if seen := r.KeysWithExtents(t); len(seen) != used*keys || scans > directoryScans+scansOfAShard*Shards+3*used+byChance {
		t.Errorf("%d of %d keys in %d scans", len(seen), used*keys, scans)
	}
}

func TestWalkFindsAPartitionThatLeavesItsSlotEmpty(t *testing.T) {
	for _, kind := range []byte{row.KindPart, row.KindObject, row.KindGuard} {
		r := BareRig(t.Context())
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
		for i := range 20 {
			r.Put(t, "b", Numbered(i), "x")
		}
		split := false
		r.Meta.OnScan(func(req meta.ScanRequest) {
			if req.Start[0] == kind {
				r.Meta.OnScan(nil)
				r.Split(t, 0)
				split = true
			}
		})
		if seen := r.KeysWithExtents(t); len(seen) != 20 || !split {
			t.Errorf("split (%t) before the scan of %q: %d of 20 keys", split, kind, len(seen))
		}
	}
}
