package sitesync

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// A standby that has lost an object still has newer identities than a primary that was restored.
func TestRestoredPrimaryRevivesNothingAtDamagedStandby(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		_, err := east.createUser("ann")
		w.must(errors.Join(err, east.createBucket("bucket", "")))
		east.put("bucket", "k", "content")
		w.pair(0)
		restore := east.snapshot()
		w.must(east.any().users.PutInline(ctx, w.root, directory.User, "ann", "stop", directory.DenyAll))
		w.sync()
		west.lose("bucket", "k", "")
		west.differences(true)
		east.halt()
		west.promote(true)
		restore()
		east.start()
		w.sync()
		for _, s := range w.sites {
			if len(s.principal(directory.User, "ann").Inline) != 1 {
				t.Errorf("the denial has ended at %s", s.name)
			}
		}
	})
}

// What only a restored primary has was deleted, and not lost.
func TestRepairAtRestoredPrimaryRevivesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "deleted")
		w.pair(0)
		restore := east.snapshot()
		east.remove("bucket", "k", "")
		w.sync()
		g := west.any()
		st, err := g.read(ctx)
		w.must(err)
		w.must(g.sweep(ctx, st, writegate.SortTombstone, writegate.Pass{Writer: writegate.Recovery}, forever)) // as it does an hour later
		east.halt()
		restore()
		east.start()
		err = east.any().Repair(ctx, func(replication.SiteLine) error { return nil })
		west.promote(true)
		w.sync()
		if len(west.versions("bucket", "")) != 0 {
			t.Error("the deleted version has come back")
		}
		wantError(t, err, "role")
	})
}

func TestDamageIsRememberedAfterFailback(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "content")
		w.pair(0)
		west.lose("bucket", "k", "")
		west.differences(true)
		west.promote(true)
		w.sync()
		east.promote(false)
		time.Sleep(time.Minute)
		for _, s := range w.sites {
			if status := s.status(); !status.CompleteUpTo.IsZero() || status.Problem != damagedProblem {
				t.Errorf("%s says %+v", s.name, status)
			}
		}
		east.repair()
		w.sync()
		west.has("bucket", "k", "content")
	})
}

// The restored site has the last copy, and it is too old for an ordinary merge.
func TestRestoredPrimaryReturnsWhatADamagedStandbyLost(t *testing.T) {
	integrationtest.Slow(t, "polls for half an hour of virtual time")
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "oldest", "content")
		w.pair(0)
		restore := east.snapshot()
		time.Sleep(2 * clockMargin)
		east.put("bucket", "later", "content")
		w.sync()
		west.loseRow("oldest")
		west.differences(true)
		east.halt()
		west.promote(true)
		restore()
		east.start()
		w.sync()
		for _, s := range w.sites {
			s.has("bucket", "oldest", "content")
		}
	})
}

func TestKeepIsRejectedWhileAPromotionDeletes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, _, west *site) {
		w.pair(time.Hour)
		ctx, g := t.Context(), west.any()
		_, err := g.update(ctx, func(st *state) error {
			st.Ending, st.ApplyDelayed = forced, true
			return nil
		})
		w.must(err)
		wantError(t, g.DecideDeletions(ctx, replication.DeletionsKeep), "already")
	})
}

// A returning site gives a contested null version its id. Then the primary forgets the merge: it is restored
// between two attempts, or recovered while the attempt goes on.
func TestPrimaryThatForgetsAMergeGetsItAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	for n := range 8 {
		versioning, eastFirst, goesOn := []store.Versioning{"", store.VersioningSuspended}[n&1], n&2 != 0, n&4 != 0
		t.Run(fmt.Sprintf("versioning=%s,eastFirst=%t,goesOn=%t", versioning, eastFirst, goesOn), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.must(east.createBucket("bucket", versioning))
				w.pair(0)
				w.cut.Store(true)
				west.promote(true)
				writers := []*site{west, east}
				if eastFirst {
					slices.Reverse(writers)
				}
				for _, s := range writers {
					time.Sleep(time.Second)
					s.put("bucket", "k", s.name)
				}
				restore := west.snapshot()
				var offered atomic.Bool
				restored := make(chan struct{})
				w.tap.Store(new(func(operation string, _ []byte) error {
					if operation != opMerged || offered.Swap(true) {
						return nil
					}
					<-restored
					if goesOn {
						return nil
					}
					return errLink
				}))
				w.cut.Store(false)
				w.await("east has offered everything", offered.Load)
				west.halt()
				restore()
				west.start()
				close(restored)
				w.sync()
				if !slices.ContainsFunc(west.conflicts(), func(c *replication.Conflict) bool { return c.Kind == replication.ConflictWrite }) {
					t.Errorf("the writes are no conflict: %v", west.conflicts())
				}
				west.put("bucket", "k", "later")
				w.sync()
				for _, s := range w.sites {
					if got := (&history{world: w}).contents(s, "bucket", "k"); got["east"] == "" || got["west"] == "" {
						t.Errorf("%s has %v", s.name, got)
					}
				}
				w.agree()
			})
		})
	}
}
