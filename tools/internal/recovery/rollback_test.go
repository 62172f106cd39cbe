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
		// recovered is the time of a later recovery. Without one, the map is as version 5 leaves it.
		recovered time.Time
		want      bool
	}{
		{"never restored", time.Time{}, time.Time{}, true},
		{"restored before the journals end", time.UnixMilli(500), time.Time{}, true},
		{"restored afterwards", time.Unix(2, 0), time.Time{}, false},
		{"never restored, and recovered afterwards", time.Time{}, time.Unix(3, 0), true},
		{"restored before, and recovered afterwards", time.UnixMilli(500), time.Unix(3, 0), true},
		{"restored and recovered afterwards", time.Unix(2, 0), time.Unix(3, 0), false},
	} {
		for known := 1; known < testShards; known++ {
			maps, err := set.Maps(t.Context())
			must(t, err)
			m := maps[0].Map
			m.Shards = m.Shards[:known]
			if !c.restored.IsZero() {
				m.Restore.Run, m.Generation = ashlar.NewID(), uint64(c.restored.UnixMicro())
			}
			if !c.recovered.IsZero() {
				m.Restore.Run, m.Generation = ashlar.NewID(), uint64(c.recovered.UnixMicro())
				m.Restore.At, m.Restore.Dated = c.restored, true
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
