package dircache

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
)

// observed is a cache whose reads of the counters are counted, in virtual time.
type observed struct {
	*testing.T
	meta.Store
	cache       *Cache[int]
	cluster     *topology.Map
	gets, scans atomic.Int64
	delay       time.Duration // of a Get
}

func (o *observed) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	o.gets.Add(1)
	if err := ashlar.Sleep(ctx, o.delay); err != nil {
		return meta.Row{}, err
	}
	return o.Store.Get(ctx, shard, key)
}

func (o *observed) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	o.scans.Add(1)
	return o.Store.Scan(ctx, shard, req)
}

func withEmptyCache(t *testing.T, test func(*observed)) {
	synctest.Test(t, func(t *testing.T) {
		o := &observed{T: t, Store: metatest.NewModel(), cluster: &topology.Map{Level: topology.Level6}}
		o.cache = &Cache[int]{Kind: modelKind, Meta: o, Lag: modelLag, Map: func() *topology.Map { return o.cluster }, Now: time.Now}
		test(o)
	})
}

// withCache gives test a validated cache. It has so many entries that those of "b1" and "b2" last a minute.
func withCache(t *testing.T, test func(*observed)) {
	withEmptyCache(t, func(o *observed) {
		o.fill(int(time.Minute / expiryInterval))
		o.has("b1")
		o.put("b1")
		o.put("b2")
		o.gets.Store(0)
		test(o)
	})
}

func (o *observed) fill(entries int) {
	for i := range entries {
		o.put(fmt.Sprint("other", i))
	}
}

func (o *observed) put(name string) {
	from := o.cache.Begin()
	from.Add([]byte(name), 1)
	o.cache.Put(name, 1, from)
}

func (o *observed) has(name string) bool {
	_, ok := o.cache.Get(o.Context(), name)
	return ok
}

// commitElsewhere commits as another gateway does.
func (o *observed) commitElsewhere(txn *meta.Txn) {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	(&Cache[int]{Kind: modelKind}).Announce(txn)
	if err := o.Commit(o.Context(), 0, txn); err != nil {
		o.Fatal(err)
	}
}

func TestValidationDropsOnlyWhatHasChanged(t *testing.T) {
	withCache(t, func(o *observed) {
		expect := func(when string, has1 bool, scans int64) {
			time.Sleep(modelLag)
			if got1, got2 := o.has("b1"), o.has("b2"); got1 != has1 || !got2 {
				o.Errorf("%s: has the first: %v, the second: %v", when, got1, got2)
			}
			if gets, got := o.gets.Swap(0), o.scans.Swap(0); gets != 1 || got != scans {
				o.Errorf("%s: %d gets and %d scans, want 1 and %d", when, gets, got, scans)
			}
		}
		expect("without a change", true, 0)
		o.cluster = &topology.Map{Epoch: 1, Level: topology.Level6}
		expect("under the next map", true, 0)
		o.commitElsewhere(&meta.Txn{
			Conds: []meta.Cond{{Key: []byte("b3"), Kind: meta.CondAbsent}},
			Puts:  []meta.Put{{Key: []byte("b3")}, {Key: []byte("x1")}}, Deletes: [][]byte{[]byte("x2")},
		})
		expect("after a new row, and changes of another kind", true, 0)
		o.commitElsewhere(&meta.Txn{Deletes: [][]byte{[]byte("b1")}})
		expect("after a change", false, 1)
		o.put("b1")
		expect("after the row was read again", true, 0)
	})
}

func TestRequestsShareAValidation(t *testing.T) {
	for delay, hit := range map[time.Duration]bool{validateTimeout / 2: true, time.Hour: false} {
		withCache(t, func(o *observed) {
			o.delay = delay
			time.Sleep(modelLag)
			began := time.Now()
			gone, cancel := context.WithCancel(o.Context())
			cancel()
			var requests sync.WaitGroup
			for _, ctx := range []context.Context{gone, o.Context(), o.Context()} { // the one that reads has lost its client
				requests.Go(func() {
					if _, ok := o.cache.Get(ctx, "b1"); ok != hit {
						o.Errorf("with a read of %v: a hit: %v", delay, ok)
					}
				})
				synctest.Wait()
			}
			requests.Wait()
			if waited := time.Since(began); o.gets.Load() != 1 || waited != min(delay, validateTimeout) {
				o.Errorf("with a read of %v: %d reads in %v", delay, o.gets.Load(), waited)
			}
			time.Sleep(modelLag) // until the read has ended
		})
	}
}

func TestOnlyTheFirstRequestWaitsForADistantShard(t *testing.T) {
	for _, roundTrip := range []time.Duration{validateTimeout / 2, validateTimeout * 5 / 4} {
		withCache(t, func(o *observed) {
			o.delay = roundTrip
			time.Sleep(modelLag)
			o.has("b1")
			for range 40 {
				time.Sleep(validateTimeout / 2)
				if began := time.Now(); !o.has("b1") || time.Since(began) > 0 {
					o.Fatalf("at %v, a request misses, or waits %v", roundTrip, time.Since(began))
				}
			}
			o.commitElsewhere(&meta.Txn{Deletes: [][]byte{[]byte("b1")}})
			time.Sleep(modelLag)
			if o.has("b1") {
				o.Errorf("at %v, a change goes unnoticed", roundTrip)
			}
			time.Sleep(modelLag) // until the read has ended
		})
	}
}

func TestAnEntryEnds(t *testing.T) {
	withCache(t, func(o *observed) {
		o.cache.Delete("b1")
		if o.has("b1") {
			o.Error("a deleted entry is served")
		}
		uses := 0
		for uses <= usesMax && o.has("b2") {
			uses++
		}
		if uses != usesMax {
			o.Errorf("an entry serves %d requests, want %d", uses, usesMax)
		}
	})
}

// Entries expire one after the other. One that is stored again keeps its turn.
func TestEntriesExpireInTurn(t *testing.T) {
	withEmptyCache(t, func(o *observed) {
		o.put("first")
		o.has("first") // the first validation drops all
		time.Sleep(expiryInterval)
		names := []string{"b0", "b1", "b2"}
		for _, name := range append(names, names...) {
			o.put(name)
		}
		for _, name := range names {
			time.Sleep(expiryInterval - 1)
			before := o.has(name)
			time.Sleep(time.Nanosecond)
			if !before || o.has(name) {
				o.Errorf("%s is served before its turn: %v, and at its turn: %v", name, before, o.has(name))
			}
		}
	})
}

// While all entries expire within Lag, the counters could tell nothing.
func TestMissesOfASmallCacheReadNothing(t *testing.T) {
	withEmptyCache(t, func(o *observed) {
		o.fill(int(modelLag / expiryInterval))
		o.has("b1")
		if o.gets.Load() != 0 {
			o.Error("a miss has read the counters")
		}
		o.put("b2")
		o.has("b1")
		if o.gets.Load() != 1 {
			o.Errorf("%d reads once an entry outlasts Lag, want 1", o.gets.Load())
		}
	})
}

func TestNothingIsCachedWithoutAMap(t *testing.T) {
	withCache(t, func(o *observed) {
		current := o.cluster
		o.cluster = nil
		o.put("b3")
		if o.has("b1") {
			o.Error("an entry is served")
		}
		o.cluster = current
		if o.has("b3") {
			o.Error("an entry was stored")
		}
	})
}
