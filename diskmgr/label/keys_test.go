package label

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"ashlar"
)

func mustWriteKeys(t *testing.T, dev *sim, k Keys) {
	t.Helper()
	if err := WriteKeys(dev, minimal(), k); err != nil {
		t.Fatal(err)
	}
}

func TestKeysAreOverwrittenInPlace(t *testing.T) {
	for _, block := range []int{4096, 65536} {
		dev := newSim(34*ashlar.MiB + 64*ashlar.KiB)
		dev.block = block
		written(t, dev, minimal())
		if got, complete, err := ReadKeys(dev, minimal()); got != (Keys{}) || !complete || err != nil {
			t.Fatalf("a disk of version 6: %v, %v, %v", got, complete, err)
		}
		for _, want := range []Keys{{1, "the first secret"}, {2, strings.Repeat("x", keysAreaBytes-keysHeaderBytes)}, {3, "third"}} {
			mustWriteKeys(t, dev, want)
			if got, complete, err := ReadKeys(dev, minimal()); got != want || !complete || err != nil {
				t.Fatalf("version %d: read %d, %v, %v", want.Version, got.Version, complete, err)
			}
		}
		if bytes.Contains(dev.medium, []byte("the first secret")) {
			t.Error("the first version is still on the device")
		}
		if _, found, err := Read(dev); err != nil || found.Sound != Copies {
			t.Errorf("the label: %+v, %v", found, err)
		}
		other := minimal()
		other.Cluster[0]++
		if got, _, _ := ReadKeys(dev, other); got != (Keys{}) {
			t.Error("the keys of another cluster count")
		}
		if err := WriteKeys(dev, minimal(), Keys{4, strings.Repeat("x", keysAreaBytes)}); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("too many bytes: %v", err)
		}
	}
}

// A cut may destroy every copy that was being written.
func TestEveryCutLeavesTheOldOrTheNewKeys(t *testing.T) {
	dev, older, newer := newSim(simBytes), Keys{1, strings.Repeat("o", 9000)}, Keys{2, strings.Repeat("n", 9000)}
	mustWriteKeys(t, dev, older)
	dev.phases, dev.before = nil, nil
	mustWriteKeys(t, dev, newer)
	for phase, want := range []Keys{older, newer} {
		cut := &sim{medium: dev.before[phase], block: dev.block}
		for _, w := range dev.phases[phase] {
			copy(cut.medium[w.off:], w.p[:4096])
		}
		if got, complete, err := ReadKeys(cut, minimal()); got != want || complete || err != nil {
			t.Errorf("phase %d: version %d, %v, %v", phase, got.Version, complete, err)
		}
	}
}

func TestKeysOnBadSectors(t *testing.T) {
	dev, want := newSim(simBytes), Keys{1, "keys"}
	mustWriteKeys(t, dev, want)
	dev.readErr = map[int64]error{}
	for i, at := range minimal().Places() {
		if got, _, err := ReadKeys(dev, minimal()); got != want || err != nil {
			t.Fatalf("with %d bad copies: %v, %v", i, got, err)
		}
		dev.readErr[at+keysOffset] = ashlar.E("read", "", ashlar.Corrupt, nil)
	}
	if _, _, err := ReadKeys(dev, minimal()); err == nil {
		t.Error("a disk without a readable copy passes for one without keys")
	}
}

func TestAGrownDiskKeepsNoKeysInItsDataArea(t *testing.T) {
	dev := newSim(simBytes)
	mustWriteKeys(t, dev, Keys{1, "the secret"})
	if err := DropKeysAtEnd(dev, minimal()); err != nil || dev.Flush() != nil {
		t.Fatal(err)
	}
	if bytes.Count(dev.medium, []byte("the secret")) != 2 || bytes.Contains(dev.medium[AreaBytes:], []byte("the secret")) {
		t.Error("want the two leading copies, and no other")
	}
}

func TestGoldenKeys(t *testing.T) {
	const want = "4153484c41526b7938e586a701000000030000000201000000000000c1000000000000000000000000000000616263"
	if got := hex.EncodeToString(Keys{0x0102, "abc"}.encode(ashlar.ClusterID{0xc1})); got != want {
		t.Errorf("format 1 has changed: %s", got)
	}
}
