package sitesync

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// lose destroys the first part of a version's content.
func (s *site) lose(bucket, key, version string) {
	g := s.any()
	o, err := g.store.HeadObject(g.ctx, bucket, key, version)
	s.w.must(err)
	s.w.must(s.stripes.DeleteStripes(g.ctx, o.Bucket, key, o.Extents[:1]))
}

// loseRow removes the row of a key, and nothing in the site shows that.
func (s *site) loseRow(key string) {
	g := s.any()
	s.rows.mu.Lock()
	log := slices.Clone(s.rows.log)
	s.rows.mu.Unlock()
	for _, c := range log {
		for _, put := range c.txn.Puts {
			if put.Key[0] == row.KindObject && strings.Contains(string(put.Key), key) {
				s.w.must(g.rows.Commit(g.ctx, c.shard, &meta.Txn{Deletes: [][]byte{put.Key}}))
			}
		}
	}
}

// repair returns the types of the differences.
func (s *site) repair() (types []string) {
	g := s.any()
	s.w.must(g.Repair(g.ctx, func(line replication.SiteLine) error {
		if line.Difference != nil {
			types = append(types, line.Difference.Type)
		}
		return nil
	}))
	return types
}

func TestLostObjectsAreFoundAndSentAgain(t *testing.T) {
	for finder := range racetest.Scaled(2, 1) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx, g := t.Context(), east.any()
			w.must(errors.Join(east.createBucket("plain", ""), east.createBucket("locked", store.VersioningEnabled), g.store.SetObjectLock(ctx, "locked", nil)))
			old, err := g.put(ctx, store.PutRequest{Bucket: "locked", Key: "k", Encryption: &store.Encryption{Mode: store.SSES3},
				Lock: store.Lock{Mode: store.Compliance, Until: time.Now().Add(time.Hour)}}, "old")
			w.must(err)
			east.put("locked", "k", "new")
			east.put("plain", "without-row", "row")
			part := strings.Repeat("x", store.PartBytesMin)
			east.upload("plain", "parts", &store.Encryption{Mode: store.SSEC, CustomerKey: customerKey}, part, "end")
			w.pair(0)
			west.lose("locked", "k", old.Version)
			west.lose("plain", "parts", "")
			west.loseRow("without-row")

			if found := w.sites[finder].differences(true); len(found) != 3 {
				t.Errorf("found %q", found)
			}
			w.sites[finder].differences(false) // it reads no content, so it ends nothing
			west.repair()                      // the standby has nothing to send
			time.Sleep(time.Minute)
			for _, s := range w.sites {
				if status := s.status(); !status.CompleteUpTo.IsZero() || !status.Behind || status.Problem != damagedProblem {
					t.Errorf("%s says %+v", s.name, status)
				}
			}
			_, err = west.any().Promote(ctx, false)
			wantError(t, err, "--repair")

			if types := east.repair(); !slices.Equal(types, slices.Repeat([]string{replication.Repaired}, 3)) {
				t.Errorf("the repair says %q", types)
			}
			w.sync()
			w.agree()
			west.has("plain", "parts", part+"end")
			west.has("plain", "without-row", "row")
			west.has("locked", "k", "new")
			if content, err := west.get("locked", "k", old.Version); content != "old" {
				t.Errorf("the locked version is %q, %v", content, err)
			}
			if u, err := west.any().store.BucketUsage(ctx, "locked"); err != nil || u.Uploads+u.PartBytes != 0 || u.Objects+u.Others != 2 {
				t.Errorf("the usage is %+v, %v", u, err)
			}
		})
	}
}

func TestAdviceEndsContentThatDiffers(t *testing.T) {
	for _, versioning := range []store.Versioning{"", store.VersioningEnabled} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", versioning))
			o := east.put("bucket", "k", "intact")
			w.pair(time.Hour)
			for _, data := range west.stripes.data {
				data[0] ^= 1
			}
			if found := east.differences(true); len(found) != 1 || !strings.Contains(found[0], differsAdvice) {
				t.Errorf("found %q", found)
			}
			expectDamage := func() {
				t.Helper()
				east.repair()
				time.Sleep(time.Minute)
				for _, s := range w.sites {
					if status := s.status(); !status.CompleteUpTo.IsZero() || !strings.Contains(status.Problem, differsAdvice) {
						t.Errorf("%s says %+v", s.name, status)
					}
				}
			}
			expectDamage()
			west.has("bucket", "k", "hntact")

			east.put("bucket", "k", "intact")
			if versioning != "" {
				expectDamage()
				east.remove("bucket", "k", o.Version)
			}
			if types := east.repair(); types != nil {
				t.Errorf("the repair says %q", types)
			}
			w.sync()
			west.has("bucket", "k", "intact")
			west.promoteWith(false, replication.DeletionsApply)
			w.agree()
		})
	}
}

func TestDamagedStandbyIsPromotedByForce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "without-content", "content")
		east.put("bucket", "without-row", "row")
		w.pair(0)
		west.lose("bucket", "without-content", "")
		west.loseRow("without-row")
		west.differences(true)
		w.cut.Store(true)
		west.promote(true)
		if !west.status().Forced || !west.status().MissingSince.IsZero() {
			t.Errorf("it says %+v", west.status())
		}
		w.cut.Store(false)
		w.sync()
		west.has("bucket", "without-row", "row")
		if types := west.repair(); !slices.Equal(types, []string{"differs"}) || west.status().CompleteUpTo.IsZero() {
			t.Errorf("the repair at the site that has lost it says %q", types)
		}
		east.repair()
		west.has("bucket", "without-content", "content")
		w.agree()
	})
}

func TestPromotionDestroysNothingUnasked(t *testing.T) {
	choices := []string{"", replication.DeletionsKeep, replication.DeletionsApply}
	for i, force := range []bool{false, true} {
		one := choices[i+1 : i+2]
		for _, choice := range racetest.Scaled(integrationtest.Scaled(t, choices, one), one) {
			t.Run(fmt.Sprint(force, choice), func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world, east, west *site) {
					ctx := t.Context()
					w.must(errors.Join(east.createBucket("plain", ""), east.createBucket("versions", store.VersioningEnabled), east.createBucket("gone", "")))
					for _, key := range []string{"due", "k"} {
						east.put("plain", key, "last copy")
					}
					east.put("gone", "k", "last copy")
					o := east.put("versions", "k", "last copy")
					w.pair(time.Minute)
					east.remove("plain", "due", "")
					time.Sleep(2 * time.Minute)
					east.remove("gone", "k", "")
					w.must(east.any().store.DeleteBucket(ctx, "gone"))
					w.sync()
					// A consent does not outlast the next command, and a deletion may arrive after the preview.
					w.must(errors.Join(west.any().DecideDeletions(ctx, replication.DeletionsApply), west.any().DecideDeletions(ctx, "")))
					east.remove("plain", "k", "")
					east.remove("versions", "k", o.Version)
					w.sync()
					w.cut.Store(force)
					if choice != "" {
						wantError(t, west.any().DecideDeletions(ctx, ""), "permanently: 2, such as bucket")
						west.promoteWith(force, choice)
					} else if waiting, err := west.any().Promote(ctx, force); waiting != "" || err != nil {
						t.Fatal(waiting, err)
					}
					if choice == replication.DeletionsApply && !force && west.status().Activity != "" {
						t.Error("the sites are compared, although no version has come back")
					}
					w.cut.Store(false)
					w.sync()
					time.Sleep(2 * time.Minute)
					w.agree()
					want := 2
					if choice == replication.DeletionsApply {
						want = 0
					}
					for _, s := range w.sites {
						if left := len(s.versions("plain", "")) + len(s.versions("versions", "")); left != want || len(s.conflicts()) != want {
							t.Errorf("%s has %d versions and %d conflicts", s.name, left, len(s.conflicts()))
						}
					}
					west.has(west.status().KeptBuckets[0], "k", "last copy")
				})
			})
		}
	}
}

func TestFullStandbyIsPromoted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(errors.Join(east.createBucket("bucket", ""), east.any().store.SetQuota(t.Context(), "bucket", store.Quota{Objects: 10})))
		w.pair(time.Hour)
		for _, key := range []string{"a", "b", "c"} {
			east.put("bucket", key, "x")
		}
		w.must(east.any().store.SetQuota(t.Context(), "bucket", store.Quota{Objects: 1})) // less than it has
		w.sync()
		east.remove("bucket", "a", "")
		w.sync()
		west.rows.full.Store(true)
		w.cut.Store(true)
		west.promoteWith(true, replication.DeletionsKeep)
		west.has("bucket", "a", "x")
	})
}
