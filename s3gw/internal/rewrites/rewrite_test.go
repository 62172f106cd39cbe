package rewrites

import (
	"testing"

	"ashlar"
	"ashlar/s3gw/internal/keytxn"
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
		w := &Swap{Found: keytxn.Version{Extents: c.found}, Positions: []int{0}, copies: c.copies}
		if err := w.check(); (err == nil) != c.holds {
			t.Errorf("%s: %v", name, err)
		}
	}
}
