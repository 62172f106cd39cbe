package daemon

import (
	"testing"

	"ashlar"
)

func TestCacheLeavesSpaceForTheLongestPiece(t *testing.T) {
	for _, c := range []struct {
		off                              bool
		bufferMiB, arrivalsMiB, cacheMiB int64
	}{{false, 64, 16, 0}, {false, 128, 32, 0}, {false, 144, 32, 4}, {false, 512, 96, 32}, {true, 512, 128, 0}} {
		cfg := Config{BufferBytes: c.bufferMiB * ashlar.MiB, NoReadCache: c.off}
		if arrivals, cache := cfg.arrivalsAndCache(); arrivals != c.arrivalsMiB*ashlar.MiB || cache != c.cacheMiB*ashlar.MiB {
			t.Errorf("%+v: %d and %d bytes", c, arrivals, cache)
		}
	}
}
