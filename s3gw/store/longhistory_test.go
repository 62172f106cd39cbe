package store

import (
	"fmt"
	"slices"
	"testing"

	"ashlar/s3gw/lifecycle"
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
			r := daily(t)
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			var versions []string // newest first
			write := func(n int) {
				for range n {
					versions = slices.Insert(versions, 0, r.put(t, "b", "k", "").Version)
				}
			}
			write(c.old)
			r.clock.advance(3 * testDay)
			write(c.recent)
			r.rule(t, lifecycle.Rule{NoncurrentDays: 2, NoncurrentKeep: c.keep})
			r.pass(t, 1)

			page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: "b", Max: ListMax})
			want(t, err, nil)
			// The last of the old versions was current until the recent ones came.
			stay := versions[:1+max(c.recent, c.keep)]
			if !slices.EqualFunc(page.Objects, stay, func(o Object, version string) bool { return o.Version == version }) {
				t.Errorf("%d versions are left, want the newest %d", len(page.Objects), len(stay))
			}
		})
	}
}
