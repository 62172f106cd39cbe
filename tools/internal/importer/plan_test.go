package importer

import (
	"slices"
	"testing"
)

// The import of identities warns of users who could reach these buckets.
func TestPlanNamesTheBucketsOfOthers(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, "a"), gateway(t, "aws")
	from.do("PUT", "shared", "")
	to.do("PUT", "shared", "")
	to.do("PUT", "private", "")
	for range 2 {
		im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{}))
		if want := []string{"private", "shared"}; !slices.Equal(im.plan.Others, want) {
			t.Errorf("the buckets of others are %q, want %q", im.plan.Others, want)
		}
	}
}
