package replicator

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/internal/seedtest"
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

// confirmedState is the state after the look-ups at the destination.
func (w *laneWorld) confirmedState() string {
	list, err := New(w.source, w.targets, slog.New(slog.DiscardHandler)).Status(w.t.Context(), w.feed())
	w.must(err)
	return list[0].State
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
					if got := w.confirmedState(); got != want {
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
	time.Sleep(time.Duration(random.IntN(2)) * 3 * day)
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
	if got := w.confirmedState(); got != StateCurrent {
		t.Fatalf("before the restore the state is %q", got)
	}
	w.copies = snapshot
	happen(random.IntN(3))
	lacking := slices.DeleteFunc(append(keys, "large"), func(key string) bool { return len(w.copies[key]) > 0 })
	if got := w.confirmedState(); (got == StateCurrent) != (len(lacking) == 0) {
		t.Errorf("the destination lacks %q, and the state is %q", lacking, got)
	}
}

func TestAnOldVersionMayExpireAtTheDestination(t *testing.T) {
	const transition = "<Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition>"
	for rules, want := range map[string]string{
		expireCurrent + expireNoncurrent:                                           StateCurrent,
		expireCurrent + expireNoncurrent + "<Unknown/>":                            StateIncomplete,
		"<Prefix>other</Prefix>" + expireCurrent + expireNoncurrent:                StateIncomplete,
		"<Expiration><Days>60</Days></Expiration>" + expireNoncurrent + transition: StateCurrent,
		"<Expiration><Days>90</Days></Expiration>" + expireNoncurrent:              StateIncomplete,
		expireCurrent:    StateIncomplete,
		expireNoncurrent: StateIncomplete,
		"":               StateIncomplete,
	} {
		for _, variant := range []string{"it arrived last", "its partition is quiet", "a write follows"} {
			synctest.Test(t, func(t *testing.T) {
				w := newLaneWorld(t, slowKey)
				w.lifecycle = rules
				old := []string{"large"}
				if variant == "its partition is quiet" {
					w.split()
					old = []string{"a", "b", "c", "d", "e", "f", "g", "h"} // some are in each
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
				if variant == "it arrived last" {
					w.configure()
				}
				if variant == "a write follows" {
					clear(w.copies)
				}
				w.catchUp()
				for _, key := range old {
					delete(w.copies, key)
				}
				if got := w.confirmedState(); got != want {
					t.Errorf("%s, with the rules %q: the state is %q, want %q", variant, rules, got, want)
				}
				delete(w.copies, "new")
				if got := w.confirmedState(); got != StateIncomplete {
					t.Errorf("%s, with the rules %q: without the new version the state is %q", variant, rules, got)
				}
			})
		}
	}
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
