package boundedmap

import "testing"

func TestEvictsOnlyWhatIsNeeded(t *testing.T) {
	var m Map[int, bool]
	for i := range 100 {
		m.Put(i/2, true, 1, 10)
	}
	for _, c := range []struct{ size, want int }{{1, 10}, {4, 7}, {11, 6}} {
		m.Put(-1, true, c.size, 10)
		if m.Len() != c.want || m.Get(-1) != (c.size <= 10) {
			t.Errorf("size %d: %d entries, want %d; stored: %v", c.size, m.Len(), c.want, m.Get(-1))
		}
	}
}
