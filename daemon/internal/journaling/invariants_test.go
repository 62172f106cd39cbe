package journaling

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"ashlar/daemon/meta/journal"
)

func TestASessionThatViolatesAnInvariantCommitsNothing(t *testing.T) {
	for name, fault := range map[string]func(*session){
		"sessions out of order":       func(s *session) { s.head.Changes[0].Session = 9 },
		"a gap after the checkpoint":  func(s *session) { s.head.Changes[0].From++ },
		"needed changes are old":      func(s *session) { s.head.OldChanges[0].End++ },
		"the checkpoint is old":       func(s *session) { s.head.OldExtents = []extent{*s.head.Checkpoint} },
		"a stripe that is not listed": func(s *session) { s.next++ },
		"too many old changes":        func(s *session) { s.oldChanges++ },
	} {
		var log bytes.Buffer
		s := &session{id: 8, next: 2, tasks: tasks{oldChanges: 1}, log: slog.New(slog.NewTextHandler(&log, nil))}
		s.head.Changes = []span{{Session: 7, End: 5}}
		s.head.replace(extent{Stream: journal.Stream{Kind: journal.Checkpoint, Session: 7, Number: 3}}, 0)
		s.head.Changes = append(s.head.Changes, span{Session: 8, End: 2})
		if err := s.check(); err != nil {
			t.Fatal(err)
		}
		fault(s)
		if err := s.commit(t.Context()); err != errAborted || !strings.Contains(log.String(), "invariant violated") {
			t.Errorf("%s: %v, logged %q", name, err, &log)
		}
	}
}
