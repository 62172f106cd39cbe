package census

import (
	"slices"
	"testing"
	"time"

	"ashlar/placement/health"
)

// TestFollower looks at two repairs: one whose count a new leader of the quorum starts from zero,
// and one that was over before anything was seen of it.
func TestFollower(t *testing.T) {
	var f follower
	at := time.Unix(1_700_000_000, 0)
	disks := func(names ...string) []string { return names }
	for i, step := range []struct {
		p    *health.Progress
		want *Repaired
	}{
		{nil, nil},
		{&health.Progress{Moving: disks("a"), BytesDone: 7}, nil},
		{&health.Progress{Rebuilding: disks("a"), BytesDone: 100}, nil},
		{&health.Progress{Rebuilding: disks("a"), BytesDone: 300}, nil},
		{&health.Progress{Rebuilding: disks("a"), BytesDone: 10}, nil}, // a new leader
		{&health.Progress{Rebuilding: disks("b", "a"), BytesDone: 60}, nil},
		{&health.Progress{Rebuilding: disks("b"), BytesDone: 110}, nil},
		{nil, &Repaired{Disks: disks("a", "b"), Began: at.Add(4 * time.Minute), Ended: at.Add(6 * time.Minute), Bytes: 100}},
		{&health.Progress{Rebuilding: disks("c"), BytesDone: 5}, nil},
		{nil, nil},
	} {
		got := f.look(at.Add(time.Duration(i)*time.Minute), step.p)
		if (got == nil) != (step.want == nil) || got != nil && (!slices.Equal(got.Disks, step.want.Disks) ||
			!got.Began.Equal(step.want.Began) || !got.Ended.Equal(step.want.Ended) || got.Bytes != step.want.Bytes) {
			t.Errorf("step %d: %+v, want %+v", i, got, step.want)
		}
	}
}
