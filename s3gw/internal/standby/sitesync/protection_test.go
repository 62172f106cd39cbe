package sitesync

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func (s *site) deletions() (all []*replication.Deletion) {
	g := s.any()
	s.w.must(g.Deletions(g.ctx, replication.DeletionFilter{}, func(line replication.SiteLine) error {
		all = append(all, when(line.Deletion != nil, line.Deletion)...)
		return nil
	}))
	return all
}

// putAs writes a version with a chosen id, as bucket replication does.
func (s *site) putAs(id row.VersionID, bucket, key, content string) error {
	replica := &store.Replica{ID: id, Modified: id.Time()}
	_, err := s.any().put(s.w.t.Context(), store.PutRequest{Bucket: bucket, Key: key, Conditions: store.Conditions{Replica: replica}}, content)
	return err
}

// recorded counts the audit records of an action.
func (s *site) recorded(action string) (count int) {
	s.rows.mu.Lock()
	defer s.rows.mu.Unlock()
	for _, c := range s.rows.log {
		if slices.ContainsFunc(c.txn.Puts, func(p meta.Put) bool { return bytes.Contains(p.Value, []byte(action)) }) {
			count++
		}
	}
	return count
}

// deletesUnversioned deletes the keys without version ids, and demands that the bucket can then be deleted.
func (s *site) deletesUnversioned(bucket string, keys ...string) {
	s.w.t.Helper()
	for _, key := range keys {
		s.remove(bucket, key, "")
	}
	s.w.must(s.any().store.DeleteBucket(s.w.t.Context(), bucket))
}

func TestOnlyTheStandbyShortensItsDelay(t *testing.T) {
	withDelayedDeletion(t, "consent", func(t *testing.T, west *site) {
		ctx, w, east := t.Context(), west.w, west.other()
		wantError(t, west.any().SetDelay(ctx, 0), "Shorten that first")
		east.put("bucket", "later", "deleted after the request")
		w.must(east.any().Add(ctx, "west", 0))
		w.sync()
		east.remove("bucket", "later", "")
		time.Sleep(10 * time.Second)
		for _, s := range w.sites {
			if status := s.status(); status.KeepDeletedSeconds != 3600 || status.AskedKeepDeleted != "0s" || len(s.deletions()) != 2 {
				t.Errorf("%s says %+v, and lists %v", s.name, status, s.deletions())
			}
		}
		wantError(t, east.any().SetDelay(ctx, 0), "at the standby")
		w.must(west.any().SetDelay(ctx, 0))
		time.Sleep(3 * tickEvery)
		if status := east.status(); status.KeepDeletedSeconds != 0 || status.AskedKeepDeleted != "" || west.versions("bucket", "") != nil {
			t.Errorf("after the consent: %+v, %v", status, west.versions("bucket", ""))
		}
		if asked, set := west.recorded("site:RequestDelay"), west.recorded("site:SetDelay"); asked != 1 || set != 1 {
			t.Errorf("the standby has recorded %d requests and %d changes", asked, set)
		}
	})
	withDelayedDeletion(t, "the primary's clock is ahead", func(t *testing.T, west *site) {
		_, err := west.any().update(t.Context(), func(st *state) error {
			st.reach(time.Now().AddDate(1, 0, 0))
			return nil
		})
		west.w.must(err)
		time.Sleep(3 * tickEvery)
		west.keeps("bucket", "k", "last copy")
	})
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(time.Hour)
		w.must(east.any().Remove(t.Context(), false))
		w.pair(0)
		if status := west.status(); status.KeepDeletedSeconds != 3600 {
			t.Errorf("added again, the standby says %+v", status)
		}
	})
}

// Each way to destroy content happens during an outage that is longer than the delay.
func TestDestroyedContentIsKeptFromArrival(t *testing.T) {
	const delay = 30 * time.Second
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(errors.Join(east.createBucket("plain", ""), east.createBucket("suspended", store.VersioningSuspended), east.createBucket("versions", store.VersioningEnabled)))
		for _, key := range []string{"deleted", "overwritten", "repeated"} {
			east.put("plain", key, "old")
		}
		east.put("suspended", "overwritten", "old")
		reused := []store.Object{east.put("versions", "reused", "first"), east.put("versions", "reused", "second")}
		east.put("versions", "undeleted", "old")
		east.remove("versions", "undeleted", "")
		w.pair(delay)
		w.cut.Store(true)
		east.remove("plain", "deleted", "")
		east.put("plain", "overwritten", "new")
		east.put("plain", "repeated", "old")
		east.put("suspended", "overwritten", "new")
		for _, o := range reused {
			id, _ := row.ParseVersionID(o.Version)
			east.remove("versions", o.Key, o.Version)
			w.must(east.putAs(id, "versions", o.Key, "junk"))
		}
		east.remove("versions", "undeleted", east.versions("versions", "undeleted")[0].Version)
		time.Sleep(2 * delay)
		w.cut.Store(false)
		w.sync()
		east.put("plain", "deleted", "new")
		time.Sleep(delay / 2)
		w.agree()
		west.has("versions", "undeleted", "old")
		west.keeps("plain", "deleted", "new", "old")
		west.keeps("plain", "overwritten", "new", "old")
		west.keeps("plain", "repeated", "old")
		west.keeps("suspended", "overwritten", "new", "old")
		west.keeps("versions", "reused", "first", "junk", "junk", "second")
		time.Sleep(delay)
		west.promoteWith(false, "")
		west.keeps("versions", "reused", "junk", "junk")
		if u, err := west.any().store.BucketUsage(t.Context(), "versions"); err != nil || u.Objects != 2 || u.Others != 1 {
			t.Errorf("the usage is %+v, %v", u, err)
		}
		west.deletesUnversioned("plain", "deleted", "overwritten", "repeated")
	})
}

func TestFullStandbyIsFreed(t *testing.T) {
	for _, way := range []string{"the delay passes", "its operator applies", "it is promoted"} {
		t.Run(way, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.must(east.createBucket("bucket", ""))
				east.put("bucket", "old", "12345")
				w.pair(time.Minute)
				west.stripes.leave(0)
				east.put("bucket", "new", "54321")
				time.Sleep(3 * tickEvery)
				east.remove("bucket", "old", "")
				time.Sleep(3 * tickEvery)
				west.has("bucket", "old", "12345")
				for _, s := range w.sites {
					if status := s.status(); status.Problem != fullProblem || !status.Behind {
						t.Errorf("%s says %+v", s.name, status)
					}
				}
				switch way {
				case "the delay passes":
					time.Sleep(time.Minute)
				case "its operator applies":
					for want, bucket := range []string{"other", "bucket"} {
						if n, err := west.any().ApplyDeletions(t.Context(), replication.DeletionFilter{Buckets: []string{bucket}}, false); err != nil || n != int64(want) {
							t.Errorf("%d versions of %s were destroyed, %v", n, bucket, err)
						}
					}
				default:
					west.promote(true)
				}
				west.emptyTrash()
				w.sync()
				west.has("bucket", "new", "54321")
				w.await("the problem has ended", func() bool { return east.status().Problem+west.status().Problem == "" })
			})
		})
	}
}

func TestRestoredSiteDropsWhatWasFreed(t *testing.T) {
	for i, name := range []string{primary, standby} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				s := w.sites[i]
				w.must(east.createBucket("bucket", ""))
				for _, key := range []string{"deleted", "overwritten", "intact"} {
					east.put("bucket", key, "old")
				}
				w.pair(time.Hour)
				restore := s.snapshot()
				east.remove("bucket", "deleted", "")
				east.put("bucket", "overwritten", "new")
				w.sync()
				_, err := west.any().ApplyDeletions(t.Context(), replication.DeletionFilter{}, false)
				w.must(err)
				s.emptyTrash()
				east.remove("bucket", "intact", "")
				w.sync()
				s.halt()
				restore()
				s.changeMap(func(m *topology.Map) { m.Generation++ })
				s.setup.change(func(u *setup) { u.status.Disks = health.Count{Up: 1, Total: 2} })
				s.start()
				if s == east {
					west.promote(true)
				}
				time.Sleep(time.Minute)
				if kept := s.deletions(); len(kept) != 3 || !strings.Contains(s.status().Problem, unreadableAdvice) {
					t.Errorf("while a disk is offline, it keeps %v and says %+v", kept, s.status())
				}
				s.setup.change(func(u *setup) { u.status.Disks.Up++ })
				w.sync()
				s.keeps("bucket", "intact", "old")
				s.promote(false)
			})
		})
	}
}

func TestFormerPrimaryAbandonsWhatItCannotRead(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "lost", "overwritten")
		w.pair(time.Hour)
		w.cut.Store(true)
		east.put("bucket", "lost", "unsent")
		east.put("bucket", "intact", "unsent")
		east.lose("bucket", "lost", "")
		west.promote(true)
		w.cut.Store(false)
		w.await("the status names the command", func() bool { return strings.Contains(east.status().Problem, unreadableAdvice) })
		_, err := east.any().ApplyDeletions(t.Context(), replication.DeletionFilter{}, true)
		w.must(err)
		w.sync()
		west.has("bucket", "intact", "unsent")
		west.has("bucket", "lost", "overwritten")
		var got []string
		for _, c := range west.conflicts() {
			got = append(got, c.Kind+" of "+c.Key)
		}
		if !slices.Equal(got, []string{"deletion of lost", "lost of lost"}) {
			t.Errorf("the conflicts are %q", got)
		}
	})
}

func TestPromotionKeepsByBucketAndTime(t *testing.T) {
	for _, force := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx, buckets := t.Context(), []string{"photos", "locks"}
			for _, bucket := range buckets {
				w.must(east.createBucket(bucket, ""))
				for _, key := range []string{"early", "late", "overwritten", "unsent"} {
					east.put(bucket, key, "old")
				}
			}
			w.pair(time.Hour)
			east.remove("photos", "early", "")
			w.sync()
			attack := time.Now()
			for _, bucket := range buckets {
				east.remove(bucket, "late", "")
				east.put(bucket, "overwritten", "new")
				w.must(east.any().store.SetLifecycle(ctx, bucket, &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1}}}))
			}
			w.sync()
			w.cut.Store(force)
			east.put("photos", "unsent", "new")
			promote := func(since time.Time, buckets ...string) error {
				only := replication.DeletionFilter{Buckets: buckets, Since: since}
				_, err := west.any().RunPromotion(ctx, Promotion{Force: force, Deletions: replication.DeletionsKeep, Only: only})
				return err
			}
			wantError(t, promote(attack, "photos", "mistyped"), "Nothing was changed")
			wantError(t, promote(attack.Add(time.Hour)), "Nothing was changed")
			w.must(promote(attack, "photos"))
			wantError(t, promote(time.Time{}), "has kept only")
			w.cut.Store(false)
			w.sync()
			w.agree()
			west.keeps("photos", "early")
			west.keeps("photos", "late", "old")
			west.keeps("photos", "overwritten", "new", "old")
			west.keeps("photos", "unsent", "new", "old")
			for _, bucket := range buckets {
				if c, err := west.any().store.Lifecycle(ctx, bucket); err != nil || c.Rules[0].Enabled != (bucket == "locks") {
					t.Errorf("the rules of %s are %+v, %v", bucket, c, err)
				}
			}
			west.deletesUnversioned("locks", "early", "overwritten", "unsent")
			at := map[bool]*site{false: east, true: west}[force]
			if n, err := at.any().DismissDeletions(ctx, []string{"photos"}); err != nil || n != 3 || len(west.conflicts()) != 1 {
				t.Errorf("%d conflicts were dismissed, %v; left are %v", n, err, west.conflicts())
			}
		})
	}
}

func TestFailbackLeavesUnversionedBucketsSo(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(errors.Join(east.createBucket("plain", ""), east.createBucket("versions", store.VersioningEnabled)))
		east.put("plain", "repeated", "old")
		w.pair(time.Hour)
		w.cut.Store(true)
		east.put("plain", "deleted", "unsent")
		unsent := east.put("versions", "deleted", "unsent")
		west.promote(true)
		for _, s := range w.sites {
			s.put("plain", "repeated", "new")
		}
		west.remove("plain", "deleted", "")
		west.remove("versions", "deleted", unsent.Version)
		w.cut.Store(false)
		w.sync()
		w.agree()
		var got []string
		for _, c := range west.conflicts() {
			got = append(got, fmt.Sprint(c.Bucket, "/", c.Key))
		}
		slices.Sort(got)
		if !slices.Equal(got, []string{"plain/deleted", "versions/deleted"}) {
			t.Errorf("the conflicts are %q", got)
		}
		east.promoteWith(false, "")
		east.deletesUnversioned("plain", "deleted", "repeated")
	})
}

func TestFailedDeletionsAreCountedAndNamed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(0)
		west.rows.unreadable.Store(new(func(_ string, _ ashlar.ShardID, key []byte) bool {
			return bytes.HasPrefix(key, writegate.Key(writegate.SortRemoval))
		}))
		w.await("the primary names it", func() bool { return strings.Contains(east.status().Problem, "the standby cannot apply the deletions") })
		if !slices.ContainsFunc(*west.gateways.Load(), func(g *gateway) bool { return g.rows.Failures("site") >= tidyFailuresMin }) {
			t.Error("no gateway has counted the failures")
		}
		west.rows.unreadable.Store(nil)
		w.await("the problem has ended", func() bool { return east.status().Problem == "" })
	})
}

func (s *site) setDiskOffline(offline bool) {
	s.changeMap(func(m *topology.Map) {
		m.Hosts, m.Disks = when(offline, topology.Host{ID: 1, State: topology.HostDown}), when(offline, topology.Disk{Host: 1})
	})
}

func TestOfflineDiskIsNoLoss(t *testing.T) {
	withDelayedDeletion(t, "a standby", func(t *testing.T, west *site) {
		apply := func() (int64, error) {
			return west.any().ApplyDeletions(t.Context(), replication.DeletionFilter{}, true)
		}
		west.lose("bucket", "k", "")
		west.setDiskOffline(true)
		_, err := apply()
		wantError(t, err, "is offline")

		west.setDiskOffline(false)
		west.rows.unreadable.Store(new(func(_ string, _ ashlar.ShardID, key []byte) bool {
			if key[0] == row.KindObject { // the command has begun
				west.setDiskOffline(true)
			}
			return false
		}))
		_, err = apply()
		wantError(t, err, "is offline")

		west.rows.unreadable.Store(nil)
		west.setDiskOffline(false)
		if n, err := apply(); n != 1 || err != nil {
			t.Errorf("with all disks, %d versions were destroyed, %v", n, err)
		}
	})
	t.Run("a former primary", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", store.VersioningEnabled))
			w.pair(time.Hour)
			w.cut.Store(true)
			lost := east.put("bucket", "k", "unsent")
			east.lose("bucket", "k", "")
			west.promote(true)
			w.cut.Store(false)
			w.await("the status names the command", func() bool { return strings.Contains(east.status().Problem, unreadableAdvice) })
			w.cut.Store(true)
			_, err := east.any().ApplyDeletions(t.Context(), replication.DeletionFilter{}, true)
			w.must(err)
			east.setDiskOffline(true)
			w.cut.Store(false)
			w.await("the status names the disk", func() bool { return strings.Contains(east.status().Problem, "is offline") })
			east.setDiskOffline(false)
			w.sync()
			all := west.conflicts()
			if len(all) != 1 || all[0].Kind != replication.ConflictLost || all[0].Key != "k" || all[0].Other.ID != lost.Version {
				t.Fatalf("the conflicts are %+v", all)
			}
			wantError(t, west.any().Resolve(t.Context(), all[0].ID, true), "nothing to choose")
			w.must(west.any().Resolve(t.Context(), all[0].ID, false))
		})
	})
}
