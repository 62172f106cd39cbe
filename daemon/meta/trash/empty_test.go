package trash

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

// refersTo is a Referee for which only one object key has rows.
type refersTo string

func (r refersTo) Refers(_ context.Context, _ ashlar.BucketID, key string, _ []ashlar.Extent) ([]bool, error) {
	return []bool{key == string(r)}, nil
}

func TestEndGraceFreesOnlyEarlierUnreferencedEntries(t *testing.T) {
	b := newBench(t)
	b.Referee = refersTo("live")
	b.throw(t, 1, "live", 2*time.Minute, extents(1, 1))
	b.throw(t, 1, "early", 2*time.Minute, extents(1, 1))
	b.throw(t, 1, "late", time.Second, extents(1, 1))
	if err := EndGrace(t.Context(), b.Store, 1, b.now.Add(-time.Minute)); err != nil {
		t.Fatal(err)
	}
	b.round(t.Context())
	if left := b.left(t, 1); len(left) != 2 || left[0].Key != "live" || left[1].Key != "late" || len(b.disks.deleted) != 1 {
		t.Errorf("left %+v, deleted %v", left, b.disks.deleted)
	}
	b.now = b.now.Add(2 * b.Grace)
	b.round(t.Context())
	if left := b.left(t, 1); len(left) != 1 {
		t.Errorf("after the grace: %+v", left)
	}
	if journal.Covers([]byte(dueKey)) {
		t.Error("a full journal would reject the command")
	}
}
