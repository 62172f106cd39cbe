package miniomc

import "testing"

// The wanted values are from `mc ls` of MinIO's client.
func TestSizesAreRoundedAsByMC(t *testing.T) {
	for bytes, want := range map[int64]string{
		0: "0B", 9: "9B", 10: "10B", 1023: "1023B", 1024: "1.0KiB", 10188: "9.9KiB", 10189: "10KiB",
		10752: "10KiB", 11750: "12KiB", 1048575: "1024KiB", 13107200: "12MiB", 5368709120: "5.0GiB",
	} {
		if got := sizeColumn(bytes); got != want {
			t.Errorf("%d bytes: %s, want %s", bytes, got, want)
		}
	}
}
