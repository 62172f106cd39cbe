package sitesync

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

// Either site is installed again, and gets what a container creates, or more, before the first contact.
func TestReinstalledSiteRejoins(t *testing.T) {
	for name, c := range map[string]struct {
		more  func(*site)
		names string
		kept  int
	}{
		"nothing more": {more: func(*site) {}},
		"an object":    {func(s *site) { s.put("photos", "own", "own") }, "objects in bucket photos", 1},
		"a role":       {func(s *site) { s.w.must(s.createRole("own")) }, `role "own"`, 0},
		"an object while it joins": {func(s *site) {
			s.rows.hold.Store(new(func(_ ashlar.ShardID, txn *meta.Txn) {
				if len(txn.Puts) > 0 && bytes.Equal(txn.Puts[0].Key, stateKey) && s.rows.hold.Swap(nil) != nil {
					s.put("photos", "own", "own")
				}
			}))
		}, "objects in bucket photos", 1},
	} {
		for lostSite := range 2 {
			t.Run(name, func(t *testing.T) {
				inWorld(t, func(t *testing.T, w *world, east, _ *site) {
					lost, survivor := w.sites[lostSite], w.sites[1-lostSite]
					provision := func(s *site) { w.must(errors.Join(s.createBucket("photos", ""), s.createRole("app"))) }
					provision(east)
					east.put("photos", "k", "old")
					w.pair(0)
					lost.halt()
					w.cut.Store(true)
					if lost == east {
						survivor.promote(true)
					}
					lost.wipe()
					lost.start()
					provision(lost)
					w.must(lost.createBucket("unused", ""))
					c.more(lost)
					w.cut.Store(false)
					if c.names != "" {
						time.Sleep(expectedFor)
						wantError(t, errors.New(survivor.status().Problem), c.names)
						wantError(t, errors.New(survivor.status().Problem), "--accept-data-loss")
						w.await("the site knows", func() bool { return lost.any().Report().NotJoined && lost.status().Problem == notJoinedProblem })
						w.must(survivor.any().Overwrite(t.Context(), lost.name))
					}
					w.sync()
					w.agree()
					lost.has("photos", "k", "old")
					kept := lost.status().KeptBuckets
					if len(kept) != c.kept || slices.Contains(lost.buckets(), "unused") || lost.any().Report().NotJoined {
						t.Errorf("it has %q, and reports %+v", lost.buckets(), lost.any().Report())
					}
					for _, bucket := range kept {
						lost.has(bucket, "own", "own")
					}
				})
			})
		}
	}
}

func TestEmptyBucketOfANewStandbyAcceptsNoWrite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(west.createBucket("photos", ""))
		w.must(east.any().Add(t.Context(), "west", 0))
		w.cut.Store(true)
		if _, err := west.any().put(t.Context(), store.PutRequest{Bucket: "photos", Key: "k"}, "x"); !errors.Is(err, store.ErrNoSuchBucket) {
			t.Errorf("got %v", err)
		}
	})
}

func TestOverwriteSparesASiteThatWasInThePair(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), east.any()
		wantError(t, g.Overwrite(ctx, "west"), "only for the primary")
		w.must(east.createBucket("photos", ""))
		east.put("photos", "k", "x")
		w.pair(time.Hour)
		st, err := g.read(ctx)
		w.must(err)
		wantError(t, g.invite(ctx, st, true), "must be empty")
		w.must(west.any().Remove(ctx, true))
		wantError(t, g.invite(ctx, st, true), "must be empty")
		w.await("the primary knows", func() bool { return strings.Contains(east.status().Problem, "has left") })
	})
}
