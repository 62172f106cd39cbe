package replicator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// laneWorld is a bucket of one partition and a mock of a native destination, in virtual time.
type laneWorld struct {
	t       *testing.T
	rows    *failingRows
	source  *store.Store
	targets Targets
	// respond chooses the duration and the status of a request. It runs under mu.
	respond func(action, key string) (time.Duration, int)
	mu      sync.Mutex
	copies  map[string][]string // the version ids by key, in the order of arrival
	// lifecycle has the destination's rules. Without any, it denies the request for them.
	lifecycle string
}

// failingRows fails the scans that fails selects, if it is set, and all commits while readOnly is.
type failingRows struct {
	meta.Store
	fails    atomic.Pointer[func(meta.ScanRequest) bool]
	readOnly atomic.Bool
}

func (f *failingRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if f.readOnly.Load() {
		return ashlar.E("commit", "", ashlar.Full, errors.New("read-only")) // which the store does not repeat
	}
	return f.Store.Commit(ctx, shard, txn)
}

func (f *failingRows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if fails := f.fails.Load(); fails != nil && (*fails)(req) {
		return meta.ScanPage{}, io.ErrUnexpectedEOF
	}
	return f.Store.Scan(ctx, shard, req)
}

const laneContent = "ten bytes."

func newLaneWorld(t *testing.T, respond func(action, key string) (time.Duration, int)) *laneWorld {
	m := &topology.Map{
		Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 1}, PartitionsMove: true, PartitionsMoved: true,
	}
	w := &laneWorld{t: t, rows: &failingRows{Store: metatest.NewModel()}, respond: respond, copies: map[string][]string{}}
	w.source = store.New(w.rows, faketest.NewStripes(), func() *topology.Map { return m }, store.Options{})
	t.Cleanup(w.source.Close)
	w.source.SetSubject(Reader.Name, Subject)
	w.must(w.source.CreateBucket(t.Context(), "owner", "bucket", ""))
	w.must(w.source.SetVersioning(t.Context(), "bucket", store.VersioningEnabled))
	secret := filepath.Join(t.TempDir(), "secret")
	w.must(os.WriteFile(secret, []byte("hidden"), 0o600))
	target, err := open(Config{Name: "t", Endpoint: "https://mock.invalid", AccessKey: "k", SecretFile: secret, DeleteVersions: true})
	w.must(err)
	target.http, w.targets = &http.Client{Transport: w}, Targets{"t": target}
	return w
}

func (w *laneWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *laneWorld) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		_, _ = io.Copy(io.Discard, r.Body)
		r.Body.Close()
	}
	action, key, id := r.URL.Query().Get(Subresource), path.Base(r.URL.Path), r.URL.Query().Get("id")
	w.mu.Lock()
	takes, status := w.respond(action, key)
	w.mu.Unlock()
	if err := ashlar.Sleep(r.Context(), takes); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	out := httptest.NewRecorder()
	out.Header().Set(NativeHeader, "1")
	switch has := slices.Contains(w.copies[key], id); {
	case status != http.StatusOK:
		out.WriteHeader(status)
	case r.URL.Query().Has("lifecycle") && w.lifecycle == "":
		out.WriteHeader(http.StatusForbidden)
	case r.URL.Query().Has("lifecycle"):
		fmt.Fprintf(out, "<LifecycleConfiguration><Rule><Status>Enabled</Status>%s</Rule></LifecycleConfiguration>", w.lifecycle)
	case action == "":
		fmt.Fprint(out, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	case (action == ActionPut || action == ActionMarker) && !has:
		w.copies[key] = append(w.copies[key], id)
	case action == ActionDelete:
		w.copies[key] = slices.DeleteFunc(w.copies[key], func(other string) bool { return other == id })
	case !has:
		http.Error(out, "<Error><Code>NoSuchVersion</Code></Error>", http.StatusNotFound)
	}
	return out.Result(), nil
}

func (w *laneWorld) configure() {
	w.must(w.source.Subscribe(w.t.Context(), "bucket", Reader, func(store.Access) ([]byte, error) {
		return json.Marshal(replication.Config{
			Rules:   []replication.Rule{{Status: replication.Enabled, DeleteMarkerReplication: &replication.Switch{Status: replication.Enabled}}},
			Remotes: []replication.Remote{{Target: "t", Bucket: "bucket", Native: true, Since: time.Now()}},
		})
	}))
}

// work runs a gateway's workers. They save nothing once stop is called.
func (w *laneWorld) work() (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	r := New(w.source, w.targets, slog.New(slog.DiscardHandler))
	var running sync.WaitGroup
	running.Go(func() { w.source.RunFeeds(ctx, map[string]store.Worker{Reader.Name: r.Work}) })
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

func (w *laneWorld) put(key string) string {
	o, err := w.source.PutObject(w.t.Context(), &store.PutRequest{Bucket: "bucket", Key: key}, storetest.Body([]byte(laneContent)))
	w.must(err)
	return o.Version
}

func (w *laneWorld) delete(key, version string) {
	_, err := w.source.DeleteObject(w.t.Context(), "bucket", key, version, "", store.Conditions{})
	w.must(err)
}

func (w *laneWorld) feed() *store.Feed {
	feed, err := w.source.OpenFeed(w.t.Context(), "bucket")
	w.must(err)
	return feed
}

func (w *laneWorld) status() Status {
	list, err := StatusOf(w.t.Context(), w.feed())
	w.must(err)
	return list[0]
}

func (w *laneWorld) await(state string) {
	w.t.Helper()
	for began := time.Now(); w.status().State != state; time.Sleep(time.Second) {
		if time.Since(began) > 20*time.Minute {
			w.t.Fatalf("%+v, want %s", w.status(), state)
		}
	}
}

func (w *laneWorld) copiesOf(key string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.copies[key])
}

func (w *laneWorld) wantCopies(key string, want ...string) {
	w.t.Helper()
	if got := w.copiesOf(key); !slices.Equal(got, want) {
		w.t.Fatalf("the destination has %q of %s, want %q", got, key, want)
	}
}

// slowKey takes a minute for the key "large".
func slowKey(action, key string) (time.Duration, int) {
	if action == ActionPut && key == "large" {
		return time.Minute, http.StatusOK
	}
	return 80 * time.Millisecond, http.StatusOK
}

func TestOnePartitionKeepsTheLineBusy(t *testing.T) {
	const objects, each, roundTrip = 4 * batchJobs, 4 * time.Millisecond, 80 * time.Millisecond
	for _, from := range []string{"walk", "feed"} {
		synctest.Test(t, func(t *testing.T) {
			var first, free time.Time // when the line began, and has carried all content so far
			w := newLaneWorld(t, func(action, _ string) (time.Duration, int) {
				wait := max(time.Until(free), 0)
				if action == ActionPut {
					wait += each
					first, free = cmp.Or(first, time.Now()), time.Now().Add(wait)
				}
				return wait + roundTrip, http.StatusOK
			})
			if from == "feed" {
				w.configure()
			}
			for i := range objects {
				w.put(fmt.Sprint(i))
			}
			if from == "walk" {
				w.configure()
			}
			stop := w.work()
			w.await(StateCurrent)
			stop()
			if used := float64(objects*each) / float64(free.Sub(first)); used < 0.98 || len(w.copies) != objects {
				t.Errorf("%d objects from the %s have used %.0f %% of the line", len(w.copies), from, 100*used)
			}
		})
	}
}

func TestOtherKeysOvertakeALargeObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, slowKey)
		w.configure()
		stop := w.work()
		w.await(StateCurrent)
		w.put("earlier")
		time.Sleep(2 * time.Second)
		first := w.put("large")
		time.Sleep(5 * time.Second)
		second, small := w.put("large"), w.put("small")
		time.Sleep(5 * time.Second)
		w.wantCopies("small", small)
		if s := w.status(); s.State != StateSending || s.Backlog.Bytes != int64(len(laneContent)) {
			t.Errorf("%+v, %+v: want the second version left", s, s.Backlog)
		}
		stop()
		w.work()
		w.await(StateCurrent)
		w.wantCopies("large", first, second)
	})
}

func TestARetryDoesNotEraseANewerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, func(action, key string) (time.Duration, int) {
			if key == "rejected" {
				return 0, http.StatusForbidden
			}
			return slowKey(action, key)
		})
		w.configure()
		w.work()
		w.await(StateCurrent)
		version := w.put("rejected")
		time.Sleep(20 * time.Second)
		w.put("large")
		w.delete("rejected", version)
		time.Sleep(2 * time.Minute)
		if s := w.status(); s.Failed != 1 {
			t.Errorf("%+v: want the deletion to be failing", s)
		}
	})
}

func TestARetryDoesNotEraseALostWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rejects := true
		w := newLaneWorld(t, func(action, key string) (time.Duration, int) {
			rejects = rejects && key != "large"
			if rejects && action == ActionPut {
				return 0, http.StatusForbidden
			}
			return slowKey(action, key)
		})
		w.configure()
		w.work()
		w.await(StateCurrent)
		version := w.put("lost")
		w.await(StateFailing)
		time.Sleep(3 * time.Second)
		w.put("large")
		time.Sleep(7 * time.Second) // after lackingGrace, a walk would find the version too
		w.wantCopies("lost", version)
		w.mu.Lock()
		clear(w.copies)
		w.mu.Unlock()
		w.put("newer")
		time.Sleep(2 * time.Minute)
		if s := w.status(); s.State != StateIncomplete {
			t.Errorf("%+v: want it incomplete", s)
		}
	})
}

func TestAnOutageDoesNotWaitForALargeObject(t *testing.T) {
	for _, noticedBy := range []string{"job", "probe"} {
		synctest.Test(t, func(t *testing.T) {
			var offlineUntil time.Time
			transfers := 0
			w := newLaneWorld(t, func(action, key string) (time.Duration, int) {
				if time.Now().Before(offlineUntil) {
					return 0, http.StatusServiceUnavailable
				}
				if action == ActionPut && key == "large" {
					transfers++
					return 10 * time.Minute, http.StatusOK
				}
				return slowKey(action, key)
			})
			w.configure()
			stop := w.work()
			w.await(StateCurrent)
			large := w.put("large")
			time.Sleep(2 * time.Second)
			w.mu.Lock()
			offlineUntil = time.Now().Add(2 * time.Minute)
			w.mu.Unlock()
			var small []string
			if noticedBy == "job" {
				small = append(small, w.put("small"), w.put("small"))
			}
			time.Sleep(100 * time.Second)
			if s := w.status(); s.State != StateAway {
				t.Errorf("noticed by a %s: the state is %q during the outage", noticedBy, s.State)
			}
			small = append(small, w.put("small"))
			time.Sleep(time.Minute)
			w.wantCopies("small", small...)
			if s := w.status(); s.State != StateSending {
				t.Errorf("the state is %q after the outage", s.State)
			}
			w.await(StateCurrent)
			stop()
			w.wantCopies("large", large)
			if transfers != 1 {
				t.Errorf("the large object was sent %d times", transfers)
			}
		})
	}
}

func TestAFailedReadDoesNotWaitForALargeObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, slowKey)
		w.configure()
		w.work()
		w.await(StateCurrent)
		w.put("large")
		time.Sleep(2 * time.Second)
		w.rows.fails.Store(new(func(req meta.ScanRequest) bool { return req.Start[0] == row.KindChange }))
		small := w.put("small")
		time.Sleep(3 * time.Second)
		w.wantCopies("small")
		w.rows.fails.Store(nil)
		time.Sleep(3 * time.Second)
		w.wantCopies("small", small)
		w.await(StateCurrent)
	})
}

func TestAFailedSaveDoesNotWaitForALargeObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, func(action, key string) (time.Duration, int) {
			if action == ActionPut && key == "large" {
				return time.Hour, http.StatusOK
			}
			return time.Second, http.StatusOK
		})
		w.configure()
		w.work()
		w.await(StateCurrent)
		w.put("large")
		time.Sleep(5 * time.Second)
		w.put("first")
		w.rows.readOnly.Store(true)
		time.Sleep(4 * time.Second)
		w.rows.readOnly.Store(false)
		second := w.put("second")
		time.Sleep(3 * stopGrace)
		w.wantCopies("second", second)
	})
}

func TestNewChangesDoNotHideAWalkThatKeepsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, slowKey)
		w.configure()
		w.put("large")
		sub, err := w.feed().Subscription(t.Context(), Reader.Name, 0)
		w.must(err)
		w.rows.fails.Store(new(func(req meta.ScanRequest) bool { return req.Start[0] == row.KindObject && req.Limit > keysAtOnce }))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		var writer sync.WaitGroup
		writer.Go(func() {
			for ashlar.Sleep(ctx, 20*time.Second) == nil {
				w.put("large")
			}
		})
		err = New(w.source, w.targets, slog.New(slog.DiscardHandler)).Work(ctx, sub)
		if !errors.Is(err, io.ErrUnexpectedEOF) || ctx.Err() != nil {
			t.Errorf("the worker has ended with %v, want the walk's error in time", err)
		}
		cancel()
		writer.Wait()
	})
}

func TestALanePassesAGapInTheFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, slowKey)
		w.configure()
		deleted := w.put("deleted")
		stop := w.work()
		w.await(StateCurrent)
		stop()
		w.wantCopies("deleted", deleted)
		w.delete("deleted", deleted)
		unrecorded := w.put("unrecorded")
		w.dropNewestChange()
		later := w.put("later")
		w.work()
		time.Sleep(5 * time.Minute)
		w.wantCopies("deleted")
		w.wantCopies("unrecorded", unrecorded)
		w.wantCopies("later", later)
	})
}

func (w *laneWorld) dropNewestChange() {
	for shard := range ashlar.ShardID(2) {
		page, err := w.rows.Scan(w.t.Context(), shard, meta.ScanRequest{Start: []byte{row.KindChange}, End: []byte{row.KindChange + 1}})
		w.must(err)
		if n := len(page.Rows); n > 1 { // the first row is the feed's counter
			w.must(w.rows.Commit(w.t.Context(), shard, &meta.Txn{ID: ashlar.RequestID{1}, Deletes: [][]byte{page.Rows[n-1].Key}}))
			return
		}
	}
	w.t.Fatal("the feed has no change")
}

func TestWindowIsBounded(t *testing.T) {
	for hanging, want := range map[int]int{1: windowJobsMax, keysAtOnce: keysAtOnce + waitingKeysMax} {
		synctest.Test(t, func(t *testing.T) {
			w := newWindow(keysAtOnce, func(j *job) error {
				if int(j.seq) < hanging {
					time.Sleep(time.Hour)
				}
				return nil
			})
			defer w.stop(errOffline)
			added := 0
			for ; !w.full() && added <= want; added++ {
				w.add(&batch{jobs: []job{{Key: fmt.Sprint(added), seq: uint64(added)}}})
				synctest.Wait()
			}
			if _, passed, _ := w.collect(); added != want || len(passed) > 0 {
				t.Errorf("%d batches were added and %d have left, want %d and 0", added, len(passed), want)
			}
			time.Sleep(2 * time.Hour)
			if _, passed, _ := w.collect(); len(passed) != added || w.full() || len(w.versions) > 0 {
				t.Errorf("%d of %d batches have left, and %d versions stay", len(passed), added, len(w.versions))
			}
		})
	}
}

// Odd seeds also fail requests and probes. A retry may change the order of a key's versions.
func TestNoChangeIsPassedOver(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runLaneModel(t, seed) }) })
	}
}

func runLaneModel(t *testing.T, seed uint64) {
	events, line, failing := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1)), seed%2 == 1
	w := newLaneWorld(t, func(action, _ string) (time.Duration, int) {
		takes := time.Duration(line.IntN(200)) * time.Millisecond
		if action != "" && line.IntN(10) == 0 {
			takes *= 50
		}
		if failing && line.IntN(6) == 0 {
			return takes, []int{http.StatusForbidden, http.StatusServiceUnavailable}[line.IntN(2)]
		}
		return takes, http.StatusOK
	})
	w.configure()
	stop, want, splitAt := w.work(), map[string][]string{}, events.IntN(200)
	w.await(StateCurrent)
	for step := range 200 {
		switch key, event := fmt.Sprint(events.IntN(12)), events.IntN(50); {
		case step == splitAt:
			w.must(w.source.SplitPartition(t.Context(), "bucket", 0))
			w.must(w.source.Relocate(t.Context(), w.feed().Bucket().ID))
		case event == 0:
			stop()
			stop = w.work()
		case event == 1: // another gateway has saved
			if sub, err := w.feed().Subscription(t.Context(), Reader.Name, 0); err == nil {
				_ = sub.Save(t.Context(), sub.Done, sub.State, nil, nil) // the lane may be quicker
			}
		case event < 15 && len(want[key]) > 0:
			last := len(want[key]) - 1
			w.delete(key, want[key][last])
			want[key] = want[key][:last]
		default:
			want[key] = append(want[key], w.put(key))
		}
		time.Sleep(time.Duration(1+events.IntN(600)) * time.Millisecond)
	}
	w.await(StateCurrent)
	for key, versions := range want {
		got := w.copiesOf(key)
		if failing {
			slices.Sort(got)
			slices.Sort(versions)
		}
		if !slices.Equal(got, versions) {
			t.Errorf("the destination has %q of %s, want %q", got, key, versions)
		}
	}
}

// A promoted standby cannot tell which of them a lifecycle rule has made.
func TestDeletionsOfTheOtherSiteAreNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newLaneWorld(t, slowKey)
		w.configure()
		w.work()
		version := w.put("key")
		w.await(StateCurrent)
		arriving := store.CallOptions{Origin: &store.Origin{Operation: store.OperationSite}}
		_, err := w.source.With(arriving).DeleteObject(t.Context(), "bucket", "key", version, "", store.Conditions{})
		w.must(err)
		w.await(StateCurrent)
		w.wantCopies("key", version)
	})
}
