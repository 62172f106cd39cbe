package notifyqueue_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/metadata/keytxn"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var errDeaf = errors.New("the target is away")

func TestEventsOfEverything(t *testing.T) {
	r := NewRig(t)
	var e Ear
	r.Put(t, "b", "before", "x") // nobody is told
	r.Tells(t, "b")
	r.Store = r.With(store.CallOptions{Origin: &store.Origin{Principal: "AKID", Source: "10.0.0.1", Request: "REQ", Host: "gw1"}})
	o := r.Put(t, "b", "k", "content")
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Owner: "me", Posted: true}, Body([]byte("form")))
	Want(t, err, nil)
	copied := &store.CopyRequest{Put: store.PutRequest{Bucket: "b", Key: "copy", Owner: "me"}}
	copied.Source.Bucket, copied.Source.Key = "b", "k"
	_, err = r.CopyObject(r.Ctx, copied)
	Want(t, err, nil)
	copied.Source.Key, copied.Replace = "copy", true // in place
	_, err = r.CopyObject(r.Ctx, copied)
	Want(t, err, nil)
	_, err = r.SetTags(r.Ctx, "b", "k", "", map[string]string{"a": "b"})
	Want(t, err, nil)
	_, err = r.SetTags(r.Ctx, "b", "k", "", nil)
	Want(t, err, nil)
	_, err = r.SetACL(r.Ctx, "b", "k", "", []byte("READ all\n"))
	Want(t, err, nil)
	id, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "parts", Owner: "me"})
	Want(t, err, nil)
	p, err := r.PutPart(r.Ctx, "b", "parts", id, 1, Body([]byte("part")))
	Want(t, err, nil)
	for range 2 { // the second is answered from memory and is told to nobody
		_, err = r.CompleteUpload(r.Ctx, "b", "parts", id, []store.CompletePart{{Number: 1, ETag: p.ETag}}, nil, store.Conditions{})
		Want(t, err, nil)
	}
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil) // there is nothing any more
	Want(t, Unput(r.Ctx, r.Store, "b", "before", store.Conditions{}), nil)
	r.Audit(t)
	if sent, failed, err := Pour(r.Ctx, r.Store, &e); sent != 10 || failed != 0 || err != nil {
		t.Fatalf("%d sent, %d failed, %v", sent, failed, err)
	}
	r.Audit(t)
	wanted := map[string][]string{
		"k":    {"ObjectCreated:Put", "ObjectCreated:Post", "ObjectTagging:Put", "ObjectTagging:Delete", "ObjectAcl:Put", "ObjectRemoved:Delete"},
		"copy": {"ObjectCreated:Copy", "ObjectCreated:Copy"}, "parts": {"ObjectCreated:CompleteMultipartUpload"}, "before": {"ObjectRemoved:Delete"},
	}
	if got := e.Said(); !maps.EqualFunc(got, wanted, slices.Equal) {
		t.Errorf("%v, want %v", got, wanted)
	}
	first := e.Heard[slices.IndexFunc(e.Heard, func(ev notify.Event) bool { return ev.Name == notify.Put })]
	first.At, first.ID, first.Sequence = time.Time{}, "", 0
	if (first != notify.Event{Name: notify.Put, Rule: "all", Bucket: "b", Owner: "me", Key: "k", ETag: o.ETag, Bytes: 7,
		Principal: "AKID", Source: "10.0.0.1", Request: "REQ", Host: "gw1"}) {
		t.Errorf("%+v", first)
	}
	if st := r.QueueStats("ear"); st.Sent != 10 || st.Failed != 0 {
		t.Errorf("%+v", st)
	}
}

func TestEventsOfVersions(t *testing.T) {
	r := Daily(t)
	var e Ear
	r.Rule(t, lifecycle.Rule{ID: "e", Prefix: "e", Days: 1, NoncurrentDays: 1}, lifecycle.Rule{ID: "m", Prefix: "e", LoneMarkers: true})
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	r.Tells(t, "b")
	v := r.Put(t, "b", "k", "one").Version
	d, err := r.DeleteObject(r.Ctx, "b", "k", "", "me", store.Conditions{})
	Want(t, err, nil)
	for _, version := range []string{v, d.Version} {
		_, err = r.DeleteObject(r.Ctx, "b", "k", version, "me", store.Conditions{})
		Want(t, err, nil)
	}
	r.Put(t, "b", "e", "two")
	for range 4 {
		r.Pass(t, 1.5)
	}
	_, _, err = Pour(r.Ctx, r.Store, &e)
	Want(t, err, nil)
	wanted := map[string][]string{
		"k": {"ObjectCreated:Put", "ObjectRemoved:DeleteMarkerCreated", "ObjectRemoved:Delete", "ObjectRemoved:Delete"},
		"e": {"ObjectCreated:Put", "LifecycleExpiration:DeleteMarkerCreated", "LifecycleExpiration:Delete", "LifecycleExpiration:Delete"},
	}
	if got := e.Said(); !maps.EqualFunc(got, wanted, slices.Equal) {
		t.Errorf("%v, want %v", got, wanted)
	}
	for _, ev := range e.Heard {
		if ev.Version == "" || ev.Name == notify.Expired && ev.Principal != keytxn.ByS3 || ev.Name == notify.MarkerCreated && ev.Version != d.Version {
			t.Errorf("%+v", ev)
		}
	}
}

// TestTargetsAreTested: each target of a configuration is told once that it is set, if
// that is wanted, and waits for nobody.
func TestTargetsAreTested(t *testing.T) {
	r := NewRig(t)
	r.Events().SetMax(2)
	Want(t, r.CreateBucket(r.Ctx, "me", "told", ""), nil)
	view := r.With(store.CallOptions{Origin: &store.Origin{Principal: "AKID", Source: "10.0.0.1", Request: "REQ", Host: "gw1"}})
	rule := func(id, target, event string) notify.Rule {
		return notify.Rule{ID: id, ARN: notify.ARN(target, "webhook"), Events: []string{event}}
	}
	config := &notify.Config{Rules: []notify.Rule{
		rule("1", "ear", notify.Put), rule("2", "other", notify.Copy), rule("3", "ear", notify.Delete),
	}}
	Want(t, view.SetNotification(r.Ctx, "told", config, true), nil)
	Want(t, view.SetNotification(r.Ctx, "told", config, false), nil)
	Want(t, view.SetNotification(r.Ctx, "told", nil, true), nil)
	Want(t, view.SetNotification(r.Ctx, "nowhere", config, true), store.ErrNoSuchBucket)
	r.Audit(t)
	for _, target := range []string{"ear", "other"} {
		var e Ear
		q := NewSender(r.Store, target, e.Deliver)
		if sent, failed, err := q.Once(r.Ctx); sent != 1 || failed != 0 || err != nil {
			t.Fatalf("%s: %d sent, %d failed, %v", target, sent, failed, err)
		}
		got := e.Heard[0]
		got.At, got.ID, got.Sequence = time.Time{}, "", 0
		if (got != notify.Event{Name: notify.Test, Bucket: "told", Owner: "me", Principal: "AKID", Source: "10.0.0.1", Request: "REQ", Host: "gw1"}) {
			t.Errorf("%s: %+v", target, got)
		}
	}
	for range 4 { // also into a full queue
		r.Clock.Advance(notifyqueue.LookEvery)
		Want(t, view.SetNotification(r.Ctx, "told", config, true), nil)
	}
	r.Audit(t)
	list, err := r.Queues(r.Ctx)
	if err != nil || len(list) != 2 || list[0].Pending != 4 || list[0].Lost != 0 || list[1].Pending != 4 || list[1].Lost != 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

// TestEventsByRule: who is told what is decided by the rules.
func TestEventsByRule(t *testing.T) {
	r := NewRig(t)
	var e Ear
	r.Tells(t, "b",
		notify.Rule{ID: "1", ARN: notify.ARN("ear", "webhook"), Events: []string{notify.Put}, Prefix: "in/", Suffix: ".jpg"},
		notify.Rule{ID: "2", ARN: notify.ARN("other", "webhook"), Events: []string{"s3:ObjectCreated:*"}, Prefix: "out/"})
	for _, key := range []string{"in/a.jpg", "in/a.png", "out/a.jpg", "in/b.jpg"} {
		r.Put(t, "b", key, "x")
	}
	Want(t, Unput(r.Ctx, r.Store, "b", "in/a.jpg", store.Conditions{}), nil)
	_, _, err := Pour(r.Ctx, r.Store, &e)
	Want(t, err, nil)
	if got := e.Said(); len(got) != 2 || len(got["in/a.jpg"]) != 1 || len(got["in/b.jpg"]) != 1 {
		t.Errorf("%v", got)
	}
	if n := r.Census(t)[row.KindEvent]; n != 1 {
		t.Errorf("%d events wait for the other target", n)
	}
	Want(t, r.SetNotification(r.Ctx, "b", nil, false), nil)
	r.Put(t, "b", "in/c.jpg", "x")
	if n := r.Census(t)[row.KindEvent]; n != 1 {
		t.Errorf("%d events after the configuration was removed", n)
	}
}

// TestEventsOutliveTheirGateway: between commit and sending, and between sending
// and the deletion of the row, a gateway may die.
func TestEventsOutliveTheirGateway(t *testing.T) {
	r := NewRig(t)
	var e Ear
	r.Tells(t, "b")
	for i := range 20 {
		r.Put(t, "b", Numbered(i), "x")
	}
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if len(txn.Deletes) > 0 && txn.Deletes[0][0] == row.KindEvent {
			return ashlar.E("test", "", ashlar.Denied, nil) // it never gets there
		}
		return next()
	})
	if _, _, err := Pour(r.Ctx, r.Store, &e); err == nil {
		t.Fatal("rows that cannot be deleted are no error")
	}
	r.Meta.OnCommit(nil)
	once := len(e.Heard)
	if once == 0 {
		t.Fatal("nothing was sent")
	}
	next := r.Again()
	if sent, _, err := Pour(r.Ctx, next, &e); sent != 0 || err != nil {
		t.Fatalf("%d sent beside the one with the lease, %v", sent, err)
	}
	r.Clock.Advance(time.Minute) // its lease runs out
	_, _, err := Pour(r.Ctx, next, &e)
	Want(t, err, nil)
	if got := e.Said(); len(got) != 20 || len(e.Heard) != once+20 {
		t.Errorf("%d keys, %d messages of which %d came twice", len(got), len(e.Heard), once)
	}
	if n := r.Census(t)[row.KindEvent]; n != 0 {
		t.Errorf("%d rows stay", n)
	}
	r.Audit(t)
}

// TestEventsWaitForTheirTarget: what a target does not take comes later, in order, and
// one event that is never taken holds up its key alone.
func TestEventsWaitForTheirTarget(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b")
	for i := range 3 {
		for _, key := range []string{"a", "bad", "c"} {
			r.Put(t, "b", key, Numbered(i))
		}
	}
	e := Ear{Deaf: func(*notify.Event) error { return errDeaf }}
	if sent, failed, err := Pour(r.Ctx, r.Store, &e); sent != 0 || failed == 0 || !errors.Is(err, errDeaf) {
		t.Fatalf("%d sent, %d failed, %v", sent, failed, err)
	}
	e.Deaf = func(ev *notify.Event) error {
		if ev.Key == "bad" {
			return errDeaf
		}
		return nil
	}
	sent, failed, err := Pour(r.Ctx, r.Store, &e)
	if sent != 6 || failed == 0 {
		t.Fatalf("%d sent, %d failed, %v", sent, failed, err)
	}
	e.Deaf = nil
	sent, failed, err = Pour(r.Ctx, r.Store, &e)
	if sent != 3 || failed != 0 || err != nil {
		t.Fatalf("%d sent, %d failed, %v", sent, failed, err)
	}
	var at uint64
	for _, ev := range e.Heard {
		if ev.Key == "bad" {
			if ev.Sequence <= at {
				t.Errorf("%d after %d", ev.Sequence, at)
			}
			at = ev.Sequence
		}
	}
	r.Audit(t)
	// No event is too old.
	r.Put(t, "b", "bad", "x")
	e.Deaf = func(*notify.Event) error { return errDeaf }
	r.Clock.Advance(400 * 24 * time.Hour)
	_, _, err = Pour(r.Ctx, r.Store, &e)
	Want(t, err, errDeaf)
	e.Deaf = nil
	if sent, _, err := Pour(r.Ctx, r.Store, &e); sent != 1 || err != nil {
		t.Errorf("%d sent after a year, %v", sent, err)
	}
	r.Audit(t)
}

// TestEventsOfManyOfOneKey: more of one key than are read at once come in order, also
// where the clocks of two gateways differ.
func TestEventsOfManyOfOneKey(t *testing.T) {
	r := NewRig(t)
	ahead := store.New(r.Meta, r.Stripes, ClusterMap, store.Options{Clock: func() time.Time { return r.Clock.Now().Add(10 * time.Second) }})
	defer ahead.Close()
	r.Tells(t, "b")
	const rounds = 2 * notifyqueue.PageRows
	for i := range rounds {
		s := []*store.Store{r.Store, ahead}[i%2]
		_, err := s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Owner: "me"}, Body([]byte("x")))
		Want(t, err, nil)
		Want(t, Unput(r.Ctx, []*store.Store{ahead, r.Store}[i%2], "b", "k", store.Conditions{}), nil)
	}
	r.Put(t, "b", "l", "x")
	var e Ear
	for range 3 {
		_, _, err := Pour(r.Ctx, r.Store, &e)
		Want(t, err, nil)
	}
	got := e.Said()["k"]
	for i, name := range got {
		if wanted := []string{"ObjectCreated:Put", "ObjectRemoved:Delete"}[i%2]; name != wanted {
			t.Fatalf("event %d is %s, want %s", i, name, wanted)
		}
	}
	if len(got) != 2*rounds || len(e.Heard) != 2*rounds+1 {
		t.Errorf("%d events of the key, %d in all", len(got), len(e.Heard))
	}
	r.Audit(t)
}

// TestEventsAreNotLost: what two gateways acknowledged is told at least once, and first
// in the order in which it happened, whoever sends, however often a target fails and
// commits are answered late or not at all.
func TestEventsAreNotLost(t *testing.T) {
	seed := seedtest.Seed(t)
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	r := NewRig(t)
	second := r.Again()
	defer second.Close()
	r.Tells(t, "b")
	var lock sync.Mutex
	chance := func(n int) bool { lock.Lock(); defer lock.Unlock(); return rnd.IntN(n) == 0 }
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		err := next()
		if chance(10) {
			return ErrLost // it was applied, or not
		}
		return err
	})
	e := Ear{Deaf: func(*notify.Event) error {
		if chance(4) {
			return errDeaf
		}
		return nil
	}}
	ctx, stop := context.WithCancel(r.Ctx)
	var senders, clients sync.WaitGroup
	for _, s := range []*store.Store{r.Store, second} {
		senders.Go(func() {
			q := NewSender(s, "ear", e.Deliver)
			for ctx.Err() == nil {
				q.Once(ctx) // what fails is tried again
			}
		})
	}
	var mu sync.Mutex
	acknowledged := map[string][]string{}
	for c := range 4 {
		clients.Go(func() {
			s := []*store.Store{r.Store, second}[c%2]
			for i := range 60 {
				key := fmt.Sprintf("%d-%d", c, i%3) // a key is one client's, so its order is known
				var names []string
				if _, err := s.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Owner: "me"}, Body([]byte("x"))); err != nil {
					t.Errorf("put: %v", err)
				}
				names = append(names, "ObjectCreated:Put")
				if i%5 == 0 {
					if err := Unput(r.Ctx, s, "b", key, store.Conditions{}); err != nil {
						t.Errorf("delete: %v", err)
					}
					names = append(names, "ObjectRemoved:Delete")
				}
				mu.Lock()
				acknowledged[key] = append(acknowledged[key], names...)
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	stop()
	senders.Wait()
	r.Meta.OnCommit(nil)
	e.Deaf = nil
	for _, s := range []*store.Store{r.Store, second} {
		r.Clock.Advance(time.Minute)
		_, _, err := Pour(r.Ctx, s, &e)
		Want(t, err, nil)
	}
	if got := e.Said(); !maps.EqualFunc(got, acknowledged, slices.Equal) {
		t.Errorf("told: %v\nacknowledged: %v", got, acknowledged)
	}
	if n := r.Census(t)[row.KindEvent]; n != 0 {
		t.Errorf("%d rows stay", n)
	}
	t.Logf("%d messages", len(e.Heard))
	r.Audit(t)
}

// TestRunQueues: a running sender sends what its own gateway queues at once, what
// another one queues soon, and what waited when it began.
func TestRunQueues(t *testing.T) { synctest.Test(t, runQueues) }

func runQueues(t *testing.T) {
	r := NewRig(t)
	second := r.Again()
	defer second.Close()
	r.Tells(t, "b")
	r.Put(t, "b", "before", "x")
	e := Ear{}
	ctx, stop := context.WithCancel(r.Ctx)
	done := make(chan struct{})
	go func() { r.RunQueues(ctx, map[string]store.Deliver{"ear": e.Deliver}); close(done) }()
	defer func() { stop(); <-done }()
	await := func(n int) {
		t.Helper()
		for len(e.Said()) < n {
			select {
			case <-r.Ctx.Done():
				t.Fatalf("heard %v", e.Said())
			case <-time.After(time.Millisecond):
			}
		}
	}
	await(1)
	r.Put(t, "b", "own", "x")
	await(2)
	_, err := second.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "theirs", Owner: "me"}, Body([]byte("x")))
	Want(t, err, nil)
	await(3)
}
