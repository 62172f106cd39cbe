package recovery

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/tools/internal/recovery/journalread"
)

// The journals of all shards end in the first second of 1970.
func TestEveryShardWithAJournalIsAddedToAnOlderMap(t *testing.T) {
	set := &journalread.Set{}
	add(set, journaled(t, make([]string, 1), 2, func(int) string { return "v" }, func(int, string) error { return nil }))
	for _, c := range []struct {
		name     string
		restored time.Time
		want     bool
	}{
		{"never restored", time.Time{}, true},
		{"restored before the journals end", time.UnixMilli(500), true},
		{"restored afterwards", time.Unix(2, 0), false},
	} {
		for known := 1; known < testShards; known++ {
			maps, err := set.Maps(t.Context())
			must(t, err)
			m := maps[0].Map
			m.Shards = m.Shards[:known]
			if !c.restored.IsZero() {
				m.Restore.Run, m.Generation = ashlar.NewID(), uint64(c.restored.UnixMicro())
			}
			given := m.NextReplica
			warnings := addShards(t.Context(), set, m)
			if got := len(m.Shards) == testShards; got != c.want || len(warnings) != testShards-known {
				t.Errorf("%s, %d shards known: %d shards and the warnings %q", c.name, known, len(m.Shards), warnings)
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
