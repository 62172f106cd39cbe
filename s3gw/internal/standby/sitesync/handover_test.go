package sitesync

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The writes reach their shards after the primary has found its log empty, and before it ends its term.
func TestSwitchOverPausesEveryShard(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		var writing sync.WaitGroup
		var held [2]atomic.Bool
		arrive := make(chan struct{})
		release := sync.OnceFunc(func() { close(arrive) })
		defer release()
		east.rows.hold.Store(new(func(shard ashlar.ShardID, txn *meta.Txn) {
			for _, put := range txn.Puts {
				if put.Key[0] == row.KindObject {
					held[shard].Store(true)
					<-arrive
				} else if bytes.Equal(put.Key, stateKey) && bytes.Contains(put.Value, []byte(`"Role":"standby"`)) {
					release()
					writing.Wait()
				}
			}
		}))
		results := make([]error, 64)
		for i := range results {
			writing.Go(func() {
				_, results[i] = east.any().put(t.Context(), store.PutRequest{Bucket: "bucket", Key: fmt.Sprint(i)}, "in flight")
			})
		}
		synctest.Wait()
		if !held[0].Load() || !held[1].Load() {
			t.Fatal("a shard has no write in flight")
		}
		west.promote(false)
		writing.Wait()
		for i, err := range results {
			if err == nil {
				west.has("bucket", fmt.Sprint(i), "in flight")
			}
		}
	})
}

func TestUnavailableStandbyIsNotComplete(t *testing.T) {
	for name, remedy := range map[string]func(*site){
		"its disks return":      func(s *site) { s.unavailable.Store(false) },
		"it is installed again": func(s *site) { s.halt(); s.wipe(); s.start() },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.must(east.createBucket("bucket", ""))
				east.put("bucket", "k", "content")
				w.pair(0)
				west.unavailable.Store(true)
				time.Sleep(healthEvery + 3*tickEvery)
				for _, s := range w.sites {
					if status := s.status(); !status.CompleteUpTo.IsZero() || !status.Behind || status.Problem != unavailableProblem {
						t.Errorf("%s says %+v", s.name, status)
					}
				}
				remedy(west)
				w.sync()
				w.agree()

				west.unavailable.Store(true) // the job has not noticed yet
				if _, err := west.any().Promote(t.Context(), false); err == nil || !strings.Contains(err.Error(), "UNAVAILABLE") {
					t.Fatalf("the switch-over returns %v", err)
				}
				east.put("bucket", "k", "still the primary")
				west.promote(true)
			})
		})
	}
}

// A merge keeps the former primary's null version under its id, so the key's next one must not replace it there.
func TestConflictVersionSurvivesAnOverwriteBeforeTheRebase(t *testing.T) {
	for _, versioning := range []store.Versioning{"", store.VersioningSuspended} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", versioning))
			w.pair(0)
			w.cut.Store(true)
			east.put("bucket", "k", "east")
			west.promote(true)
			west.put("bucket", "k", "west")
			w.tap.Store(new(func(operation string, _ []byte) error {
				if operation == opOpen { // the test sends instead
					return errLink
				}
				return nil
			}))
			w.cut.Store(false)
			w.await("east has returned", func() bool {
				st, err := east.any().read(t.Context())
				return err == nil && st.Role == standby && !st.Returning
			})
			// The overwrite arrives first, as it does if a batch ends behind its entry.
			ctx, from, to := t.Context(), west.any(), east.any()
			o := west.put("bucket", "k", "overwritten")
			v, err := from.objects.Export(ctx, writegate.Object{Bucket: "bucket", BucketID: o.Bucket, Key: "k"})
			w.must(err)
			content, err := from.objects.OpenPart(ctx, v, 0)
			w.must(err)
			st, err := to.current(ctx)
			w.must(err)
			_, err = to.objects.Put(ctx, st.Step, v, content)
			w.must(errors.Join(err, content.Close()))
			west.halt()
			w.tap.Store(nil)
			east.promote(true)
			west.start()
			w.sync()
			for _, s := range w.sites {
				var contents []string
				for _, o := range s.versions("bucket", "k") {
					content, err := s.get("bucket", "k", o.Version)
					w.must(err)
					contents = append(contents, content)
				}
				slices.Sort(contents)
				if !slices.Equal(contents, []string{"east", "overwritten", "west"}) {
					t.Errorf("versioning %q: %s has %q", versioning, s.name, contents)
				}
			}
		})
	}
}

// A restore to a time relies on this: such a change has the time of its arrival.
func TestFeedNamesTheChangesOfTheOtherSite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		w.must(east.any().store.Subscribe(ctx, "bucket", store.Reader{Name: "search", Keep: time.Hour, KeepChanges: 100},
			func(store.Access) ([]byte, error) { return []byte("on"), nil }))
		w.pair(time.Hour)
		feed, err := west.any().store.OpenFeed(ctx, "bucket")
		w.must(err)
		position, err := feed.Position(ctx)
		w.must(err)
		east.put("bucket", "sent", "x")
		w.sync()
		east.remove("bucket", "sent", "")
		w.sync()
		w.cut.Store(true)
		east.put("bucket", "merged", "x")
		west.promote(true)
		west.put("bucket", "own", "x")
		w.cut.Store(false)
		w.sync()
		keys := map[string]bool{}
		for slot, after := range position {
			changes, err := feed.Read(ctx, slot, after, 100)
			w.must(err)
			for _, c := range changes {
				keys[c.Key] = true
				if (c.Origin.Operation == store.OperationSite) == (c.Key == "own") {
					t.Errorf("a change of %q has the operation %q", c.Key, c.Origin.Operation)
				}
			}
		}
		if len(keys) != 3 {
			t.Errorf("the feed has %v", keys)
		}
	})
}
