package sitesync

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// keeps demands the contents of a key's versions, in alphabetical order.
func (s *site) keeps(bucket, key string, want ...string) {
	s.w.t.Helper()
	var got []string
	for _, o := range s.versions(bucket, key) {
		if !o.DeleteMarker {
			content, err := s.get(bucket, key, o.Version)
			s.w.must(err)
			got = append(got, content)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.w.t.Errorf("%s has %q of %s/%s, want %q", s.name, got, bucket, key, want)
	}
}

func TestDeletedNullVersionIsDelayed(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	for _, end := range []string{"due", replication.DeletionsApply, replication.DeletionsKeep} {
		t.Run(end, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				ctx, keys := t.Context(), []string{"current", "covered", "by id"}
				w.must(east.createBucket("bucket", ""))
				for _, key := range keys {
					east.put("bucket", key, "last copy")
				}
				w.must(east.any().store.SetVersioning(ctx, "bucket", store.VersioningEnabled))
				east.remove("bucket", "covered", "")
				w.must(east.any().store.SetVersioning(ctx, "bucket", store.VersioningSuspended))
				w.pair(time.Minute)
				east.remove("bucket", "current", "")
				east.remove("bucket", "covered", "")
				east.remove("bucket", "by id", store.NullVersion)
				w.sync()
				w.agree()
				for _, key := range keys {
					west.keeps("bucket", key, "last copy")
					east.put("bucket", key, "new")
				}
				w.sync()
				w.agree()
				wantError(t, west.any().DecideDeletions(ctx, ""), "permanently: 3, such as")
				if end == "due" {
					time.Sleep(70 * time.Second)
				} else {
					west.promoteWith(false, end)
				}
				w.sync()
				w.agree()
				want, conflicts := []string{"new"}, 0
				if end == replication.DeletionsKeep {
					want, conflicts = []string{"last copy", "new"}, len(keys)
				}
				for _, key := range keys {
					west.has("bucket", key, "new")
					east.keeps("bucket", key, want...)
					west.keeps("bucket", key, want...)
				}
				if all := west.conflicts(); len(all) != conflicts {
					t.Errorf("the conflicts are %+v", all)
				}
			})
		})
	}
}

func TestFormerPrimarysNullMarkerDestroysNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", store.VersioningSuspended))
		east.put("bucket", "k", "last copy")
		w.pair(time.Hour)
		w.cut.Store(true)
		east.remove("bucket", "k", "")
		west.promote(true)
		w.cut.Store(false)
		w.sync()
		w.agree()
		west.keeps("bucket", "k", "last copy")
		all := west.conflicts()
		if len(all) != 1 || all[0].Kind != replication.ConflictDeletion {
			t.Fatalf("the conflicts are %+v", all)
		}
		w.must(west.any().Resolve(t.Context(), all[0].ID, true))
		west.keeps("bucket", "k")
	})
}

func TestChoiceDestroysNoUnseenWrite(t *testing.T) {
	for _, versioning := range []store.Versioning{"", store.VersioningSuspended} {
		for _, formerDeletes := range []bool{true, false} {
			t.Run(fmt.Sprint(versioning, formerDeletes), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world, east, west *site) {
					w.must(east.createBucket("bucket", versioning))
					east.put("bucket", "k", "old")
					w.pair(0)
					w.cut.Store(true)
					west.promote(true)
					deleter := west
					if formerDeletes {
						deleter = east
					}
					deleter.remove("bucket", "k", "")
					time.Sleep(time.Second)
					deleter.other().put("bucket", "k", "unseen")
					w.cut.Store(false)
					w.sync()
					all := west.conflicts()
					if len(all) != 1 {
						t.Fatalf("the conflicts are %+v", all)
					}
					if err := west.any().Resolve(t.Context(), all[0].ID, true); err != nil {
						wantError(t, err, "would destroy")
					}
					west.keeps("bucket", "k", "unseen")
				})
			})
		}
	}
}

// withDelayedDeletion runs a test on a pair whose standby has the last copy of bucket/k.
func withDelayedDeletion(t *testing.T, name string, test func(t *testing.T, west *site)) {
	t.Run(name, func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", ""))
			east.put("bucket", "k", "last copy")
			w.pair(time.Hour)
			east.remove("bucket", "k", "")
			w.sync()
			test(t, west)
		})
	})
}

func TestPromotionsWithDifferentChoices(t *testing.T) {
	const keep, apply = replication.DeletionsKeep, replication.DeletionsApply
	run := func(s *site, choice string) error {
		_, err := s.any().RunPromotion(s.w.t.Context(), Promotion{Deletions: choice})
		return err
	}
	both := func(s *site, first, second string) (errFirst, errSecond error) {
		done := make(chan error)
		go func() { done <- run(s, first) }()
		time.Sleep(time.Millisecond)
		errSecond = run(s, second)
		return <-done, errSecond
	}
	withDelayedDeletion(t, "keep first", func(t *testing.T, west *site) {
		kept, applied := both(west, keep, apply)
		west.w.must(kept)
		wantError(t, applied, "with --deletions keep")
		west.keeps("bucket", "k", "last copy")
	})
	withDelayedDeletion(t, "apply first", func(t *testing.T, west *site) {
		applied, kept := both(west, apply, keep)
		west.w.must(kept)
		wantError(t, applied, "has kept the deleted versions")
		west.keeps("bucket", "k", "last copy")
	})
	withDelayedDeletion(t, "keep is abandoned, and comes too late", func(t *testing.T, west *site) {
		west.w.must(west.any().DecideDeletions(t.Context(), keep))
		time.Sleep(keepFor)
		west.w.must(run(west, apply))
		west.keeps("bucket", "k")
		wantError(t, run(west, keep), "are destroyed")
	})
}

func TestAddKeepsTheDelay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, _ *site) {
		const week = 7 * 24 * time.Hour
		for _, step := range [][2]time.Duration{{KeepDeletedAsIs, time.Hour}, {week, week}, {KeepDeletedAsIs, week}, {0, week}, {KeepDeletedAsIs, week}} {
			w.must(east.any().Add(t.Context(), "west", step[0]))
			w.sync()
			if got := time.Duration(east.status().KeepDeletedSeconds) * time.Second; got != step[1] {
				t.Errorf("the delay is %v, want %v", got, step[1])
			}
		}
	})
}

func TestUnfilledStandbyDeposesNoPrimary(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.tap.Store(new(func(operation string, _ []byte) error {
			if operation == opList {
				return errLink
			}
			return nil
		}))
		w.must(errors.Join(east.createBucket("bucket", ""), east.any().Add(ctx, "west", 0)))
		_, err := west.any().RunPromotion(ctx, Promotion{Force: true})
		wantError(t, err, "has not been filled")

		began := time.Now()
		status, err := west.any().RunPromotion(ctx, Promotion{Wait: time.Second})
		if waited := time.Since(began); err != nil || status.Activity != "this site is being filled" || waited > 2*time.Second {
			t.Errorf("after %v: %+v, %v", waited, status, err)
		}
		east.put("bucket", "k", "still the primary")
		east.halt()
		west.promote(true)
	})
}
