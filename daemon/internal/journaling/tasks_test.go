package journaling

import (
	"testing"

	"ashlar/daemon/meta/journal"
)

func TestOnlyTheBrokenJournalOfACopyIsKept(t *testing.T) {
	for _, c := range []struct{ broken, copied bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		s := &session{w: &Writer{cfg: Config{Copied: c.copied}}}
		s.head = head{Broken: c.broken, Checkpoint: &extent{}, Changes: []span{{Session: 1, End: 5}}}
		s.replaceCheckpoint(extent{Stream: journal.Stream{Kind: journal.Checkpoint, Session: 1, Number: 3}}, 0)
		kept := len(s.head.OldChanges)+len(s.head.OldExtents) == 0
		if err := s.head.check(); err != nil || kept != (c.broken && c.copied) {
			t.Errorf("%+v: %+v, %v", c, s.head, err)
		}
	}
}
