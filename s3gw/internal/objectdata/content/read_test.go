package content

import (
	"testing"

	"ashlar"
)

func TestOverlapping(t *testing.T) {
	list := []ashlar.Extent{{Part: 1, Bytes: 10}, {Part: 2, Bytes: 5}, {Part: 3, Bytes: 0}, {Part: 4, Bytes: 7}}
	for _, c := range []struct{ off, n, first, last, at uint64 }{
		{0, 10, 1, 1, 0}, {9, 1, 1, 1, 9}, {9, 2, 1, 2, 9}, {10, 5, 2, 2, 0}, {12, 4, 2, 4, 2}, {15, 7, 4, 4, 0}, {0, 22, 1, 4, 0},
	} {
		got, at := overlapping(list, c.off, c.n)
		if uint64(got[0].Part) != c.first || uint64(got[len(got)-1].Part) != c.last || at != c.at {
			t.Errorf("%d+%d: parts %d to %d at %d", c.off, c.n, got[0].Part, got[len(got)-1].Part, at)
		}
	}
}
