package storetest

import (
	"errors"
	"regexp"
	"sync"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// ErrInjected has a kind after which nothing was applied, and nothing is retried.
var ErrInjected = ashlar.E("test", "", ashlar.Denied, errors.New("injected fault"))

// FaultText is how both kinds of fault appear in an error or in the log.
var FaultText = regexp.MustCompile(`injected fault|row: decode|store: counter`)

// WithoutLeaks also requires that the operation closes its streams, and releases the timers of its deadlines.
func (s *Scene) WithoutLeaks(run Step) error {
	var calls sync.Map
	s.Calls.Before = func(c Call) error {
		calls.Store(&c, nil)
		return nil
	}
	err := run(s)
	s.Internals().Background.Wait()
	s.Calls.Before = nil
	if n := s.Calls.streams.Load(); n != 0 {
		s.T.Errorf("%d streams stay open", n)
	}
	for key := range calls.Range {
		c := key.(*Call)
		if _, timed := c.Ctx.Deadline(); timed && c.Ctx.Err() == nil {
			s.T.Errorf("the context of %v outlives the operation", c)
		}
	}
	return err
}

// ThreeVersions leaves the null version at the bottom, and a manifest above it.
var ThreeVersions = Then(Observe, PutObject("null"), EnableVersions, PutManifest("older"), PutObject("current"))

// Crowded has every kind of row that a split copies.
var Crowded = Then(ThreeVersions, SaveDerived, SetRule(lifecycle.Rule{Days: 9, AbortDays: 9}), SetQuota(store.Quota{Objects: 99}),
	BeginUpload, AbortUpload, UploadParts, PutKey("z"))

// LoseArrival takes the target of a move back to a stage of its copy, when it has the rows and no counters.
func LoseArrival(p *row.Copy) Step {
	return Then(MoveAway, LoseRows(row.KindCounter, row.KindOpen), func(s *Scene) error {
		pt := s.Bucket().PartitionOf("k")
		s.SetCopy(s.T, pt, p)
		return s.Internals().DB.Commit(s.Ctx, pt.Shard, &meta.Txn{Deletes: [][]byte{pt.Guard(pt.GuardID)}})
	})
}

// RecoverAfter reports whether the request makes as many as n calls.
func (s *Scene) RecoverAfter(n int, run Step) bool {
	calls, old := 0, map[string]bool{}
	s.Calls.OnRow = func(r *meta.Row) { old[string(r.Key)] = calls <= n }
	s.Calls.Before = func(at Call) error {
		if at.Key == nil { // stripes may be discarded in the background
			return nil
		}
		calls++
		if calls == n {
			s.Map.Generation++
		}
		if fence := meta.OptionsOf(at.Ctx).Generation; at.Txn == nil || calls <= n || fence != nil && *fence < s.Map.Generation {
			return nil
		}
		for _, cond := range at.Txn.Conds {
			if cond.Kind == meta.CondVersion && old[string(cond.Key)] {
				s.T.Errorf("after call %d, %v would be accepted, and depends on the old row %q", n, at, cond.Key)
			}
		}
		return nil
	}
	if err := run(s); err != nil && (calls < n || !ashlar.Is(err, ashlar.Unavailable)) {
		s.T.Errorf("with a recovery after call %d of %d: %v", n, calls, err)
	}
	s.Internals().Background.Wait()
	return calls >= n
}

func (r *Rig) KeysWithExtents(t *testing.T) map[string]bool {
	var shards []ashlar.ShardID
	for id := range ashlar.ShardID(Shards) {
		shards = append(shards, id)
	}
	seen := map[string]bool{}
	Want(t, store.NewReferences(r.Meta).Extents(r.Ctx, shards, func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
		seen[key] = true
		return nil
	}), nil)
	return seen
}
