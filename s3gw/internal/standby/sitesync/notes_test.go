package sitesync

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

// replicationRules send every version to one bucket of a store other than Ashlar.
var replicationRules = &replication.Config{
	Rules:   []replication.Rule{{Status: replication.Enabled}},
	Remotes: []replication.Remote{{Target: "archive", Bucket: "copy"}},
}

func (s *site) createReplicatedBucket() {
	s.w.must(s.createBucket("bucket", store.VersioningEnabled))
	s.w.must(s.any().store.Subscribe(s.w.t.Context(), "bucket", replicator.Reader, func(store.Access) ([]byte, error) {
		return json.Marshal(replicationRules)
	}))
}

func (s *site) feed(bucket string) *store.Feed {
	feed, err := s.any().store.OpenFeed(s.w.t.Context(), bucket)
	s.w.must(err)
	return feed
}

func (s *site) feedPosition() string {
	position, err := s.feed("bucket").Position(s.w.t.Context())
	s.w.must(err)
	return fmt.Sprint(position)
}

// deliver notes that a version has a copy with an id, as bucket replication does.
func (s *site) deliver(bucket string, o store.Object, copyID string) error {
	to := &replicationRules.Remotes[0]
	d := store.Delivery{Remote: to.ID(), Version: copyID, Sent: time.Now(), Digest: o.Digest(replicationRules), Generation: to.Generation()}
	return s.feed(bucket).SetDelivery(s.w.t.Context(), o.Key, o.Replication.ID, d)
}

func (s *site) deliverAll() {
	for _, o := range s.versions("bucket", "") {
		s.w.must(s.deliver("bucket", o, "copy of "+o.Version))
	}
}

// wantStatus expects the replication status of each version, in the order of a listing.
func (s *site) wantStatus(want ...string) {
	s.w.t.Helper()
	var got []string
	for _, o := range s.versions("bucket", "") {
		got = append(got, o.ReplicationStatus)
	}
	if !slices.Equal(got, want) {
		s.w.t.Errorf("the versions at %s are %q, want %q", s.name, got, want)
	}
}

// agreeOnNotes compares the versions that both sites have.
func (w *world) agreeOnNotes(bucket string) {
	w.t.Helper()
	theirs := w.sites[1].versions(bucket, "")
	for _, o := range w.sites[0].versions(bucket, "") {
		for _, p := range theirs {
			if p.Key == o.Key && p.Version == o.Version && !slices.Equal(o.Replication.Deliveries, p.Replication.Deliveries) {
				w.t.Errorf("%s, version %s, has the notes %v and %v", o.Key, o.Version, o.Replication.Deliveries, p.Replication.Deliveries)
			}
		}
	}
}

// dropNotes removes the note entries, so that the standby is as after a primary of version 5.
func (s *site) dropNotes() {
	g := s.any()
	st, err := g.read(g.ctx)
	s.w.must(err)
	s.w.must(g.sweep(g.ctx, st, writegate.SortNote, writegate.Pass{Writer: writegate.Recovery}, forever))
}

func (s *site) hasNotes() bool {
	g := s.any()
	st, err := g.read(g.ctx)
	s.w.must(err)
	has, err := g.hasRows(g.ctx, st, writegate.SortNote)
	s.w.must(err)
	return has
}

// undelivered pairs the sites, which then have two versions of the key "k" that bucket replication has not sent.
func (w *world) undelivered() {
	east := w.sites[0]
	east.createReplicatedBucket()
	w.pair(time.Hour)
	east.put("bucket", "k", "old")
	east.put("bucket", "k", "new")
	w.sync()
}

func TestNotesReachTheStandbyWithoutContentOrFeed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		positions := func() string { return east.feedPosition() + " " + west.feedPosition() }
		before := positions()
		w.tap.Store(new(func(operation string, _ []byte) error {
			if hasContent(operation) {
				t.Errorf("the primary sends content with %q", operation)
			}
			return nil
		}))
		east.deliverAll()
		w.sync()
		west.wantStatus(replication.Completed, replication.Completed)
		if after := positions(); after != before {
			t.Errorf("the feeds have moved from %s to %s", before, after)
		}
		if east.hasNotes() || west.hasNotes() {
			t.Error("a note entry is left")
		}
	})
}

func TestANoteOfAVersionInFlightDelaysNoOther(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		east.createReplicatedBucket()
		w.pair(0)
		w.tap.Store(new(func(operation string, body []byte) error {
			if operation == opContent && bytes.Contains(body, []byte("slow content")) {
				time.Sleep(20 * time.Second)
			}
			return nil
		}))
		east.put("bucket", "k", "slow content"+noise()[:10_000])
		time.Sleep(3 * time.Second)
		east.deliverAll()
		time.Sleep(3 * time.Second)
		east.put("bucket", "other", "quick")
		time.Sleep(10 * time.Second)
		west.has("bucket", "other", "quick")
		if problem := east.status().Problem; problem != "" {
			t.Errorf("a problem: %s", problem)
		}
		w.sync()
		west.wantStatus(replication.Completed, replication.Pending)
	})
}

// Bucket replication has passed those versions at the former primary. After a failback, only the feed leads it back.
func TestALostNoteIsAChangeInTheFeed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		w.cut.Store(true)
		east.deliverAll()
		west.promote(true)
		before := east.feedPosition()
		w.cut.Store(false)
		w.sync()
		east.wantStatus(replication.Pending, replication.Pending)
		if east.feedPosition() == before {
			t.Error("the feed has not moved")
		}
	})
}

func TestSwitchOverTakesTheNotesFromBeforeItsPause(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		east.deliverAll()
		west.promote(false)
		west.wantStatus(replication.Completed, replication.Completed)
	})
}

func TestSwitchOverEndsWhileNotesKeepComing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		o := east.versions("bucket", "")[0]
		ctx, stop := context.WithCancel(t.Context())
		var noting sync.WaitGroup
		noting.Go(func() {
			for n := 0; ashlar.Sleep(ctx, 10*time.Millisecond) == nil; n++ {
				if err := east.deliver("bucket", o, fmt.Sprint(n)); err != nil {
					t.Errorf("a note is rejected: %v", err)
				}
			}
		})
		defer noting.Wait()
		defer stop()
		west.promote(false)
		stop()
		time.Sleep(lookEvery + 2*tickEvery)
		if east.hasNotes() {
			t.Error("the former primary keeps its note entries")
		}
	})
}

func TestMissedNotesAreSent(t *testing.T) {
	t.Run("to a standby that was restored", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.undelivered()
			restore := west.snapshot()
			east.deliverAll()
			w.sync()
			west.halt()
			restore()
			west.start()
			w.sync()
			west.wantStatus(replication.Completed, replication.Completed)
		})
	})
	t.Run("by a repair", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.undelivered()
			w.cut.Store(true)
			east.deliverAll()
			east.dropNotes()
			w.cut.Store(false)
			w.sync()
			west.wantStatus(replication.Pending, replication.Pending)
			w.agree()
			w.must(east.any().Repair(t.Context(), func(replication.SiteLine) error { return nil }))
			w.sync()
			west.wantStatus(replication.Completed, replication.Completed)
		})
	})
}

// Each site changes the tags of one version, and only notes a copy of the other.
func TestNotesAreNoChangeForAMerge(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		versions := east.versions("bucket", "")
		w.cut.Store(true)
		west.promote(true)
		for i, s := range w.sites {
			_, err := s.any().store.SetTags(t.Context(), "bucket", "k", versions[i].Version, map[string]string{"by": s.name})
			w.must(errors.Join(err, s.deliver("bucket", versions[1-i], s.name)))
		}
		w.cut.Store(false)
		w.sync()
		if all := west.conflicts(); all != nil {
			t.Errorf("a conflict: %+v", all[0])
		}
		w.agree()
		w.agreeOnNotes("bucket")
	})
}

func TestANoteDoesNotBackdateADeletion(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.undelivered()
		o := east.versions("bucket", "")[0]
		east.remove("bucket", "k", o.Version)
		// The standby gets only the note entry, as it may if that is in the first of two batches.
		g := east.any()
		st, err := g.read(g.ctx)
		w.must(errors.Join(err, g.sweep(g.ctx, st, writegate.SortLog, writegate.Pass{Writer: writegate.Recovery}, forever)))
		subject := writegate.Object{Bucket: "bucket", BucketID: east.feed("bucket").Bucket().ID, Key: "k", Version: o.Replication.ID}
		w.must(g.rows.Commit(g.ctx, 0, &meta.Txn{Puts: []meta.Put{subject.Noted(o.Modified)}}))
		w.sync()
		if all := west.deletions(); all != nil {
			t.Errorf("the standby has the deletion %+v", all[0])
		}
	})
}

// The former primary may have deleted the copy together with the version.
func TestAKeptVersionIsReplicatedAgain(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		t.Run(fmt.Sprint("the deletion arrives: ", arrives), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.undelivered()
				east.deliverAll()
				w.sync()
				w.cut.Store(!arrives)
				east.remove("bucket", "k", east.versions("bucket", "")[1].Version)
				time.Sleep(5 * time.Second)
				west.promoteWith(!arrives, replication.DeletionsKeep)
				w.cut.Store(false)
				w.sync()
				west.wantStatus(replication.Completed, replication.Pending)
			})
		})
	}
}

// archive is a bucket of another store. It records the requests that change it.
type archive struct {
	mu      sync.Mutex
	changes []string
}

func (a *archive) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	content, _ := io.ReadAll(r.Body)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case r.URL.Query().Has("versioning"):
		fmt.Fprint(w, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	case r.Method == http.MethodPut, r.Method == http.MethodDelete:
		a.changes = append(a.changes, fmt.Sprint(r.Method, " ", string(content), r.URL.Query().Get("versionId")))
		w.Header().Set("X-Amz-Version-Id", fmt.Sprint("v", len(a.changes)))
	}
}

// replicate runs bucket replication until it has nothing left to send.
func (s *site) replicate(targets replicator.Targets) {
	g := s.any()
	ctx, stop := context.WithCancel(g.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	r := replicator.New(g.store, targets, slog.New(slog.DiscardHandler))
	running.Go(func() { g.store.RunFeeds(ctx, map[string]store.Worker{replicator.Reader.Name: r.Work}) })
	s.w.await("the archive is up to date", func() bool {
		list, err := replicator.StatusOf(ctx, s.feed("bucket"))
		s.w.must(err)
		return list[0].State == replicator.StateCurrent
	})
}

// newArchive returns an archive, and the target that leads to it.
func (w *world) newArchive() (*archive, replicator.Targets) {
	to := &archive{}
	server := httptest.NewServer(to)
	w.t.Cleanup(server.Close)
	secret := filepath.Join(w.t.TempDir(), "secret")
	w.must(os.WriteFile(secret, []byte("hidden"), 0o600))
	targets, err := replicator.Open([]replicator.Config{{Name: "archive", Endpoint: server.URL, AccessKey: "key", SecretFile: secret, DeleteVersions: true}})
	w.must(err)
	w.t.Cleanup(targets.Close)
	return to, targets
}

func (a *archive) want(t *testing.T, changes ...string) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Equal(a.changes, changes) {
		t.Errorf("the archive got %q, want %q", a.changes, changes)
	}
}

func TestAPromotionLeavesTheReplicasAlone(t *testing.T) {
	integrationtest.Slow(t, "runs two sites in real time")
	w := newWorld(t)
	east, west := w.sites[0], w.sites[1]
	to, targets := w.newArchive()
	east.createReplicatedBucket()
	w.pair(0)
	expired := east.put("bucket", "k", "expired")
	east.put("bucket", "k", "old")
	east.put("bucket", "k", "new")
	w.sync()
	east.replicate(targets)
	w.sync()
	byRule := store.CallOptions{Origin: &store.Origin{Operation: store.OperationLifecycle}}
	_, err := east.any().store.With(byRule).DeleteObject(t.Context(), "bucket", "k", expired.Version, "", store.Conditions{})
	w.must(err)
	west.promote(false)
	west.wantStatus(replication.Completed, replication.Completed)
	west.put("bucket", "k", "later")
	west.replicate(targets)
	to.want(t, "PUT expired", "PUT old", "PUT new", "PUT later")
}

// The former primary still has the deletion in its feed.
func TestAFailbackLeavesTheReplicaOfAKeptVersion(t *testing.T) {
	integrationtest.Slow(t, "runs two sites in real time")
	w := newWorld(t)
	east, west := w.sites[0], w.sites[1]
	to, targets := w.newArchive()
	east.createReplicatedBucket()
	w.pair(time.Hour)
	kept := east.put("bucket", "k", "kept")
	east.replicate(targets)
	w.sync()
	east.remove("bucket", "k", kept.Version)
	west.promoteWith(false, replication.DeletionsKeep)
	west.replicate(targets)
	w.sync()
	east.promote(false)
	east.replicate(targets)
	east.wantStatus(replication.Completed)
	to.want(t, "PUT kept")
}
