package notifyqueue_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/events/notifyqueue"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// TestKeyWithMoreEventsThanAreRead: where a target stops taking the events of a key, later
// ones wait, also those that were not read yet.
func TestKeyWithMoreEventsThanAreRead(t *testing.T) {
	r := NewRig(t)
	const total = notifyqueue.KeyRows + notifyqueue.PageRows
	txn := &meta.Txn{Adds: []meta.Add{{Key: row.Queued("ear", row.CountEvents), Delta: total}}}
	var at row.Slot
	id := row.NewVersionID(r.Clock.Now())
	for range total {
		id = id.Above(id[:])
		value, err := row.Encode(&row.Event{Format: row.Format, Name: notify.Put, Bucket: "b", AtNs: r.Clock.Now().UnixNano()})
		Want(t, err, nil)
		txn.Puts = append(txn.Puts, meta.Put{Key: at.Event("ear", "k", id), Value: value})
	}
	Want(t, r.Internals().DB.Commit(r.Ctx, 0, txn), nil)
	var e Ear
	rejected := false
	e.Deaf = func(*notify.Event) error { // one of them, once
		if rejected || len(e.Heard) < total/2 {
			return nil
		}
		rejected = true
		return errDeaf
	}
	_, _, _ = Pour(r.Ctx, r.Store, &e)
	if len(e.Heard) != total/2 {
		t.Errorf("%d events were sent, want those before the one that was rejected: %d", len(e.Heard), total/2)
	}
	_, _, err := Pour(r.Ctx, r.Store, &e)
	Want(t, err, nil)
	for i := range e.Heard[1:] {
		if e.Heard[i].ID >= e.Heard[i+1].ID {
			t.Fatalf("event %d came before %d", i+1, i)
		}
	}
	if len(e.Heard) != total {
		t.Errorf("%d events, want %d", len(e.Heard), total)
	}
	r.Audit(t)
}

// TestRejectedKeysWaitAlone: the events of other keys are sent, however many there are that
// a target never takes.
func TestRejectedKeysWaitAlone(t *testing.T) { synctest.Test(t, rejectedKeysWaitAlone) }

func rejectedKeysWaitAlone(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
	r.Tells(t, "b")
	for range notifyqueue.PageRows + 1 { // more than is read at once
		r.Put(t, "b", "bad", "x")
	}
	for i := range 3 * notifyqueue.SendsAtOnce {
		r.Put(t, "b", "bad"+Numbered(i), "x")
		r.Put(t, "b", "good"+Numbered(i), "x")
	}
	e := Ear{Deaf: func(ev *notify.Event) error {
		if strings.HasPrefix(ev.Key, "bad") {
			return errDeaf
		}
		return nil
	}}
	q := NewSender(r.Store, "ear", e.Deliver)
	for range 16 { // each time the target takes nothing for a while and gets a rest
		q.Once(r.Ctx)
		time.Sleep(notifyqueue.RestMax)
	}
	if n := len(e.Said()); n != 3*notifyqueue.SendsAtOnce {
		t.Errorf("%d of %d keys were told", n, 3*notifyqueue.SendsAtOnce)
	}
	if st := r.QueueStats("ear"); st.Failed > 4*notifyqueue.SendsAtOnce {
		t.Errorf("%d attempts failed for %d keys", st.Failed, 3*notifyqueue.SendsAtOnce+1)
	}
	e.Deaf = nil
	r.Clock.Advance(notifyqueue.RestMax)
	_, _, err := q.Once(r.Ctx)
	Want(t, err, nil)
	if n := r.Census(t)[row.KindEvent]; n != 0 {
		t.Errorf("%d events wait", n)
	}
	r.Audit(t)
}

// TestSilentTarget: a target that takes events and does not respond keeps neither writers nor
// another target waiting, nor the Store from stopping. What it responds in the last moment
// counts, and another Store continues at once.
func TestSilentTarget(t *testing.T) { synctest.Test(t, silentTarget) }

func silentTarget(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b", notify.Rule{ID: "1", ARN: notify.ARN("silent", "webhook"), Events: AllEvents, Prefix: "silent"},
		notify.Rule{ID: "2", ARN: notify.ARN("ear", "webhook"), Events: AllEvents, Prefix: "ear"})
	respond := make(chan struct{})
	var asked sync.Map
	silent := func(ctx context.Context, ev *notify.Event) error {
		asked.Store(ev.Key, true)
		if ev.Key != "silent/late" {
			<-ctx.Done()
			return ctx.Err()
		}
		<-respond
		return nil
	}
	var e Ear
	ctx, stop := context.WithCancel(r.Ctx)
	done := make(chan struct{})
	go func() { r.RunQueues(ctx, map[string]store.Deliver{"silent": silent, "ear": e.Deliver}); close(done) }()
	r.Put(t, "b", "silent/late", "x")
	const writes = 100
	for i := range writes {
		r.Put(t, "b", "silent/"+Numbered(i), "x")
		r.Put(t, "b", "ear/"+Numbered(i), "x")
	}
	for begun := time.Now(); len(e.Said()) < writes; time.Sleep(time.Millisecond) {
		if time.Since(begun) > 5*time.Second {
			t.Fatalf("the other target was told %d of %d", len(e.Said()), writes)
		}
	}
	for _, late := asked.Load("silent/late"); !late; _, late = asked.Load("silent/late") {
		time.Sleep(time.Millisecond)
	}
	stop()
	stopping := time.Now()
	close(respond)
	<-done
	if took := time.Since(stopping); took > 2*notifyqueue.FinishTimeout {
		t.Errorf("stopped after %v", took)
	}
	if n := r.Census(t)[row.KindEvent]; n != writes {
		t.Errorf("%d events wait, want %d", n, writes)
	}
	next := r.Again()
	defer next.Close()
	if sent, _, err := NewSender(next, "silent", e.Deliver).Once(r.Ctx); sent != writes || err != nil {
		t.Errorf("another Store sent %d at once, %v", sent, err)
	}
	r.Audit(t)
}

// TestTakenEventsAreNotRepeated: events whose rows cannot be deleted for a while are sent
// once all the same.
func TestTakenEventsAreNotRepeated(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b")
	for i := range 20 {
		r.Put(t, "b", Numbered(i%10), "x")
	}
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if len(txn.Deletes) > 0 {
			return ashlar.E("test", "", ashlar.Denied, nil)
		}
		return next()
	})
	var e Ear
	q := NewSender(r.Store, "ear", e.Deliver)
	for range 3 {
		if _, _, err := q.Once(r.Ctx); err == nil {
			t.Fatal("rows that cannot be deleted are no error")
		}
	}
	r.Meta.OnCommit(nil)
	_, _, err := q.Once(r.Ctx)
	Want(t, err, nil)
	if len(e.Heard) != 20 || r.Census(t)[row.KindEvent] != 0 {
		t.Errorf("%d messages for 20 events, %d rows stay", len(e.Heard), r.Census(t)[row.KindEvent])
	}
	r.Audit(t)
}

// An event that waited through a recovery has the new generation, like the version of its row.
func TestEventsHaveTheGeneration(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b")
	r.Put(t, "b", "k", "x")
	r.Recovered()
	var e Ear
	_, _, err := Pour(r.Ctx, r.Store, &e)
	Want(t, err, nil)
	if len(e.Heard) != 1 || e.Heard[0].Generation != 1 {
		t.Errorf("%+v", e.Heard)
	}
}
