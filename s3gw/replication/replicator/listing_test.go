package replicator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar/s3gw/store"
)

// The store skips the rest of a key after a version marker that is gone, and lists one key as empty.
func TestListingSkipsNothingWhileVersionsAreDeleted(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		all := []store.Object{{Version: "unnamed"}}
		for key := range 5 {
			for version := range 1 + random.IntN(12) {
				all = append(all, store.Object{Key: fmt.Sprint("k", key), Version: fmt.Sprint(version)})
			}
		}
		l := &listing{req: store.VersionsRequest{Max: 3 + random.IntN(5)}}
		l.list = func(_ context.Context, req store.VersionsRequest) (page store.VersionsPage, _ error) {
			marker := func(o store.Object) bool { return o.Key == req.KeyAfter && o.Version == req.VersionAfter }
			if random.IntN(3) == 0 {
				all = slices.DeleteFunc(all, marker)
			}
			if i := random.IntN(3 * len(all)); i < len(all) {
				all = slices.Delete(all, i, i+1)
			}
			if i := random.IntN(4 * len(all)); i > 0 && i < len(all) && all[i-1].Key != "" && all[i-1].Key+"+" < all[i].Key {
				all = slices.Insert(all, i, store.Object{Key: all[i-1].Key + "+", Version: "new"})
			}
			start := slices.IndexFunc(all, marker) + 1
			for start < len(all) && req.KeyAfter != "" && (start == 0 || !marker(all[start-1])) && all[start].Key <= req.KeyAfter {
				start++
			}
			end := min(start+req.Max, len(all))
			page.Objects, page.Truncated = slices.Clone(all[start:end]), end < len(all)
			if page.Truncated {
				page.LastKey, page.LastVersion = all[end-1].Key, all[end-1].Version
			}
			return page, nil
		}
		listed := map[string]int{}
		var last string
		for o, err := range l.versions(t.Context()).All() {
			if err != nil || o.Key < last {
				t.Fatalf("seed %d: %q follows %q: %v", seed, o.Key, last, err)
			}
			listed[o.Key+" "+o.Version]++
			last = o.Key
		}
		for _, o := range all {
			if n := listed[o.Key+" "+o.Version]; n != 1 && o.Key != "" && o.Version != "new" {
				t.Fatalf("seed %d: version %s of %s was listed %d times", seed, o.Version, o.Key, n)
			}
		}
	}
}
