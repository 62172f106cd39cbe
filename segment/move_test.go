package segment

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"ashlar"
	"ashlar/internal/race/racetest"
)

// A copy gets new checksums, so compaction must not copy a damaged record. It must not drop one either:
// only a read that fails as Corrupt leads to a repair.
func TestCompactionNeitherHidesNorSpreadsDamage(t *testing.T) {
	for seed := range racetest.Scaled[uint64](4, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := newTight(t, seed, 1, 12, 512)
			m.add(ofObjects, 300)
			m.restart() // seals the segments
			damaged := map[uint64]bool{}
			for _, n := range slices.Sorted(maps.Keys(m.keys)) {
				r, err := m.log.lookup("test", m.record(n, 0).Key)
				switch fate := m.rng.IntN(20); {
				case err != nil:
					t.Fatal(err)
				case fate == 0 && r.DataBytes > 0:
					damaged[n] = true
					m.dev.Rot(m.log.offset(int(r.segment))+int64(r.Offset)+int64(r.HeadBytes)+m.rng.Int64N(int64(r.DataBytes)), 1, false)
				case fate > 4:
					m.set(n, 0)
				}
			}
			m.compact()
			if m.log.Stats().BytesCompacted == 0 || len(damaged) == 0 {
				t.Fatalf("%d records are damaged, and %d bytes were copied", len(damaged), m.log.Stats().BytesCompacted)
			}
			for n, versions := range m.keys {
				if versions[0] == 0 {
					continue
				}
				r := m.record(n, versions[0])
				got := make([]byte, len(r.Data))
				switch err := m.log.ReadAt(t.Context(), r.Key, got, 0); {
				case damaged[n] && !ashlar.Is(err, ashlar.Corrupt):
					t.Errorf("key %d is damaged, and its read returns %v", n, err)
				case !damaged[n] && (err != nil || !bytes.Equal(got, r.Data)):
					t.Errorf("key %d is intact, and its read returns other bytes or %v", n, err)
				}
			}
		})
	}
}
