package health

import (
	"slices"
	"strings"
	"testing"

	"ashlar"
)

// TestQuorumCodes: a member's store is reported from half of its bound on, and a
// quorum that forgot replicas is.
func TestQuorumCodes(t *testing.T) {
	m := cluster(t, 3, 2, 2, ashlar.Code{K: 4, M: 2})
	for _, test := range []struct {
		store    uint64
		outdated bool
		want     []string
	}{
		{store: 1 << 30},
		{store: 1<<30 + 1, want: []string{QuorumNearFull}},
		{outdated: true, want: []string{QuorumOutdated}},
	} {
		f := facts("p1")
		f.Outdated = test.outdated
		f.Members[1].StoreBytes, f.Members[1].StoreBytesMax = test.store, 2<<30
		var got []string
		for _, c := range Judge(m, f).Codes {
			got = append(got, c.Code)
			if c.Next == "" || !slices.Contains(Names(), c.Code) {
				t.Errorf("%+v", c)
			}
			if c.Code == QuorumNearFull && (c.Subject != f.Members[1].Name || !strings.Contains(c.Summary, "1.0 GiB of 2.0 GiB")) {
				t.Errorf("%+v", c)
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%+v: %v", test, got)
		}
	}
}
