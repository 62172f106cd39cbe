package store

import (
	"context"
	"io"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

var testReader = Reader{Name: "test", Keep: time.Hour, KeepChanges: 1 << 20}

func (r *rig) feed(t tester, bucket string, reader Reader) *Feed {
	want(t, r.Subscribe(r.ctx, bucket, reader, func(Access) ([]byte, error) { return []byte("on"), nil }), nil)
	f, err := r.OpenFeed(r.ctx, bucket)
	want(t, err, nil)
	return f
}

func (r *rig) stopFeed(t tester, bucket string, reader Reader) {
	want(t, r.Subscribe(r.ctx, bucket, reader, func(Access) ([]byte, error) { return nil, nil }), nil)
}

// oneSlot returns the feed of a new bucket "one" with one slot, and its start.
func oneSlot(t *testing.T, reader Reader) (*rig, *Feed, Cursor) {
	r := newRig(t)
	want(t, r.CreateBucketWith(r.ctx, "me", "one", "", BucketOptions{Slots: 1}), nil)
	f := r.feed(t, "one", reader)
	return r, f, r.position(t, f)[0]
}

func (r *rig) position(t tester, f *Feed) Position {
	p, err := f.Position(r.ctx)
	want(t, err, nil)
	return p
}

func (r *rig) trim(t tester) {
	_, err := r.feeds.TrimWorker().Round(r.ctx)
	want(t, err, nil)
}

type versionSet map[[2]string]Object

func (v versionSet) add(t tester, list []Object) versionSet {
	for _, o := range list {
		if _, twice := v[[2]string{o.Key, o.Version}]; twice {
			t.Fatalf("%s %s is listed twice", o.Key, o.Version)
		}
		v[[2]string{o.Key, o.Version}] = o
	}
	return v
}

func (r *rig) liveVersions(t tester, bucket string) versionSet {
	page, err := r.ListVersions(r.ctx, VersionsRequest{Bucket: bucket, Max: ListMax})
	want(t, err, nil)
	return versionSet{}.add(t, page.Objects)
}

func (r *rig) drain(t tester, s *Snapshot) (all []Object) {
	for {
		list, err := s.Next(r.ctx)
		if err == io.EOF {
			return all
		}
		want(t, err, nil)
		all = append(all, list...)
	}
}

// checkFeed: the snapshot of a position is what was there then, and the changes since lead to
// what is there.
func (r *rig) checkFeed(t tester, f *Feed, p Position, then versionSet) {
	t.Helper()
	got := versionSet{}
	for slot, at := range p {
		got.add(t, r.drain(t, f.Snapshot(slot, at, "", "")))
	}
	if !reflect.DeepEqual(got, then) {
		t.Fatalf("the snapshot is\n%+v\nwant\n%+v", got, then)
	}
	for slot, at := range p {
		changes, err := f.Read(r.ctx, slot, at, 0)
		want(t, err, nil)
		for _, c := range changes {
			for _, e := range c.Edits {
				if e.Before != nil {
					name := [2]string{c.Key, e.Before.Version}
					if !reflect.DeepEqual(got[name], *e.Before) {
						t.Fatalf("change %d found %+v, there was %+v", c.Cursor.Seq, e.Before, got[name])
					}
					delete(got, name)
				}
				if e.After != nil {
					got.add(t, []Object{*e.After})
				}
			}
		}
	}
	if live := r.liveVersions(t, f.b.Name); !reflect.DeepEqual(got, live) {
		t.Fatalf("the replay gives\n%+v\nwant\n%+v", got, live)
	}
}

func TestFeedAgainstListings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := bareRig(t.Context())
		want(t, r.CreateBucket(r.ctx, "me", "b", ""), nil)
		stores := []*Store{r.Store, r.again()} // the second one is not told of the feed
		m := &versionModel{keys: map[string][]modelVersion{}}
		steps := func() {
			for range rapid.IntRange(0, 20).Draw(t, "steps") {
				m.step(t, r, stores[rapid.IntRange(0, 1).Draw(t, "gateway")])
			}
		}
		steps()
		f := r.feed(t, "b", testReader)
		steps()
		p, then := r.position(t, f), r.liveVersions(t, "b")
		steps()
		r.checkFeed(t, f, p, then)
	})
}

func TestFeedHasEveryKindOfWrite(t *testing.T) {
	r := daily(t)
	f := r.feed(t, "b", testReader)
	start := r.position(t, f)
	r.put(t, "b", "a", "1")
	onto := copyReq("a", "a")
	onto.Replace = true
	_, err := r.CopyObject(r.ctx, onto)
	want(t, err, nil)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	want(t, r.SetObjectLock(r.ctx, "b", nil), nil)
	id := r.upload(t, "a", Upload{})
	r.part(t, "a", id, 1, "part", nil)
	_, err = r.complete(id, "a", 1)
	want(t, err, nil)
	_, err = r.CopyObject(r.ctx, copyReq("a", "held"))
	want(t, err, nil)
	want(t, r.SetLegalHold(r.ctx, "b", "held", "", true), nil)
	_, err = r.SetACL(r.ctx, "b", "a", NullVersion, []byte("READ all\n"))
	want(t, err, nil)
	p, then := r.position(t, f), r.liveVersions(t, "b")
	r.rule(t, lifecycle.Rule{ID: "r", Enabled: true, Days: 1, NoncurrentDays: 1})
	r.pass(t, 0)
	if now := r.position(t, f); !slices.Equal(now, p) {
		t.Errorf("planning an expiry moved the feed from %v to %v", p, now)
	}
	r.pass(t, 3)
	r.pass(t, 3)
	if r.Stats().Expired < 4 {
		t.Fatalf("%d expired", r.Stats().Expired)
	}
	r.checkFeed(t, f, p, then)
	r.checkFeed(t, f, start, versionSet{})
}

func TestSnapshotWhileRowsChange(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	r, f, _ := oneSlot(t, testReader)
	const n = 4 * changefeed.SnapshotRows
	var keys []string
	for i := range n {
		keys = append(keys, r.put(t, "one", numbered(i), "").Key)
	}
	at := r.position(t, f)[0]
	s := f.Snapshot(0, at, "", "")
	got, err := s.Next(r.ctx)
	want(t, err, nil)
	for i, key := range keys {
		if i%100 == 0 {
			r.put(t, "one", key, "new")
			r.put(t, "one", key+"+", "new")
		} else if i%101 != 0 {
			want(t, r.unput(r.ctx, "one", key, Conditions{}), nil)
		}
	}
	got = append(got, r.drain(t, s)...)
	if !slices.Equal(keysOf(got), keys) || slices.ContainsFunc(got, func(o Object) bool { return o.Bytes > 0 }) || r.feeds.UndoBytes.Load() != 0 {
		t.Errorf("%d keys of %d, or newer ones; %d bytes remembered", len(got), n, r.feeds.UndoBytes.Load())
	}
	if got := keysOf(r.drain(t, f.Snapshot(0, at, "010", "0106"))); !slices.Equal(got, keys[107:110]) {
		t.Errorf("a range: %v", got)
	}
	r.feeds.UndoBytes.Add(changefeed.UndoBytesAll)
	_, err = f.Snapshot(0, at, "", "").Next(r.ctx)
	want(t, err, ErrCursorGone)
}

func TestCursorIsGone(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *rig, *Feed, Cursor){
		"too old": func(t *testing.T, r *rig, _ *Feed, _ Cursor) { r.clock.advance(2 * time.Hour); r.trim(t) },
		"too many": func(t *testing.T, r *rig, _ *Feed, _ Cursor) {
			r.feed(t, "one", Reader{Name: testReader.Name, Keep: time.Hour, KeepChanges: 1})
			r.trim(t)
		},
		"stopped and started": func(t *testing.T, r *rig, _ *Feed, _ Cursor) {
			r.stopFeed(t, "one", testReader)
			r.feed(t, "one", testReader)
		},
		"restored": func(_ *testing.T, r *rig, _ *Feed, _ Cursor) {
			m := testMap()
			m.Restore.Run = ashlar.NewID()
			r.db.Maps = func() *topology.Map { return m }
		},
		"recovered": func(_ *testing.T, r *rig, _ *Feed, _ Cursor) { r.recovered() },
		"applied by an older replica": func(t *testing.T, r *rig, f *Feed, at Cursor) {
			sl := f.b.Partition(0)
			want(t, r.db.Commit(r.ctx, sl.Shard, &meta.Txn{Deletes: [][]byte{meta.SequenceKey(sl.Series(row.KindChange, at.Epoch), 1)}}), nil)
		},
		"rules written by an older gateway": func(t *testing.T, r *rig, f *Feed, _ Cursor) {
			want(t, r.catalog.ChangeRules(r.ctx, f.b, f.b.Partition(0), func(m *row.LifecycleMark, _ *meta.Txn) error { m.Feed = nil; return nil }), nil)
			r.trim(t)
			_, err := r.feeds.OpenSubscription(r.ctx, f.b.Partition(0), testReader.Name)
			want(t, err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, f, at := oneSlot(t, testReader)
			r.put(t, "one", "a", "1")
			r.put(t, "one", "b", "2")
			r.trim(t)
			r.checkFeed(t, f, Position{at}, versionSet{})
			lose(t, r, f, at)
			_, err := f.Read(r.ctx, 0, at, 0)
			want(t, err, ErrCursorGone)
			_, err = f.Snapshot(0, at, "", "").Next(r.ctx)
			want(t, err, ErrCursorGone)
			p, then := r.position(t, f), r.liveVersions(t, "one")
			r.put(t, "one", "a", "3")
			r.checkFeed(t, f, p, then)
		})
	}
}

func TestSeek(t *testing.T) {
	r, f, _ := oneSlot(t, testReader)
	began := r.db.Now()
	for range 7 {
		r.put(t, "one", "a", "")
		r.clock.advance(10 * time.Minute)
	}
	check := func(since time.Duration, seq uint64, complete bool) {
		t.Helper()
		if at, ok, err := f.Seek(r.ctx, 0, began.Add(since)); at.Seq != seq || ok != complete || err != nil {
			t.Errorf("since %v: %d, %t, %v", since, at.Seq, ok, err)
		}
	}
	check(-time.Minute, 0, false)
	check(0, 0, true)
	check(2*time.Hour, 7, true)
	r.trim(t)
	check(0, 2, false)
	check(25*time.Minute, 3, true)
}

func TestSubscription(t *testing.T) {
	r, f, at := oneSlot(t, testReader)
	open := func() *Subscription {
		sub, err := f.Subscription(r.ctx, testReader.Name, 0)
		want(t, err, nil)
		return sub
	}
	first, second := open(), open()
	for range 3 {
		r.put(t, "one", "a", "")
	}
	for at.Seq < 2 {
		at.Seq++
		want(t, first.Save(r.ctx, at, []byte("state"), []meta.Put{{Key: []byte("k"), Value: []byte("v")}}, nil), nil)
	}
	want(t, second.Save(r.ctx, at, nil, nil, [][]byte{[]byte("k")}), ErrSubscriptionChanged)
	r.feed(t, "one", testReader)
	r.clock.advance(2 * changefeed.TrimGrace)
	r.trim(t)
	sub := open()
	page, err := sub.Scan(r.ctx, nil, nil, 0)
	if err != nil || len(page.Rows) != 1 || string(page.Rows[0].Key) != "k" || sub.Done != at || string(sub.State) != "state" {
		t.Errorf("%+v with %+v, %v", sub, page, err)
	}
	if n := r.census(t)[row.KindChange]; n != 2 {
		t.Errorf("%d rows, want the counter and the change that was not read", n)
	}

	r.stopFeed(t, "one", testReader)
	want(t, sub.Save(r.ctx, at, nil, nil, nil), ErrSubscriptionChanged)
	r.put(t, "one", "a", "")
	r.feed(t, "b", testReader)
	want(t, r.DeleteBucket(r.ctx, "b"), nil)
	r.trim(t)
	if n := r.census(t); n[row.KindChange]+n[row.KindDerived]+n[row.KindSubscription] > 0 {
		t.Errorf("rows are left: %q", slices.Collect(maps.Keys(n)))
	}
}

// The first release reads format 1 only, and every write of it reads the rules.
func TestFeedKeepsOlderGatewaysOut(t *testing.T) {
	r, f, _ := oneSlot(t, testReader)
	sl := f.b.Partition(0)
	format := func() byte {
		mark, err := r.db.Get(r.ctx, sl.Shard, sl.Mark(row.MarkRules))
		want(t, err, nil)
		return mark.Value[1]
	}
	with := format()
	r.stopFeed(t, "one", testReader)
	if without := format(); with != 2 || without != 1 {
		t.Errorf("format %d with a feed, %d without", with, without)
	}
}

// A restore cuts the rows into transactions wherever they are full.
func TestRulesThatWereRestoredApart(t *testing.T) {
	r, f, at := oneSlot(t, testReader)
	sl := f.b.Partition(0)
	mark, err := r.db.Get(r.ctx, sl.Shard, sl.Mark(row.MarkRules))
	want(t, err, nil)
	want(t, r.db.Commit(r.ctx, sl.Shard, &meta.Txn{Puts: []meta.Put{{Key: mark.Key, Value: mark.Value}}}), nil)
	r.Store = r.again()
	r.put(t, "one", "a", "")
	r.checkFeed(t, f, Position{at}, versionSet{})
}

func TestWorkersMoveToAnotherGateway(t *testing.T) {
	integrationtest.Slow(t, "waits for a lease in real time")
	t.Parallel()
	r, _, _ := oneSlot(t, testReader)
	started := make(chan string, 4)
	run := func(name string) (stop func()) {
		ctx, cancel := context.WithCancel(r.ctx)
		done := make(chan struct{})
		go func() {
			defer close(done)
			r.again().RunFeeds(ctx, map[string]Worker{testReader.Name: func(ctx context.Context, sub *Subscription) error {
				before := string(sub.State)
				err := sub.Save(ctx, Cursor{}, []byte(name), nil, nil)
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
		case <-r.ctx.Done():
			t.Errorf("%s did not start", name)
		}
	}
	stop := run("a")
	expect("a")
	defer run("b")()
	if time.Sleep(100 * time.Millisecond); len(started) > 0 {
		t.Error("two gateways work on one slot")
	}
	stop()
	expect("ab")
}

func TestPositionText(t *testing.T) {
	testPositionText(t, Position{{Epoch: 1 << 63}, {Epoch: 1 << 63, Seq: 300}, {Epoch: 5, Seq: 1 << 40}})
	testPositionText(t, Position{{Epoch: 5, Merges: 300}, {Epoch: 5, Seq: 7, Merges: 300}})
}

func testPositionText(t *testing.T, p Position) {
	text := p.String()
	if got, err := ParsePosition(text); err != nil || !slices.Equal(got, p) {
		t.Errorf("%s is %v, %v", text, got, err)
	}
	for n := range len(text) {
		if got, err := ParsePosition(text[:n]); err == nil {
			t.Errorf("%q is taken as %v", text[:n], got)
		}
	}
}

func TestFeedHasOneEditOfARowReadTwice(t *testing.T) {
	r, f, _ := oneSlot(t, testReader)
	want(t, r.SetVersioning(r.ctx, "one", VersioningEnabled), nil)
	bring := func(key string, n byte, null bool) VersionID {
		replica := &Replica{ID: VersionID{0: 1, 15: n}, Modified: time.Unix(1, 0), Imported: true, Null: null}
		want(t, r.PutMarkerReplica(r.ctx, "one", key, "me", replica), nil)
		return replica.ID
	}
	older := bring("removed", 1, false)
	bring("removed", 2, false)
	bring("replaced", 1, true)
	bring("replaced", 2, false)
	p, then := r.position(t, f), r.liveVersions(t, "one")
	want(t, r.RemoveImported(r.ctx, "one", "removed", older), nil)
	r.checkFeed(t, f, p, then)
	bring("replaced", 3, true)
	r.checkFeed(t, f, p, then)
}
