package recovery

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// The journals of all shards end in the first second of 1970.
func TestEveryShardWithAJournalIsAddedToAnOlderMap(t *testing.T) {
	set := &journalread.Set{}
	add(set, journaled(t, make([]string, 1), 2, func(int) string { return "v" }, func(int, string) error { return nil }))
	const added, abandoned, undecided = "added", "abandoned", "undecided"
	var never time.Time
	before, after, last := time.UnixMilli(500), time.Unix(2, 0), time.Unix(3, 0)
	backup := time.UnixMilli(100)
	for _, c := range []struct {
		name       string
		restore    topology.Restore
		generation time.Time
		want       string
	}{
		{"never restored", topology.Restore{}, never, added},
		{"never restored, and recovered afterwards", topology.Restore{Dated: true}, last, added},
		{"restored before, and recovered afterwards", topology.Restore{At: before, Dated: true}, last, added},
		{"restored and recovered afterwards", topology.Restore{At: after, Dated: true}, last, abandoned},
		{"version 5 restored before", topology.Restore{Created: backup, Adopted: before}, before, added},
		{"version 5 restored afterwards", topology.Restore{Created: backup, Adopted: after}, after, abandoned},
		{"version 5 restored before, and released", topology.Restore{Shards: 1}, before, added},
		{"version 5 restored afterwards, and released", topology.Restore{Shards: 1}, after, undecided},
		{"version 5 recovered afterwards", topology.Restore{Created: topology.KeepAll, Adopted: after}, after, undecided},
		{"version 5 restored before, and this release recovered afterwards", topology.Restore{At: before}, last, added},
		{"version 3 restored before", topology.Restore{Created: backup, Adopted: before}, never, added},
		{"version 3 restored afterwards", topology.Restore{Created: backup, Adopted: after}, never, abandoned},
		{"version 3 restored, and released", topology.Restore{Shards: 1}, never, undecided},
	} {
		for known := 1; known < testShards; known++ {
			maps, err := set.Maps(t.Context())
			must(t, err)
			m := maps[0].Map
			m.Shards, m.Restore = m.Shards[:known], c.restore
			if c.restore != (topology.Restore{}) {
				m.Restore.Run = ashlar.NewID()
			}
			if !c.generation.IsZero() {
				m.Generation = uint64(c.generation.UnixMicro())
			}
			given := m.NextReplica
			warnings, journals := addShards(t.Context(), set, m)
			losses := (&Findings{Map: m, undecided: journals}).leftOutLosses()
			wantWarnings, wantLosses := testShards-known, 0
			if c.want == undecided {
				wantWarnings, wantLosses = 0, testShards-known
			}
			if got := len(m.Shards) == testShards; got != (c.want == added) || len(warnings) != wantWarnings || len(losses) != wantLosses {
				t.Errorf("%s, %d shards known: %d shards, the warnings %q and the losses %q", c.name, known, len(m.Shards), warnings, losses)
			}
			for _, sh := range m.Shards[known:] {
				if id := sh.Replicas[0].ID; id <= given || id >= m.NextReplica || !sh.Existed() {
					t.Errorf("%s: the added shard %+v may start empty, or with the rows of another", c.name, sh)
				}
				given = sh.Replicas[0].ID
			}
		}
	}
}
