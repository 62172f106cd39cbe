package changefeed_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/events/changefeed"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// oneSlot returns the feed of a new bucket "one" with one slot, and its start.
func oneSlot(t *testing.T, reader store.Reader) (*Rig, *store.Feed, store.Cursor) {
	r := NewRig(t)
	Want(t, r.CreateBucketWith(r.Ctx, "me", "one", "", store.BucketOptions{Slots: 1}), nil)
	f := r.Feed(t, "one", reader)
	return r, f, r.Position(t, f)[0]
}

func TestFeedAgainstListings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := BareRig(t.Context())
		Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
		stores := []*store.Store{r.Store, r.Again()} // the second one is not told of the feed
		m := &VersionModel{Keys: map[string][]ModelVersion{}}
		steps := func() {
			for range rapid.IntRange(0, 20).Draw(t, "steps") {
				m.Step(t, r, stores[rapid.IntRange(0, 1).Draw(t, "gateway")])
			}
		}
		steps()
		f := r.Feed(t, "b", FeedReader)
		steps()
		p, then := r.Position(t, f), r.LiveVersions(t, "b")
		steps()
		r.CheckFeed(t, "b", f, p, then)
	})
}

func TestFeedHasEveryKindOfWrite(t *testing.T) {
	r := Daily(t)
	f := r.Feed(t, "b", FeedReader)
	start := r.Position(t, f)
	r.Put(t, "b", "a", "1")
	onto := CopyReq("a", "a")
	onto.Replace = true
	_, err := r.CopyObject(r.Ctx, onto)
	Want(t, err, nil)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	id := r.Upload(t, "a", store.Upload{})
	r.Part(t, "a", id, 1, "part", nil)
	_, err = r.Complete(id, "a", 1)
	Want(t, err, nil)
	_, err = r.CopyObject(r.Ctx, CopyReq("a", "held"))
	Want(t, err, nil)
	Want(t, r.SetLegalHold(r.Ctx, "b", "held", "", true), nil)
	_, err = r.SetACL(r.Ctx, "b", "a", store.NullVersion, []byte("READ all\n"))
	Want(t, err, nil)
	p, then := r.Position(t, f), r.LiveVersions(t, "b")
	r.Rule(t, lifecycle.Rule{ID: "r", Enabled: true, Days: 1, NoncurrentDays: 1})
	r.Pass(t, 0)
	if now := r.Position(t, f); !slices.Equal(now, p) {
		t.Errorf("planning an expiry moved the feed from %v to %v", p, now)
	}
	r.Pass(t, 3)
	r.Pass(t, 3)
	if r.Stats().Expired < 4 {
		t.Fatalf("%d expired", r.Stats().Expired)
	}
	r.CheckFeed(t, "b", f, p, then)
	r.CheckFeed(t, "b", f, start, VersionSet{})
}

func TestSnapshotWhileRowsChange(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	r, f, _ := oneSlot(t, FeedReader)
	const n = 4 * changefeed.SnapshotRows
	var keys []string
	for i := range n {
		keys = append(keys, r.Put(t, "one", Numbered(i), "").Key)
	}
	at := r.Position(t, f)[0]
	s := f.Snapshot(0, at, "", "")
	got, err := s.Next(r.Ctx)
	Want(t, err, nil)
	for i, key := range keys {
		if i%100 == 0 {
			r.Put(t, "one", key, "new")
			r.Put(t, "one", key+"+", "new")
		} else if i%101 != 0 {
			Want(t, Unput(r.Ctx, r.Store, "one", key, store.Conditions{}), nil)
		}
	}
	got = append(got, r.Drain(t, s)...)
	if !slices.Equal(KeysOf(got), keys) || slices.ContainsFunc(got, func(o store.Object) bool { return o.Bytes > 0 }) || r.Internals().Feeds.UndoBytes.Load() != 0 {
		t.Errorf("%d keys of %d, or newer ones; %d bytes remembered", len(got), n, r.Internals().Feeds.UndoBytes.Load())
	}
	if got := KeysOf(r.Drain(t, f.Snapshot(0, at, "010", "0106"))); !slices.Equal(got, keys[107:110]) {
		t.Errorf("a range: %v", got)
	}
	r.Internals().Feeds.UndoBytes.Add(changefeed.UndoBytesAll)
	_, err = f.Snapshot(0, at, "", "").Next(r.Ctx)
	Want(t, err, store.ErrCursorGone)
}

func TestCursorIsGone(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *Rig, *store.Feed, store.Cursor){
		"too old": func(t *testing.T, r *Rig, _ *store.Feed, _ store.Cursor) { r.Clock.Advance(2 * time.Hour); r.Trim(t) },
		"too many": func(t *testing.T, r *Rig, _ *store.Feed, _ store.Cursor) {
			r.Feed(t, "one", store.Reader{Name: FeedReader.Name, Keep: time.Hour, KeepChanges: 1})
			r.Trim(t)
		},
		"stopped and started": func(t *testing.T, r *Rig, _ *store.Feed, _ store.Cursor) {
			r.StopFeed(t, "one", FeedReader)
			r.Feed(t, "one", FeedReader)
		},
		"restored": func(_ *testing.T, r *Rig, _ *store.Feed, _ store.Cursor) {
			m := ClusterMap()
			m.Restore.Run = ashlar.NewID()
			r.Internals().DB.Maps = func() *topology.Map { return m }
		},
		"recovered": func(_ *testing.T, r *Rig, _ *store.Feed, _ store.Cursor) { r.Recovered() },
		"applied by an older replica": func(t *testing.T, r *Rig, f *store.Feed, at store.Cursor) {
			sl := r.StoredBucket(t, "one").Partition(0)
			Want(t, r.Internals().DB.Commit(r.Ctx, sl.Shard, &meta.Txn{Deletes: [][]byte{meta.SequenceKey(sl.Series(row.KindChange, at.Epoch), 1)}}), nil)
		},
		"rules written by an older gateway": func(t *testing.T, r *Rig, f *store.Feed, _ store.Cursor) {
			b := r.StoredBucket(t, "one")
			Want(t, r.Internals().Catalog.ChangeRules(r.Ctx, b, b.Partition(0), func(m *row.LifecycleMark, _ *meta.Txn) error { m.Feed = nil; return nil }), nil)
			r.Trim(t)
			_, err := r.Internals().Feeds.OpenSubscription(r.Ctx, b.Partition(0), FeedReader.Name)
			Want(t, err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, f, at := oneSlot(t, FeedReader)
			r.Put(t, "one", "a", "1")
			r.Put(t, "one", "b", "2")
			r.Trim(t)
			r.CheckFeed(t, "one", f, store.Position{at}, VersionSet{})
			lose(t, r, f, at)
			_, err := f.Read(r.Ctx, 0, at, 0)
			Want(t, err, store.ErrCursorGone)
			_, err = f.Snapshot(0, at, "", "").Next(r.Ctx)
			Want(t, err, store.ErrCursorGone)
			p, then := r.Position(t, f), r.LiveVersions(t, "one")
			r.Put(t, "one", "a", "3")
			r.CheckFeed(t, "one", f, p, then)
		})
	}
}

func TestSeek(t *testing.T) {
	r, f, _ := oneSlot(t, FeedReader)
	began := r.Internals().DB.Now()
	for range 7 {
		r.Put(t, "one", "a", "")
		r.Clock.Advance(10 * time.Minute)
	}
	check := func(since time.Duration, seq uint64, complete bool) {
		t.Helper()
		if at, ok, err := f.Seek(r.Ctx, 0, began.Add(since)); at.Seq != seq || ok != complete || err != nil {
			t.Errorf("since %v: %d, %t, %v", since, at.Seq, ok, err)
		}
	}
	check(-time.Minute, 0, false)
	check(0, 0, true)
	check(2*time.Hour, 7, true)
	r.Trim(t)
	check(0, 2, false)
	check(25*time.Minute, 3, true)
}

func TestSubscription(t *testing.T) {
	r, f, at := oneSlot(t, FeedReader)
	open := func() *store.Subscription {
		sub, err := f.Subscription(r.Ctx, FeedReader.Name, 0)
		Want(t, err, nil)
		return sub
	}
	first, second := open(), open()
	for range 3 {
		r.Put(t, "one", "a", "")
	}
	for at.Seq < 2 {
		at.Seq++
		Want(t, first.Save(r.Ctx, at, []byte("state"), []meta.Put{{Key: []byte("k"), Value: []byte("v")}}, nil), nil)
	}
	Want(t, second.Save(r.Ctx, at, nil, nil, [][]byte{[]byte("k")}), store.ErrSubscriptionChanged)
	r.Feed(t, "one", FeedReader)
	r.Clock.Advance(2 * changefeed.TrimGrace)
	r.Trim(t)
	sub := open()
	page, err := sub.Scan(r.Ctx, nil, nil, 0)
	if err != nil || len(page.Rows) != 1 || string(page.Rows[0].Key) != "k" || sub.Done != at || string(sub.State) != "state" {
		t.Errorf("%+v with %+v, %v", sub, page, err)
	}
	if n := r.Census(t)[row.KindChange]; n != 2 {
		t.Errorf("%d rows, want the counter and the change that was not read", n)
	}

	r.StopFeed(t, "one", FeedReader)
	Want(t, sub.Save(r.Ctx, at, nil, nil, nil), store.ErrSubscriptionChanged)
	r.Put(t, "one", "a", "")
	r.Feed(t, "b", FeedReader)
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
	r.Trim(t)
	if n := r.Census(t); n[row.KindChange]+n[row.KindDerived]+n[row.KindSubscription] > 0 {
		t.Errorf("rows are left: %q", slices.Collect(maps.Keys(n)))
	}
}

// The first release reads format 1 only, and every write of it reads the rules.
func TestFeedKeepsOlderGatewaysOut(t *testing.T) {
	r, _, _ := oneSlot(t, FeedReader)
	sl := r.StoredBucket(t, "one").Partition(0)
	format := func() byte {
		mark, err := r.Internals().DB.Get(r.Ctx, sl.Shard, sl.Mark(row.MarkRules))
		Want(t, err, nil)
		return mark.Value[1]
	}
	with := format()
	r.StopFeed(t, "one", FeedReader)
	if without := format(); with != 2 || without != 1 {
		t.Errorf("format %d with a feed, %d without", with, without)
	}
}

// A restore cuts the rows into transactions wherever they are full.
func TestRulesThatWereRestoredApart(t *testing.T) {
	r, f, at := oneSlot(t, FeedReader)
	sl := r.StoredBucket(t, "one").Partition(0)
	mark, err := r.Internals().DB.Get(r.Ctx, sl.Shard, sl.Mark(row.MarkRules))
	Want(t, err, nil)
	Want(t, r.Internals().DB.Commit(r.Ctx, sl.Shard, &meta.Txn{Puts: []meta.Put{{Key: mark.Key, Value: mark.Value}}}), nil)
	r.Store = r.Again()
	r.Put(t, "one", "a", "")
	r.CheckFeed(t, "one", f, store.Position{at}, VersionSet{})
}

func TestWorkersMoveToAnotherGateway(t *testing.T) {
	integrationtest.Slow(t, "waits for a lease in real time")
	t.Parallel()
	r, _, _ := oneSlot(t, FeedReader)
	started := make(chan string, 4)
	run := func(name string) (stop func()) {
		ctx, cancel := context.WithCancel(r.Ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			r.Again().RunFeeds(ctx, map[string]store.Worker{FeedReader.Name: func(ctx context.Context, sub *store.Subscription) error {
				before := string(sub.State)
				err := sub.Save(ctx, store.Cursor{}, []byte(name), nil, nil)
				started <- before + name
				<-ctx.Done()
				return err
			}})
		}()
		return func() { cancel(); <-done }
	}
	expect := func(name string) {
		select {
		case got := <-started:
			if got != name {
				t.Errorf("%s started, want %s", got, name)
			}
		case <-r.Ctx.Done():
			t.Errorf("%s did not start", name)
		}
	}
	stop := run("a")
	expect("a")
	defer run("b")()
	time.Sleep(100 * time.Millisecond)
	if len(started) > 0 {
		t.Error("two gateways work on one slot")
	}
	stop()
	expect("ab")
}

func TestPositionText(t *testing.T) {
	testPositionText(t, store.Position{{Epoch: 1 << 63}, {Epoch: 1 << 63, Seq: 300}, {Epoch: 5, Seq: 1 << 40}})
	testPositionText(t, store.Position{{Epoch: 5, Merges: 300}, {Epoch: 5, Seq: 7, Merges: 300}})
}

func testPositionText(t *testing.T, p store.Position) {
	text := p.String()
	if got, err := store.ParsePosition(text); err != nil || !slices.Equal(got, p) {
		t.Errorf("%s is %v, %v", text, got, err)
	}
	for n := range len(text) {
		if got, err := store.ParsePosition(text[:n]); err == nil {
			t.Errorf("%q is taken as %v", text[:n], got)
		}
	}
}

func TestFeedHasOneEditOfARowReadTwice(t *testing.T) {
	r, f, _ := oneSlot(t, FeedReader)
	Want(t, r.SetVersioning(r.Ctx, "one", store.VersioningEnabled), nil)
	bring := func(key string, n byte, null bool) store.VersionID {
		replica := &store.Replica{ID: store.VersionID{0: 1, 15: n}, Modified: time.Unix(1, 0), Imported: true, Null: null}
		Want(t, r.PutMarkerReplica(r.Ctx, "one", key, "me", replica), nil)
		return replica.ID
	}
	older := bring("removed", 1, false)
	bring("removed", 2, false)
	bring("replaced", 1, true)
	bring("replaced", 2, false)
	p, then := r.Position(t, f), r.LiveVersions(t, "one")
	Want(t, r.RemoveImported(r.Ctx, "one", "removed", older), nil)
	r.CheckFeed(t, "one", f, p, then)
	bring("replaced", 3, true)
	r.CheckFeed(t, "one", f, p, then)
}
