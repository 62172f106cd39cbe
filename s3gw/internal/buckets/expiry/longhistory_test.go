package expiry_test

import (
	"fmt"
	"slices"
	"testing"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

// One transaction deletes 100 versions of a key, and one read takes 500. A longer history must lose
// exactly the versions that are due, wherever these limits fall.
func TestLongHistoriesExpireExactly(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of rows")
	}
	for _, c := range []struct{ old, recent, keep int }{
		{old: 100, recent: 1}, {old: 102, recent: 1}, {old: 250, recent: 3, keep: 5}, {old: 510, recent: 1, keep: 2}, {old: 20, recent: 500},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			r := Daily(t)
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			var versions []string // newest first
			write := func(n int) {
				for range n {
					versions = slices.Insert(versions, 0, r.Put(t, "b", "k", "").Version)
				}
			}
			write(c.old)
			r.Clock.Advance(3 * Day)
			write(c.recent)
			r.Rule(t, lifecycle.Rule{NoncurrentDays: 2, NoncurrentKeep: c.keep})
			r.Pass(t, 1)

			page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
			Want(t, err, nil)
			// The last of the old versions was current until the recent ones came.
			stay := versions[:1+max(c.recent, c.keep)]
			if !slices.EqualFunc(page.Objects, stay, func(o store.Object, version string) bool { return o.Version == version }) {
				t.Errorf("%d versions are left, want the newest %d", len(page.Objects), len(stay))
			}
		})
	}
}
