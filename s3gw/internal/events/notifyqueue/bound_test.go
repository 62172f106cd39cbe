package notifyqueue_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/internal/events/notifyqueue"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// watch lets time pass, and gives the watch a turn in each shard.
func watch(t *testing.T, r *Rig, after time.Duration, declared ...string) (full, behind string) {
	t.Helper()
	r.Clock.Advance(after)
	_, err := r.Events().Watcher(declared).Round(r.Ctx)
	Want(t, err, nil)
	return r.Events().Problems()
}

func put(r *Rig, bucket, key string) error {
	r.Clock.Advance(notifyqueue.LookEvery)
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: "me"}, Body([]byte("x")))
	return err
}

// fill writes until the queue of each shard is at its limit, and returns the number of accepted writes.
func fill(t *testing.T, r *Rig, bucket string, limit int) (accepted int) {
	t.Helper()
	r.Events().SetMax(int64(limit))
	for i := range 5 * limit * Shards {
		switch err := put(r, bucket, Numbered(i)); {
		case err == nil:
			accepted++
		case !errors.Is(err, store.ErrQueueFull) || s3.Classify(err).Code != s3.SlowDown:
			t.Fatal(err)
		}
	}
	if accepted != limit*Shards {
		t.Fatalf("%d writes were accepted, want %d", accepted, limit*Shards)
	}
	return accepted
}

func wantQueue(t *testing.T, r *Rig, pending, lost int) {
	t.Helper()
	list, err := r.Queues(r.Ctx)
	if err != nil || len(list) != 1 || list[0].Pending != int64(pending) || list[0].Lost != int64(lost) {
		t.Fatalf("the queues are %+v, want %d pending and %d lost: %v", list, pending, lost, err)
	}
	r.Audit(t)
}

func TestFullQueueStopsOnlyItsWriters(t *testing.T) {
	r := NewRig(t)
	for _, bucket := range []string{"shares", "silent"} {
		Want(t, r.CreateBucket(r.Ctx, "me", bucket, ""), nil)
	}
	r.Tells(t, "b")
	r.Tells(t, "shares")
	accepted := fill(t, r, "b", 20)
	Want(t, Unput(r.Ctx, r.Store, "b", Numbered(0), store.Conditions{}), store.ErrQueueFull)
	if got := r.Read(t, "b", Numbered(0)); got != "x" {
		t.Errorf("after a rejected deletion, the object is %q", got)
	}
	Want(t, put(r, "silent", "k"), nil)
	for _, want := range []error{nil, nil, store.ErrQueueFull} { // its share is a tenth
		Want(t, put(r, "shares", "k"), want)
	}
	wantQueue(t, r, accepted+2, 0)
	if full, _ := watch(t, r, 0, "ear"); !strings.HasPrefix(full, "target ear lacks events from ") || !strings.Contains(full, "(buckets: ") {
		t.Errorf("the report is %q", full)
	}
	var e Ear
	if sent, _, err := Pour(r.Ctx, r.Store, &e); sent != int64(accepted+2) || err != nil {
		t.Errorf("%d of %d were sent: %v", sent, accepted+2, err)
	}
	if full, behind := watch(t, r, 0, "ear"); full+behind != "" {
		t.Errorf("an empty queue has the reports %q and %q", full, behind)
	}
	Want(t, put(r, "b", "again"), nil)
}

func TestQueuesAreBoundedBySpace(t *testing.T) {
	r := NewRig(t)
	var free uint64
	r.Events().FreeBytes = func(context.Context) (uint64, error) { return free, nil }
	var id ashlar.BucketID
	txn := &meta.Txn{Adds: []meta.Add{{Key: row.Queued("ear", row.CountEvents), Delta: 1_000_000}}}
	Want(t, r.Internals().DB.Commit(r.Ctx, 0, txn), nil)
	for bytes, want := range map[uint64]error{0: store.ErrQueueFull, ashlar.GiB: store.ErrQueueFull, 8 * ashlar.GiB: nil} {
		free = bytes
		watch(t, r, 2*time.Hour, "ear")
		Want(t, r.Events().Admit(r.Ctx, 0, "ear", id), want)
		Want(t, r.Events().Admit(r.Ctx, 0, "other", id), nil)
	}
}

func TestRemovingTheRuleFreesTheQueue(t *testing.T) {
	r := NewRig(t)
	Want(t, r.CreateBucket(r.Ctx, "me", "stays", ""), nil)
	r.Tells(t, "b")
	r.Tells(t, "stays")
	accepted := fill(t, r, "b", 20)
	Want(t, put(r, "stays", "k"), nil)

	Want(t, r.SetNotification(r.Ctx, "b", nil, true), nil)
	watch(t, r, 0, "ear")
	r.Tells(t, "b") // it was only replaced
	watch(t, r, notifyqueue.DiscardAfter, "ear")
	wantQueue(t, r, accepted+1, 0)

	Want(t, r.SetNotification(r.Ctx, "b", nil, true), nil)
	Want(t, put(r, "b", "at once"), nil)
	watch(t, r, 0, "ear")
	watch(t, r, notifyqueue.DiscardAfter, "ear")
	wantQueue(t, r, 1, accepted)
	if full, _ := watch(t, r, 0, "ear"); full != "" {
		t.Errorf("the report is still %q", full)
	}
}

func TestFullQueueCanBeFreedInAFullStore(t *testing.T) {
	hears := notify.Rule{ID: "all", ARN: notify.ARN("ear", "webhook"), Events: AllEvents}
	other := notify.Rule{ID: "other", ARN: notify.ARN("other", "webhook"), Events: []string{"s3:ObjectRestore:*"}}
	removeRules := func(left *notify.Config) func(*testing.T, *Rig) {
		return func(t *testing.T, r *Rig) {
			Want(t, r.SetNotification(r.Ctx, "b", left, false), nil)
			watch(t, r, 0, "ear")
			watch(t, r, notifyqueue.DiscardAfter, "ear")
		}
	}
	for name, free := range map[string]func(*testing.T, *Rig){
		"all rules go":  removeRules(nil),
		"its rule goes": removeRules(&notify.Config{Rules: []notify.Rule{other}}),
		"the target is back": func(t *testing.T, r *Rig) {
			_, _, err := Pour(r.Ctx, r.Store, &Ear{})
			Want(t, err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewRig(t)
			r.Tells(t, "b", hears, other)
			fill(t, r, "b", 20)
			r.Meta.OnCommit(func(ctx context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
				if !meta.OptionsOf(ctx).Removal && len(txn.Deletes) == 0 {
					return ashlar.E("test", "", ashlar.Full, nil)
				}
				return next()
			})
			if err := r.SetNotification(r.Ctx, "b", &notify.Config{Rules: []notify.Rule{other, hears}}, false); !ashlar.Is(err, ashlar.Full) {
				t.Errorf("a change that removes no rule: %v", err)
			}
			free(t, r)
			if list, err := r.Queues(r.Ctx); err != nil || list[0].Pending != 0 {
				t.Errorf("the queues are %+v: %v", list, err)
			}
			r.Clock.Advance(notifyqueue.LookEvery)
			Want(t, Unput(r.Ctx, r.Store, "b", Numbered(0), store.Conditions{}), nil)
		})
	}
}

func TestTargetThatKeepsUpGetsTheEventsOfARemovedRule(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b")
	r.Put(t, "b", "k", "x")
	Want(t, r.SetNotification(r.Ctx, "b", nil, false), nil)
	for range 4 {
		if _, behind := watch(t, r, time.Minute, "ear"); behind != "" {
			t.Errorf("a young event has the report %q", behind)
		}
	}
	wantQueue(t, r, 1, 0)
}

func TestEventsOfDeletedBucketsStayWhileTheTargetIsDeclared(t *testing.T) {
	r := NewRig(t)
	r.Tells(t, "b")
	r.Put(t, "b", "k", "x")
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
	Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil) // another one, without rules
	for range 3 {
		if _, behind := watch(t, r, 30*24*time.Hour, "ear"); !strings.Contains(behind, "(buckets: b)") {
			t.Errorf("the report is %q", behind)
		}
	}
	var e Ear
	if sent, _, err := Pour(r.Ctx, r.Store, &e); sent != 2 || err != nil {
		t.Fatalf("%d sent, %v", sent, err)
	}

	r.Tells(t, "b")
	r.Put(t, "b", "k", "x")
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	for range 3 {
		if _, behind := watch(t, r, 30*24*time.Hour); !strings.HasSuffix(behind, "gateway.toml does not declare it") {
			t.Errorf("the report is %q", behind)
		}
	}
	wantQueue(t, r, 2, 0) // a rule names it
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
	watch(t, r, time.Minute)
	watch(t, r, time.Minute)
	wantQueue(t, r, 0, 2)
}

func TestDeadTargetIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRig(t)
		r.Tells(t, "b")
		r.Put(t, "b", "k", "x")
		ctx, stop := context.WithTimeout(t.Context(), 100*time.Second)
		defer stop()
		go func() {
			for ashlar.Sleep(ctx, time.Second) == nil {
				r.Clock.Advance(time.Second)
			}
		}()
		r.RunQueues(ctx, map[string]store.Deliver{"ear": func(context.Context, *notify.Event) error { return errDeaf }})
		if _, behind := r.Events().Problems(); !strings.Contains(behind, errDeaf.Error()) {
			t.Errorf("the report is %q", behind)
		}
	})
}

func TestLifecycleWaitsForAFullQueueAlone(t *testing.T) {
	r := Daily(t)
	Want(t, r.CreateBucket(r.Ctx, "me", "other", ""), nil)
	rule := lifecycle.Rule{ID: "e", Enabled: true, Days: 1}
	r.Rule(t, rule)
	Want(t, r.SetLifecycle(r.Ctx, "other", &lifecycle.Config{Rules: []lifecycle.Rule{rule}}), nil)
	r.Tells(t, "b")
	accepted := fill(t, r, "b", 10)
	for i := range 10 {
		Want(t, put(r, "other", Numbered(i)), nil)
	}
	r.Pass(t, 3)
	if n := r.Census(t)[row.KindObject]; n != accepted {
		t.Errorf("%d objects are left, want the %d whose events have no space", n, accepted)
	}
	var e Ear
	for range 2 {
		_, _, err := Pour(r.Ctx, r.Store, &e)
		Want(t, err, nil)
		r.Pass(t, 1)
	}
	if n := r.Census(t)[row.KindObject]; n != 0 || len(e.Heard) != 2*accepted {
		t.Errorf("%d objects are left, and %d events were sent for %d", n, len(e.Heard), accepted)
	}
}

// An acknowledged change gets its event unless its rule is removed before that, and a rejected one gets none.
func TestQueuesAgainstAModel(t *testing.T) {
	seed := seedtest.Seed(t)
	t.Logf("seed %d", seed)
	rnd, r := rand.New(rand.NewPCG(seed, 2)), NewRig(t)
	r.Events().SetMax(5)
	buckets, hasRule := []string{"b", "c", "d"}, map[string]bool{"b": true}
	for _, bucket := range buckets[1:] {
		Want(t, r.CreateBucket(r.Ctx, "me", bucket, ""), nil)
	}
	r.Tells(t, "b")
	var e Ear
	queued, excused := map[string]string{}, map[string]bool{} // by key
	for i := range 1500 {
		switch bucket, n := buckets[rnd.IntN(len(buckets))], rnd.IntN(100); {
		case n < 70:
			switch err := put(r, bucket, Numbered(i)); {
			case err == nil && hasRule[bucket]:
				queued[Numbered(i)] = bucket
			case err != nil && (!hasRule[bucket] || !errors.Is(err, store.ErrQueueFull)):
				t.Fatalf("step %d: %v", i, err)
			}
		case n < 92:
			watch(t, r, time.Duration(rnd.Int64N(int64(2*time.Minute))), "ear")
		case n < 94:
			_, _, err := Pour(r.Ctx, r.Store, &e)
			Want(t, err, nil)
		case n < 98:
			r.Tells(t, bucket)
			hasRule[bucket] = true
		default:
			Want(t, r.SetNotification(r.Ctx, bucket, nil, false), nil)
			hasRule[bucket] = false
			for key, of := range queued {
				excused[key] = excused[key] || of == bucket
			}
		}
	}
	_, _, err := Pour(r.Ctx, r.Store, &e)
	Want(t, err, nil)
	said := e.Said()
	for key := range queued {
		if said[key] == nil && !excused[key] {
			t.Errorf("%s has no event", key)
		}
	}
	wantQueue(t, r, 0, len(queued)-len(said))
}
