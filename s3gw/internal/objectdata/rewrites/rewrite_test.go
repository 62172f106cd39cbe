package rewrites

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
)

func TestSwapInvariants(t *testing.T) {
	extent := func(size uint64) ashlar.Extent { return ashlar.Extent{Write: ashlar.NewWriteID(), Bytes: size} }
	old, other := extent(5), extent(5)
	for name, c := range map[string]struct {
		found, copies []ashlar.Extent
		holds         bool
	}{
		"a copy":                 {[]ashlar.Extent{old, other}, []ashlar.Extent{extent(5)}, true},
		"no copy":                {[]ashlar.Extent{old, other}, nil, false},
		"a short copy":           {[]ashlar.Extent{old, other}, []ashlar.Extent{extent(4)}, false},
		"the original as a copy": {[]ashlar.Extent{old, other}, []ashlar.Extent{old}, false},
		"an original that stays": {[]ashlar.Extent{old, old}, []ashlar.Extent{extent(5)}, false},
	} {
		w := &Swap{Found: keytxn.Version{Content: content.Content{Extents: c.found}}, Positions: []int{0}, copies: c.copies}
		if err := w.check(); (err == nil) != c.holds {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Empty extents have no write, so they all look alike.
func TestSwapOfEmptyExtentsHasEachPositionOnce(t *testing.T) {
	for second, holds := range map[int]bool{0: false, 1: true} {
		w := &Swap{Found: keytxn.Version{Content: content.Content{Extents: make([]ashlar.Extent, 2)}}, Positions: []int{0, second}, copies: make([]ashlar.Extent, 2)}
		if err := w.check(); (err == nil) != holds {
			t.Errorf("the positions %v: %v", w.Positions, err)
		}
	}
}

func TestBatchMayBeExactlyFull(t *testing.T) {
	var extents []ashlar.Extent
	for _, size := range []uint64{rewriteBatchBytes - 1, 1, 1} {
		extents = append(extents, ashlar.Extent{Bytes: size, StripeBytes: ashlar.MiB, Large: ashlar.Code{K: 2, M: 1}})
	}
	class := topology.Class{Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: ashlar.MiB}
	if got := NextBatch(class, extents); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("the batch has the positions %v", got)
	}
}
