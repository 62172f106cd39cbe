package replicator

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/internal/seedtest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

const (
	day = 24 * time.Hour

	expireCurrent    = "<Expiration><Days>1</Days></Expiration>"
	expireNoncurrent = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"
)

// catchUp sends what waits. No worker runs afterwards, so days pass quickly.
func (w *laneWorld) catchUp() {
	stop := w.work()
	time.Sleep(3 * time.Minute)
	stop()
}

// confirmed is the status after the look-ups at the destination.
func (w *laneWorld) confirmed() Status {
	list, err := New(w.source, w.targets, slog.New(slog.DiscardHandler)).Status(w.t.Context(), w.feed())
	w.must(err)
	return list[0]
}

func (w *laneWorld) split() {
	w.must(w.source.SplitPartition(w.t.Context(), "bucket", 0))
	w.must(w.source.Relocate(w.t.Context(), w.feed().Bucket().ID))
}

func TestTheLossOfAnOvertakenVersionIsNoticed(t *testing.T) {
	for _, variant := range []string{"one batch", "two batches", "a later walk", "two partitions"} {
		t.Run(variant, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newLaneWorld(t, slowKey)
				w.configure()
				others := 1
				if variant == "two partitions" {
					w.split()
					others = 10 // some are in each
				}
				w.work()
				w.await(StateCurrent)
				w.put("large")
				if variant != "one batch" {
					time.Sleep(5 * time.Second)
				}
				for i := range others {
					time.Sleep(time.Microsecond)
					w.put(fmt.Sprint("small", i))
				}
				w.await(StateCurrent)
				if variant == "a later walk" {
					w.configure()
					w.await(StateCurrent)
				}
				for _, want := range []string{StateCurrent, StateIncomplete} {
					if got := w.confirmed().State; got != want {
						t.Errorf("the state is %q, want %q", got, want)
					}
					w.mu.Lock()
					delete(w.copies, "large")
					w.mu.Unlock()
				}
			})
		})
	}
}

// The destination goes back to a random moment of a random history, which may continue afterwards.
func TestARestoredSnapshotIsNoticed(t *testing.T) {
	for n := range uint64(40) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { restoreAtRandom(t, rand.New(rand.NewPCG(seedtest.Seed(t), n))) })
		})
	}
}

func restoreAtRandom(t *testing.T, random *rand.Rand) {
	w := newLaneWorld(t, slowKey)
	if random.IntN(2) == 0 {
		w.lifecycle = expireNoncurrent // it explains no loss, because all versions are current
	} else if random.IntN(2) == 0 { // nor does this within a month of a version's arrival
		w.lifecycle = expireCurrent + strings.Replace(expireNoncurrent, ">1<", ">30<", 1)
	}
	var keys []string
	write := func() {
		keys = append(keys, fmt.Sprint("k", len(keys)))
		w.put(keys[len(keys)-1])
	}
	events := []func(){
		write,
		func() { time.Sleep(3 * day) },
		func() {
			version := w.put("temporary")
			w.catchUp()
			w.delete("temporary", version)
		},
		func() { // this sends the version again if the destination lacks it
			tags := map[string]string{"n": fmt.Sprint(random.Int())}
			_, err := w.source.SetTags(t.Context(), "bucket", keys[len(keys)-1], "", tags)
			w.must(err)
		},
	}
	happen := func(count int) {
		for range count {
			events[random.IntN(len(events))]()
			w.catchUp()
		}
	}
	w.put("large") // it is the oldest, and arrives last
	write()
	time.Sleep(time.Duration(random.IntN(2)) * 100 * day)
	w.configure()
	if random.IntN(2) == 0 {
		w.split()
	}
	w.catchUp()
	snapshot := maps.Clone(w.copies)
	delete(snapshot, "large")
	if random.IntN(2) == 0 {
		happen(random.IntN(3))
		snapshot = maps.Clone(w.copies)
	}
	happen(random.IntN(4))
	if got := w.confirmed().State; got != StateCurrent {
		t.Fatalf("before the restore the state is %q", got)
	}
	w.copies = snapshot
	happen(random.IntN(3))
	lacking := slices.DeleteFunc(append(keys, "large"), func(key string) bool { return len(w.copies[key]) > 0 })
	if got := w.confirmed().State; (got == StateCurrent) != (len(lacking) == 0) {
		t.Errorf("the destination lacks %q, and the state is %q", lacking, got)
	}
}

func TestAnOldVersionMayExpireAtTheDestination(t *testing.T) {
	const transition = "<Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition>"
	expireAfter := func(days int) string {
		return fmt.Sprintf("<Expiration><Days>%d</Days></Expiration>", days) + expireNoncurrent
	}
	for _, c := range []struct {
		rules, want string
		unreadable  bool
	}{
		{expireAfter(60), StateCurrent, false},
		{expireAfter(60) + transition, StateCurrent, false},
		{expireAfter(90), StateIncomplete, false},
		{expireAfter(60) + "<Prefix>other</Prefix>", StateIncomplete, false},
		{expireCurrent, StateIncomplete, false},
		{expireNoncurrent, StateIncomplete, false},
		{expireAfter(60) + "<Unknown/>", StateIncomplete, true},
		{"", StateIncomplete, true},
	} {
		for _, variant := range []string{"it arrived last", "its partition is quiet", "a write follows"} {
			synctest.Test(t, func(t *testing.T) {
				w := newLaneWorld(t, slowKey)
				w.lifecycle = c.rules
				w.ageAndLose(variant)
				s := w.confirmed()
				if s.State != c.want || strings.Contains(fmt.Sprint(s.Failures), "cannot be read") != c.unreadable {
					t.Errorf("%s, with the rules %q: %+v, want %q", variant, c.rules, s, c.want)
				}
				delete(w.copies, "new")
				if got := w.confirmed().State; got != StateIncomplete {
					t.Errorf("%s, with the rules %q: without the new version the state is %q", variant, c.rules, got)
				}
			})
		}
	}
}

// ageAndLose leaves the destination with the key "new", and without keys that are 70 days older.
func (w *laneWorld) ageAndLose(variant string) {
	old := []string{"large"}
	if variant == "its partition is quiet" {
		w.split()
		old = strings.Split("abcdefghijklmnopqrstuvwxyz", "") // so many that each partition gets some
	}
	for _, key := range old {
		w.put(key)
	}
	if variant != "it arrived last" {
		w.configure()
		w.catchUp()
	}
	time.Sleep(70 * day)
	w.put("new")
	switch variant {
	case "it arrived last":
		w.configure()
	case "a write follows":
		clear(w.copies)
	}
	w.catchUp()
	time.Sleep(3 * day)
	for _, key := range old {
		delete(w.copies, key)
	}
}

func TestOtherStoresExpireACopyByItsArrival(t *testing.T) {
	rules := &lifecycle.Config{Rules: []lifecycle.Rule{{Enabled: true, Days: 365, NoncurrentDays: 30}}}
	o := &store.Object{Modified: time.Now().Add(-1000 * day)}
	for native, lasts := range map[bool]time.Duration{true: 30 * day, false: 395 * day} {
		r := &remote{Remote: replication.Remote{Native: native}}
		for _, age := range []time.Duration{lasts - day, lasts + 2*day} {
			if got := r.mayBeDeleted(rules, o, time.Now().Add(-age), false); got != (age > lasts) {
				t.Errorf("native %v: %v for a copy that arrived %v ago", native, got, age)
			}
		}
	}
}

func TestADeletedKeyMayExpireAtTheDestination(t *testing.T) {
	const rules = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>" +
		"<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration>"
	for _, c := range []struct {
		after time.Duration
		kept  int // of the version and its delete marker
		want  string
	}{{32 * day, 0, StateCurrent}, {3 * day, 1, StateIncomplete}} {
		synctest.Test(t, func(t *testing.T) {
			w := newLaneWorld(t, slowKey)
			w.lifecycle = rules
			w.configure()
			w.put("k")
			w.catchUp()
			w.delete("k", "")
			w.catchUp()
			time.Sleep(c.after)
			if len(w.copies["k"]) != 2 {
				t.Fatalf("the destination has %q", w.copies)
			}
			w.copies["k"] = w.copies["k"][:c.kept]
			if got := w.confirmed().State; got != c.want {
				t.Errorf("after %v the state is %q, want %q", c.after, got, c.want)
			}
		})
	}
}

func TestAChangeThatOvertakesItsBatchStartsNoWalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lookUps := 0
		w := newLaneWorld(t, func(action, key string) (time.Duration, int) {
			if action == ActionUpdate && key == "bystander" {
				lookUps++
			}
			return slowKey(action, key)
		})
		w.configure()
		for _, key := range []string{"bystander", "second"} {
			w.put(key)
			w.catchUp()
		}
		lookUps = 0
		w.put("large")
		w.put("tagged")
		stop := w.work()
		time.Sleep(50 * time.Second)
		_, err := w.source.SetTags(t.Context(), "bucket", "tagged", "", map[string]string{"a": "b"})
		w.must(err)
		time.Sleep(5 * time.Minute)
		stop()
		if got := w.confirmed().State; got != StateCurrent || lookUps > 0 {
			t.Errorf("the state is %q after %d look-ups of an unrelated version", got, lookUps)
		}
	})
}

func TestAStatusChecksTheLatestOfManyWitnesses(t *testing.T) {
	overtaken := witnesses{Witness: witness{Key: "large", SentNS: 1000}}
	replica := witnesses{Witness: witness{Key: "replica", ID: store.VersionID{100}}}
	all := []witnesses{overtaken, replica}
	for i := range byte(200) {
		all = append(all, witnesses{Witness: witness{ID: store.VersionID{1 + i}, SentNS: 1 + int64(i)}})
	}
	if got := latestWitnesses(all); len(got) != witnessesMax || !slices.Contains(got, overtaken) || !slices.Contains(got, replica) {
		t.Errorf("it checks %v", got)
	}
}
