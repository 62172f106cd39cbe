package label

import (
	"bytes"
	"strings"
	"testing"

	"ashlar"
)

// No power cut can harm a label if the write changes no byte but those of the signature.
func TestSigningChangesNothingElse(t *testing.T) {
	for _, block := range []int{4096, 8192, 16384, 65536} {
		dev, l := newSim(3*ashlar.MiB), minimal()
		dev.block, l.Name = block, "x"+strings.Repeat("ä", 31)
		l.Geometry.Device, l.Geometry.Data, l.Geometry.SegmentBytes = 3*ashlar.MiB, ashlar.MiB, ashlar.MiB
		written(t, dev, l)
		want := bytes.Clone(dev.medium)
		copy(want[8192:], "OracleCFS")
		want[8192+624] = byte(copy(want[8192+560:], "ashlar:x"+strings.Repeat("ä", 27)))
		copy(want[8192+626:], l.Disk[:])
		if err := Sign(dev, l); err != nil || !bytes.Equal(dev.medium, want) {
			t.Errorf("blocks of %d bytes: other bytes than expected, or %v", block, err)
		}
	}
}
