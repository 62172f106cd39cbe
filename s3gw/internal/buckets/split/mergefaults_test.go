package split_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store/row"
)

// One call fails and the later ones succeed. Unlike a crash, that shows an error which the merge ignores.
func TestMergeLosesNoWriteIfOneCallFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, beginMerge, ReachPhase(row.Relocation_SWITCHING))
		for name, c := range map[string]struct{ before, after Step }{
			"a write before the switch": {PutKey("k"), Then()},
			"a write after the failure": {Then(), PutKey("k")},
		} {
			for n := int64(1); ; n++ {
				f := s.Fork()
				f.Do(c.before, hasPartitions(3))
				id, mover := f.Bucket().ID, f.Other()
				var calls atomic.Int64
				mover.Calls.Before = func(Call) error {
					if calls.Add(1) == n {
						return ErrInjected
					}
					return nil
				}
				result := mover.Relocate(f.Ctx, id)
				if err := Then(c.after, Elsewhere(FinishMove), Elsewhere(hasKeys("a", "k", "z")))(f); err != nil {
					t.Fatalf("%s: call %d failed, and the merge returned %v: %v", name, n, result, err)
				}
				if calls.Load() < n {
					break
				}
			}
		}
	})
}
