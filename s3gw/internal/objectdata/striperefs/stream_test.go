package striperefs_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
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
	p.read += len(page.Rows)
	if p.turned != nil {
		p.turned(p.read)
	}
	return page, err
}

// addBuckets adds buckets with one partition, whose names sort around "b".
func addBuckets(names ...string) Step {
	return func(s *Scene) error {
		for _, name := range names {
			Want(s.T, s.CreateBucketWith(s.Ctx, "me", name, "", store.BucketOptions{Slots: 1}), nil)
		}
		return nil
	}
}

// rename moves a record as a standby site does.
func rename(from, to string) Step {
	return func(s *Scene) error {
		b, err := s.Internals().Catalog.Read(s.Ctx, from)
		Want(s.T, err, nil)
		value, err := row.Encode(b.Row)
		Want(s.T, err, nil)
		return s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Deletes: [][]byte{row.BucketKey(from)}, Puts: []meta.Put{
			{Key: row.BucketKey(to), Value: value}, {Key: catalog.RenamedKey(b.ID), Value: []byte(to)},
		}})
	}
}

func TestAWalkHoldsOnePageOfRecords(t *testing.T) {
	for _, buckets := range []int{3, 30} {
		r := BareRig(t.Context())
		for i := range buckets {
			Want(t, r.CreateBucketWith(r.Ctx, "me", Numbered(i), "", store.BucketOptions{Slots: 1}), nil)
			r.Put(t, Numbered(i), "k", "x")
		}
		pages, walked := &shortPages{Store: r.Meta}, 0
		Want(t, store.NewReferences(pages).Extents(r.Ctx, []ashlar.ShardID{0, 1, 2}, func(ashlar.BucketID, string, []ashlar.Extent) error {
			walked++
			if pages.read != walked {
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
	withClock := func(s *Scene) error { s.Internals().DB.Clock = time.Now; return nil }
	splitInTwo := func(s *Scene) error {
		Want(s.T, s.SplitPartition(s.Ctx, "b", 0), nil)
		return FinishMove(s)
	}
	remove := Then(DeleteVersion(""), DeleteBucket)
	for name, c := range map[string]struct {
		given, change Step
		gone          bool
	}{
		"its neighbours are replaced": {change: Then(addBuckets("a0", "b0"), func(s *Scene) error { return s.DeleteBucket(s.Ctx, "c") })},
		"split":                       {change: splitInTwo},
		"moved":                       {change: MoveAway},
		"moved twice, days apart":     {change: Then(MoveAway, sleepFor(2*catalog.FormerFor), MoveTo(2), FinishMove)},
		"renamed backwards":           {change: rename("b", "0")},
		"renamed forwards":            {change: rename("b", "z")},
		"renamed back":                {given: rename("b", "b-deleted"), change: rename("b-deleted", "0")},
		"renamed, and replaced":       {change: Then(rename("b", "0"), addBuckets("b"))},
		"moved and renamed":           {change: Then(MoveAway, rename("b", "0"))},
		"deleted":                     {change: remove, gone: true},
		"moved and created again":     {change: Then(MoveAway, remove, addBuckets("b")), gone: true},
	} {
		for after := 1; after <= racetest.Scaled(3, 1); after++ {
			for kind, finds := range walksOfAllBuckets {
				synctest.Test(t, func(t *testing.T) {
					s := NewScene(t, 1, withClock, PutObject("x"), addBuckets("a", "c"), dropIndex)
					o, err := s.HeadObject(s.Ctx, "b", "k", "")
					Want(t, err, nil)
					if c.given != nil {
						s.Do(c.given)
					}
					pages := &shortPages{Store: s.Meta}
					pages.turned = func(records int) {
						if records == after {
							pages.turned = nil
							s.Do(c.change)
						}
					}
					found, err := finds(s, store.NewReferences(pages), &o)
					if err != nil || pages.turned != nil || !found && !c.gone {
						t.Errorf("%s after %d records: %s finds its object: %t, %v", name, after, kind, found, err)
					}
				})
			}
		}
	}
}

var walksOfAllBuckets = map[string]func(*Scene, *store.References, *store.Object) (bool, error){
	"a data check": func(s *Scene, refs *store.References, o *store.Object) (found bool, err error) {
		err = refs.Extents(s.Ctx, []ashlar.ShardID{0}, func(id ashlar.BucketID, _ string, extents []ashlar.Extent) error {
			found = found || id == o.Bucket && extents[0] == o.Extents[0]
			return nil
		})
		return found, err
	},
	"a data check with lists": func(s *Scene, refs *store.References, o *store.Object) (found bool, err error) {
		var entries [][]byte
		err = refs.ListPartitions(s.Ctx, func(_ ashlar.ShardID, entry []byte) error {
			entries = append(entries, slices.Clone(entry))
			return nil
		})
		if err == nil {
			err = store.NewReferences(s.Meta).ListedExtents(s.Ctx, listOf(entries), func(id ashlar.BucketID, _ string, extents []ashlar.Extent) error {
				found = found || id == o.Bucket && extents[0] == o.Extents[0]
				return nil
			})
		}
		return found, err
	},
	"a search for owners": func(s *Scene, refs *store.References, o *store.Object) (bool, error) {
		owners, err := refs.Owners(s.Ctx, map[ashlar.WriteID]bool{o.Extents[0].Write: true})
		return len(owners) == 1, err
	},
	"a lookup": func(s *Scene, refs *store.References, o *store.Object) (bool, error) {
		refers, err := refs.Refers(s.Ctx, o.Bucket, "k", o.Extents)
		return err == nil && refers[0], err
	},
}

func TestTheDigestNoticesAMoveBehindItsScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, addBuckets("a", "c"))
		digest := func(m meta.Store) uint64 {
			digest, _, err := store.LayoutDigest(s.Ctx, m, Shards)
			Want(t, err, nil)
			return digest
		}
		before, pages := digest(s.Meta), &shortPages{Store: s.Meta}
		s.Do(MoveAway)
		moved := digest(s.Meta)
		pages.turned = func(int) {
			pages.turned = nil
			s.Do(rename("b", "0"))
		}
		if during, after := digest(pages), digest(s.Meta); moved == before || during != moved || after != moved {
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

// Partitions split and move before they are listed, and between the walks of the lists.
func TestTheListsOfAllShardsHaveEachKeyOnce(t *testing.T) {
	const keys = 40
	for seed := range racetest.Scaled[uint64](12, 2) {
		r, rng := NewRig(t), rand.New(rand.NewPCG(seed, 0))
		for i := range keys {
			r.Put(t, "b", Numbered(i), "x")
		}
		change := func(times uint64) {
			for range times {
				switch number := rng.IntN(4); rng.IntN(2) {
				case 0:
					r.Split(t, number)
				default:
					Want(t, r.MovePartition(r.Ctx, "b", number, ashlar.ShardID(rng.IntN(Shards))), nil)
					Want(t, r.Relocate(r.Ctx, r.BucketID(t)), nil)
				}
			}
		}
		change(seed % 4)
		lists, seen := r.ListsByShard(t), map[string]int{}
		for shard := range ashlar.ShardID(Shards) {
			change(seed % 3)
			pages := &shortPages{Store: r.Meta}
			Want(t, store.NewReferences(pages).ListedExtents(r.Ctx, listOf(lists[shard]), func(_ ashlar.BucketID, key string, _ []ashlar.Extent) error {
				seen[key]++
				return nil
			}), nil)
			if pages.read > 0 {
				t.Errorf("seed %d: the walk of shard %d scans the directory", seed, shard)
			}
		}
		for i := range keys {
			if n := seen[Numbered(i)]; n != 1 {
				t.Errorf("seed %d: key %d is seen %d times", seed, i, n)
			}
		}
	}
}

func TestAListedPartitionThatItsShardLacksFailsTheWalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"), MoveAway)
		pt, nothing := s.Bucket().Partition(0), func(ashlar.BucketID, string, []ashlar.Extent) error { return nil }
		entries := s.ListsByShard(t)[pt.Shard]
		Want(t, s.Internals().DB.DeleteRange(s.Ctx, pt.Shard, []byte{row.KindGuard}, []byte{row.KindObject + 1}), nil)
		if err := s.Refs.ListedExtents(s.Ctx, listOf(entries), nothing); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a shard has lost a partition: %v", err)
		}
		for length := range len(ashlar.BucketID{}) + 10 {
			if err := s.Refs.ListedExtents(s.Ctx, listOf([][]byte{entries[0][:length]}), nothing); !ashlar.Is(err, ashlar.Corrupt) {
				t.Errorf("an entry of %d bytes: %v", length, err)
			}
		}
	})
}
