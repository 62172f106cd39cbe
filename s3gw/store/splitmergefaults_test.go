package store

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar/s3gw/store/row"
)

// One call fails and the later ones succeed. Unlike a crash, that shows an error which the merge ignores.
func TestMergeLosesNoWriteIfOneCallFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, beginMerge, reachPhase(row.Relocation_SWITCHING))
		for name, c := range map[string]struct{ before, after step }{
			"a write before the switch": {putKey("k"), then()},
			"a write after the failure": {then(), putKey("k")},
		} {
			for n := int64(1); ; n++ {
				f := s.fork()
				f.do(c.before, hasPartitions(3))
				id, mover := f.bucket().ID, f.other()
				var calls atomic.Int64
				mover.calls.before = func(call) error {
					if calls.Add(1) == n {
						return errInjected
					}
					return nil
				}
				result := mover.Relocate(f.ctx, id)
				if err := then(c.after, elsewhere(finishMove), elsewhere(hasKeys("a", "k", "z")))(f); err != nil {
					t.Fatalf("%s: call %d failed, and the merge returned %v: %v", name, n, result, err)
				}
				if calls.Load() < n {
					break
				}
			}
		}
	})
}
