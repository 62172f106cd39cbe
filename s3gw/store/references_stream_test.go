package store

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

// shortPages returns the directory one record at a time, and calls turned after each page.
type shortPages struct {
	meta.Store
	turned func(records int)
	read   int
}

func (p *shortPages) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if req.Start[0] != row.KindBucket {
		return p.Store.Scan(ctx, shard, req)
	}
	req.Limit = 1
	page, err := p.Store.Scan(ctx, shard, req)
	if p.read += len(page.Rows); p.turned != nil {
		p.turned(p.read)
	}
	return page, err
}

// addBuckets adds buckets with one partition, whose names sort around "b".
func addBuckets(names ...string) step {
	return func(s *scene) error {
		for _, name := range names {
			want(s.t, s.CreateBucketWith(s.ctx, "me", name, "", BucketOptions{Slots: 1}), nil)
		}
		return nil
	}
}

// rename moves a record as a standby site does.
func rename(from, to string) step {
	return func(s *scene) error {
		b, err := s.catalog.Read(s.ctx, from)
		want(s.t, err, nil)
		value, err := row.Encode(b.Row)
		want(s.t, err, nil)
		return s.db.Commit(s.ctx, 0, &meta.Txn{Deletes: [][]byte{row.BucketKey(from)}, Puts: []meta.Put{
			{Key: row.BucketKey(to), Value: value}, {Key: catalog.RenamedKey(b.ID), Value: []byte(to)},
		}})
	}
}

func TestAWalkHoldsOnePageOfRecords(t *testing.T) {
	for _, buckets := range []int{3, 30} {
		r := bareRig(t.Context())
		for i := range buckets {
			want(t, r.CreateBucketWith(r.ctx, "me", numbered(i), "", BucketOptions{Slots: 1}), nil)
			r.put(t, numbered(i), "k", "x")
		}
		pages, walked := &shortPages{Store: r.meta}, 0
		want(t, NewReferences(pages).Extents(r.ctx, []ashlar.ShardID{0, 1, 2}, func(ashlar.BucketID, string, []ashlar.Extent) error {
			if walked++; pages.read != walked {
				return fmt.Errorf("%d records are read before bucket %d is walked", pages.read, walked)
			}
			return nil
		}), nil)
		if walked != buckets {
			t.Errorf("%d of %d buckets are walked", walked, buckets)
		}
	}
}

// The bucket "b" is on shard 0, and changes after each page of the directory in turn.
func TestAWalkMissesNoBucketThatChangesMeanwhile(t *testing.T) {
	withClock := func(s *scene) error { s.db.Clock = time.Now; return nil }
	splitInTwo := func(s *scene) error {
		want(s.t, s.SplitPartition(s.ctx, "b", 0), nil)
		return finishMove(s)
	}
	remove := then(deleteVersion(""), deleteBucket)
	for name, c := range map[string]struct {
		given, change step
		gone          bool
	}{
		"its neighbours are replaced": {change: then(addBuckets("a0", "b0"), func(s *scene) error { return s.DeleteBucket(s.ctx, "c") })},
		"split":                       {change: splitInTwo},
		"moved":                       {change: moveAway},
		"moved twice, days apart":     {change: then(moveAway, sleepFor(2*catalog.FormerFor), moveTo(2), finishMove)},
		"renamed backwards":           {change: rename("b", "0")},
		"renamed forwards":            {change: rename("b", "z")},
		"renamed back":                {given: rename("b", "b-deleted"), change: rename("b-deleted", "0")},
		"renamed, and replaced":       {change: then(rename("b", "0"), addBuckets("b"))},
		"moved and renamed":           {change: then(moveAway, rename("b", "0"))},
		"deleted":                     {change: remove, gone: true},
		"moved and created again":     {change: then(moveAway, remove, addBuckets("b")), gone: true},
	} {
		for after := 1; after <= racetest.Scaled(3, 1); after++ {
			for kind, finds := range walksOfAllBuckets {
				synctest.Test(t, func(t *testing.T) {
					s := newScene(t, 1, withClock, putObject("x"), addBuckets("a", "c"), dropIndex)
					o, err := s.HeadObject(s.ctx, "b", "k", "")
					want(t, err, nil)
					if c.given != nil {
						s.do(c.given)
					}
					pages := &shortPages{Store: s.meta}
					pages.turned = func(records int) {
						if records == after {
							pages.turned = nil
							s.do(c.change)
						}
					}
					found, err := finds(s, NewReferences(pages), &o)
					if err != nil || pages.turned != nil || !found && !c.gone {
						t.Errorf("%s after %d records: %s finds its object: %t, %v", name, after, kind, found, err)
					}
				})
			}
		}
	}
}

var walksOfAllBuckets = map[string]func(*scene, *References, *Object) (bool, error){
	"a data check": func(s *scene, refs *References, o *Object) (found bool, err error) {
		err = refs.Extents(s.ctx, []ashlar.ShardID{0}, func(id ashlar.BucketID, _ string, extents []ashlar.Extent) error {
			found = found || id == o.Bucket && extents[0] == o.Extents[0]
			return nil
		})
		return found, err
	},
	"a data check with lists": func(s *scene, refs *References, o *Object) (found bool, err error) {
		var entries [][]byte
		err = refs.ListPartitions(s.ctx, func(_ ashlar.ShardID, entry []byte) error {
			entries = append(entries, slices.Clone(entry))
			return nil
		})
		if err == nil {
			err = NewReferences(s.meta).ListedExtents(s.ctx, listOf(entries), func(id ashlar.BucketID, _ string, extents []ashlar.Extent) error {
				found = found || id == o.Bucket && extents[0] == o.Extents[0]
				return nil
			})
		}
		return found, err
	},
	"a search for owners": func(s *scene, refs *References, o *Object) (bool, error) {
		owners, err := refs.Owners(s.ctx, map[ashlar.WriteID]bool{o.Extents[0].Write: true})
		return len(owners) == 1, err
	},
	"a lookup": func(s *scene, refs *References, o *Object) (bool, error) {
		refers, err := refs.Refers(s.ctx, o.Bucket, "k", o.Extents)
		return err == nil && refers[0], err
	},
}

func TestTheDigestNoticesAMoveBehindItsScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, addBuckets("a", "c"))
		digest := func(m meta.Store) uint64 {
			digest, _, err := LayoutDigest(s.ctx, m, testShards)
			want(t, err, nil)
			return digest
		}
		before, pages := digest(s.meta), &shortPages{Store: s.meta}
		s.do(moveAway)
		moved := digest(s.meta)
		pages.turned = func(int) {
			pages.turned = nil
			s.do(rename("b", "0"))
		}
		if during, after := digest(pages), digest(s.meta); moved == before || during != moved || after != moved {
			t.Errorf("the digest was %x; after a move it is %x, during a rename %x, and then %x", before, moved, during, after)
		}
	})
}

func listOf(entries [][]byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for i := 0; i < len(entries) && yield(entries[i], nil); i++ {
		}
	}
}

func (r *rig) listsByShard(t *testing.T) map[ashlar.ShardID][][]byte {
	lists := map[ashlar.ShardID][][]byte{}
	want(t, NewReferences(r.meta).ListPartitions(r.ctx, func(shard ashlar.ShardID, entry []byte) error {
		lists[shard] = append(lists[shard], slices.Clone(entry))
		return nil
	}), nil)
	return lists
}

// Partitions split and move before they are listed, and between the walks of the lists.
func TestTheListsOfAllShardsHaveEachKeyOnce(t *testing.T) {
	const keys = 40
	for seed := range racetest.Scaled[uint64](12, 2) {
		r, rng := newRig(t), rand.New(rand.NewPCG(seed, 0))
		for i := range keys {
			r.put(t, "b", numbered(i), "x")
		}
		change := func(times uint64) {
			for range times {
				switch number := rng.IntN(4); rng.IntN(2) {
				case 0:
					r.split(t, number)
				default:
					want(t, r.MovePartition(r.ctx, "b", number, ashlar.ShardID(rng.IntN(testShards))), nil)
					want(t, r.Relocate(r.ctx, r.bucketID(t)), nil)
				}
			}
		}
		change(seed % 4)
		lists, seen := r.listsByShard(t), map[string]int{}
		for shard := range ashlar.ShardID(testShards) {
			change(seed % 3)
			pages := &shortPages{Store: r.meta}
			want(t, NewReferences(pages).ListedExtents(r.ctx, listOf(lists[shard]), func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
				seen[key]++
				return nil
			}), nil)
			if pages.read > 0 {
				t.Errorf("seed %d: the walk of shard %d scans the directory", seed, shard)
			}
		}
		for i := range keys {
			if n := seen[numbered(i)]; n != 1 {
				t.Errorf("seed %d: key %d is seen %d times", seed, i, n)
			}
		}
	}
}

func TestAListedPartitionThatItsShardLacksFailsTheWalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"), moveAway)
		pt, nothing := s.bucket().Partition(0), func(ashlar.BucketID, string, []ashlar.Extent) error { return nil }
		entries := s.listsByShard(t)[pt.Shard]
		want(t, s.db.DeleteRange(s.ctx, pt.Shard, []byte{row.KindGuard}, []byte{row.KindObject + 1}), nil)
		if err := s.refs.ListedExtents(s.ctx, listOf(entries), nothing); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a shard has lost a partition: %v", err)
		}
		for length := range len(ashlar.BucketID{}) + 10 {
			if err := s.refs.ListedExtents(s.ctx, listOf([][]byte{entries[0][:length]}), nothing); !ashlar.Is(err, ashlar.Corrupt) {
				t.Errorf("an entry of %d bytes: %v", length, err)
			}
		}
	})
}
