package split_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ashlar"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Every `ashlar recover` searches, also in a cluster that serves. What it finds is repaired as a damage.
func TestNoSoundSplitPassesForAMisplacedPartition(t *testing.T) {
	t.Parallel()
	search := func(s *Scene) error {
		found, err := store.NewAdopter(s.Calls).Misplaced(s.Ctx, store.Damage{})
		if len(found) > 0 {
			return fmt.Errorf("the buckets %v are misplaced", found)
		}
		return err
	}
	succeeds := func(_ *Scene, result error) error { return result }
	twoKeys := Then(PutKey("a"), PutKey("k"))
	for name, given := range map[string]Step{
		"split":        Then(twoKeys, SplitRange),
		"move":         Then(twoKeys, MoveTo(1)),
		"cancellation": Then(twoKeys, MoveTo(1), ReachPhase(row.Relocation_COPYING), CancelMove),
		"merge":        Then(emptyMiddle, beginMerge),
		"deletion":     Then(emptyMiddle, DropKey("a"), DropKey("z"), beginMerge, DeleteBucket),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, given)
				s.BeforeEachCall(search, FinishMove, succeeds)
				s.BeforeEachCall(FinishMove, search, succeeds)
			})
		})
	}
}

func TestAMisplacedPartitionLeavesTheSplitsOfOtherBucketsAlone(t *testing.T) {
	t.Parallel()
	damage := store.Damage{Misplaced: map[string][]ashlar.ShardID{"other": {1}}}
	for _, phase := range []row.Relocation_Phase{row.Relocation_COPYING, row.Relocation_SWITCHING} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, Then(PutKey("a"), MoveTo(1), ReachPhase(phase)))
			names, adoptions, err := s.RepairAfter(damage)
			if len(names) > 0 || len(adoptions) > 0 || err != nil {
				t.Errorf("%v: repaired %q, adopted %+v: %v", phase, names, adoptions, err)
			}
		})
	}
}
