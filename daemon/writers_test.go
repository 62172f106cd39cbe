package daemon

import "testing"

func TestWritersPerDisk(t *testing.T) {
	for _, test := range []struct{ cores, disks, want int }{{1, 1, 1}, {2, 1, 2}, {2, 6, 1}, {2, 90, 1}, {32, 12, 6}, {8, 1, 8}, {256, 2, 64}} {
		if got := writersPerDisk(test.cores, test.disks); got != test.want {
			t.Errorf("%d cores, %d disks: %d writers, want %d", test.cores, test.disks, got, test.want)
		}
	}
}
