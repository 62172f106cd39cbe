package ashlar

import (
	"math"
	"testing"
)

func TestFormatSize(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 1<<20 - 1: "1.0 MiB", math.MaxUint64: "16.0 EiB"} {
		if got := FormatSize(n); got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
	}
}

func TestParseSizeOfKubernetes(t *testing.T) {
	for text, want := range map[string]int64{"1Ki": KiB, "512Mi": 512 * MiB, "3Gi": 3 * GiB, "1.5Ti": 3 * TiB / 2, "3i": 0, "Gi": 0} {
		if got, err := ParseSize(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s is %d, %v, want %d", text, got, err, want)
		}
	}
}

func TestAKilobyteHasBothSpellings(t *testing.T) {
	for _, text := range []string{"500kB", "500KB", "500 kB"} {
		if got, err := ParseSize(text); got != 500_000 || err != nil {
			t.Errorf("%s is %d, %v", text, got, err)
		}
	}
}
