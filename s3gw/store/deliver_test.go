package store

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
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// TestKeyWithMoreEventsThanAreRead: where a target stops taking the events of a key, later
// ones wait, also those that were not read yet.
func TestKeyWithMoreEventsThanAreRead(t *testing.T) {
	r := newRig(t)
	const total = notifyqueue.KeyRows + notifyqueue.PageRows
	txn := &meta.Txn{Adds: []meta.Add{{Key: row.Queued("ear", row.CountEvents), Delta: total}}}
	var at row.Slot
	id := row.NewVersionID(r.clock.Now())
	for range total {
		id = id.Above(id[:])
		value, err := row.Encode(&row.Event{Format: row.Format, Name: notify.Put, Bucket: "b", AtNs: r.clock.Now().UnixNano()})
		want(t, err, nil)
		txn.Puts = append(txn.Puts, meta.Put{Key: at.Event("ear", "k", id), Value: value})
	}
	want(t, r.db.Commit(r.ctx, 0, txn), nil)
	var e ear
	rejected := false
	e.deaf = func(*notify.Event) error { // one of them, once
		if rejected || len(e.heard) < total/2 {
			return nil
		}
		rejected = true
		return errDeaf
	}
	_, _, _ = pour(r.ctx, r.Store, &e)
	if len(e.heard) != total/2 {
		t.Errorf("%d events were sent, want those before the one that was rejected: %d", len(e.heard), total/2)
	}
	_, _, err := pour(r.ctx, r.Store, &e)
	want(t, err, nil)
	for i := range e.heard[1:] {
		if e.heard[i].ID >= e.heard[i+1].ID {
			t.Fatalf("event %d came before %d", i+1, i)
		}
	}
	if len(e.heard) != total {
		t.Errorf("%d events, want %d", len(e.heard), total)
	}
	r.audit(t)
}

// TestRejectedKeysWaitAlone: the events of other keys are sent, however many there are that
// a target never takes.
func TestRejectedKeysWaitAlone(t *testing.T) { synctest.Test(t, rejectedKeysWaitAlone) }

func rejectedKeysWaitAlone(t *testing.T) {
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucket(r.ctx, "me", "b", ""), nil)
	r.tells(t, "b")
	for range notifyqueue.PageRows + 1 { // more than is read at once
		r.put(t, "b", "bad", "x")
	}
	for i := range 3 * notifyqueue.SendsAtOnce {
		r.put(t, "b", "bad"+numbered(i), "x")
		r.put(t, "b", "good"+numbered(i), "x")
	}
	e := ear{deaf: func(ev *notify.Event) error {
		if strings.HasPrefix(ev.Key, "bad") {
			return errDeaf
		}
		return nil
	}}
	q := r.sender("ear", e.deliver)
	for range 16 { // each time the target takes nothing for a while and gets a rest
		q.once(r.ctx)
		time.Sleep(notifyqueue.RestMax)
	}
	if n := len(e.said()); n != 3*notifyqueue.SendsAtOnce {
		t.Errorf("%d of %d keys were told", n, 3*notifyqueue.SendsAtOnce)
	}
	if st := r.QueueStats("ear"); st.Failed > 4*notifyqueue.SendsAtOnce {
		t.Errorf("%d attempts failed for %d keys", st.Failed, 3*notifyqueue.SendsAtOnce+1)
	}
	e.deaf = nil
	r.clock.advance(notifyqueue.RestMax)
	_, _, err := q.once(r.ctx)
	want(t, err, nil)
	if n := r.census(t)[row.KindEvent]; n != 0 {
		t.Errorf("%d events wait", n)
	}
	r.audit(t)
}

// TestSilentTarget: a target that takes events and does not respond keeps neither writers nor
// another target waiting, nor the Store from stopping. What it responds in the last moment
// counts, and another Store continues at once.
func TestSilentTarget(t *testing.T) { synctest.Test(t, silentTarget) }

func silentTarget(t *testing.T) {
	r := newRig(t)
	r.tells(t, "b", notify.Rule{ID: "1", ARN: notify.ARN("silent", "webhook"), Events: allEvents, Prefix: "silent"},
		notify.Rule{ID: "2", ARN: notify.ARN("ear", "webhook"), Events: allEvents, Prefix: "ear"})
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
	var e ear
	ctx, stop := context.WithCancel(r.ctx)
	done := make(chan struct{})
	go func() { r.RunQueues(ctx, map[string]Deliver{"silent": silent, "ear": e.deliver}); close(done) }()
	r.put(t, "b", "silent/late", "x")
	const writes = 100
	for i := range writes {
		r.put(t, "b", "silent/"+numbered(i), "x")
		r.put(t, "b", "ear/"+numbered(i), "x")
	}
	for begun := time.Now(); len(e.said()) < writes; time.Sleep(time.Millisecond) {
		if time.Since(begun) > 5*time.Second {
			t.Fatalf("the other target was told %d of %d", len(e.said()), writes)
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
	if n := r.census(t)[row.KindEvent]; n != writes {
		t.Errorf("%d events wait, want %d", n, writes)
	}
	next := r.again()
	defer next.Close()
	if sent, _, err := next.sender("silent", e.deliver).once(r.ctx); sent != writes || err != nil {
		t.Errorf("another Store sent %d at once, %v", sent, err)
	}
	r.audit(t)
}

// TestTakenEventsAreNotRepeated: events whose rows cannot be deleted for a while are sent
// once all the same.
func TestTakenEventsAreNotRepeated(t *testing.T) {
	r := newRig(t)
	r.tells(t, "b")
	for i := range 20 {
		r.put(t, "b", numbered(i%10), "x")
	}
	r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if len(txn.Deletes) > 0 {
			return ashlar.E("test", "", ashlar.Denied, nil)
		}
		return next()
	})
	var e ear
	q := r.sender("ear", e.deliver)
	for range 3 {
		if _, _, err := q.once(r.ctx); err == nil {
			t.Fatal("rows that cannot be deleted are no error")
		}
	}
	r.meta.onCommit(nil)
	_, _, err := q.once(r.ctx)
	want(t, err, nil)
	if len(e.heard) != 20 || r.census(t)[row.KindEvent] != 0 {
		t.Errorf("%d messages for 20 events, %d rows stay", len(e.heard), r.census(t)[row.KindEvent])
	}
	r.audit(t)
}

// An event that waited through a recovery has the new generation, like the version of its row.
func TestEventsHaveTheGeneration(t *testing.T) {
	r := newRig(t)
	r.tells(t, "b")
	r.put(t, "b", "k", "x")
	r.recovered()
	var e ear
	_, _, err := pour(r.ctx, r.Store, &e)
	if want(t, err, nil); len(e.heard) != 1 || e.heard[0].Generation != 1 {
		t.Errorf("%+v", e.heard)
	}
}
