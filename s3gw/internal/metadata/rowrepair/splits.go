package rowrepair

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// addsAtOnce bounds the transactions that add the versions of a stray.
const addsAtOnce = 32

// Adoption says what the repair of a bucket has found.
type Adoption struct {
	Bucket string
	// Versions were in slots that the record does not name, and Rejected of them could not be added.
	// Some may have been deleted since.
	Versions, Rejected int
	// Failure is the first error that left such a slot unfinished.
	Failure error
	// Removed has the key of each version that had lost its list of parts. It is reported on its own.
	Removed []string
}

// RepairSplits follows Prepare and precedes RepairBuckets after a damage, and returns the names of the buckets
// that it changed. Each partition then serves where the record has it, with the objects of its strays.
// What a repetition would not find again is first given to report, so that an interruption cannot hide it.
// Buckets are repaired side by side, but the calls of report do not overlap.
func (a *Adopter) RepairSplits(ctx context.Context, shards int, damage split.Damage, report func(Adoption) error) (names []string, err error) {
	s, report := a.s, oneAtATime(report)
	return s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		damage := damage.In(b.Name)
		b, reopened, err := s.reopen(ctx, b, damage)
		if err != nil || !b.Exists() {
			return reopened, err
		}
		marked, err := s.repairBucket(ctx, b) // a purge may have taken the markers and marks, which Add needs
		if err != nil {
			return reopened, err
		}
		strays, err := a.prepareStrays(ctx, b, shards)
		if err == nil {
			err = a.repairManifests(ctx, b, damage, report)
		}
		if err != nil {
			return reopened || marked, err
		}
		s.Splits.EndSwitches(ctx, b.ID)
		// The source of a switch is no stray until that has ended, but it may have taken another partition long ago.
		fresh, err := s.Catalog.Read(ctx, b.Name)
		if err == nil && fresh.Exists() && fresh.ID == b.ID && fresh.Version != b.Version {
			b = fresh
			strays, err = a.prepareStrays(ctx, b, shards)
		}
		added := false
		if err == nil {
			added, err = a.adoptStrays(ctx, b, strays, damage, report)
		}
		return reopened || marked || added, err
	})
}

// Misplaced returns the buckets that need RepairSplits because a partition does not serve where the record has it,
// each with the shards of those partitions. It ignores what a known damage explains, and changes nothing.
func (a *Adopter) Misplaced(ctx context.Context, known split.Damage) (map[string][]ashlar.ShardID, error) {
	var mu sync.Mutex
	s, all := a.s, map[string][]ashlar.ShardID{}
	_, err := s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		found, err := s.misplaced(ctx, b)
		found = slices.DeleteFunc(found, func(id ashlar.ShardID) bool { return known.In(b.Name).Affects(id) })
		if len(found) > 0 {
			mu.Lock()
			defer mu.Unlock()
			all[b.Name] = found
		}
		return false, err
	})
	return all, err
}

// misplaced repeats Splitter.Misplaced while the record changes.
func (s *Service) misplaced(ctx context.Context, b *catalog.Bucket) ([]ashlar.ShardID, error) {
	for n := range metadb.AttemptsMax {
		if !b.Exists() {
			return nil, nil
		}
		shards, err := s.Splits.Misplaced(ctx, b)
		if _, _, changed := metadb.ConditionAt(err); !changed {
			return shards, err
		}
		_ = metadb.Backoff.Sleep(ctx, n)
		if b, err = s.Catalog.Read(ctx, b.Name); err != nil {
			return nil, err
		}
	}
	return nil, storeerr.ErrContended
}

func oneAtATime(report func(Adoption) error) func(Adoption) error {
	turn := make(chan struct{}, 1) // no mutex: report may wait, and virtual time stands still at a mutex
	return func(a Adoption) error {
		turn <- struct{}{}
		defer func() { <-turn }()
		return report(a)
	}
}

// IncompleteSplits returns the splits that keep their source, because a target has lost a part of its copy.
func (a *Adopter) IncompleteSplits(ctx context.Context) ([]split.Incomplete, error) {
	return a.s.Splits.Incomplete(ctx)
}

// reopen repeats Reopen for each partition until it finds nothing to do, and returns the bucket as it is then.
func (s *Service) reopen(ctx context.Context, b *catalog.Bucket, damage split.Damage) (_ *catalog.Bucket, reopened bool, err error) {
	for number, attempts := 0, 0; b.Exists() && number < len(b.Layout.Partitions); {
		changed, err := s.Splits.Reopen(ctx, b, b.Partition(number), damage)
		_, _, overtaken := metadb.ConditionAt(err)
		switch {
		case overtaken:
			_ = metadb.Backoff.Sleep(ctx, attempts)
		case err != nil:
			return b, reopened, err
		case changed:
			reopened = true
		default:
			number, attempts = number+1, 0
			continue
		}
		attempts++
		if attempts == metadb.AttemptsMax {
			return b, reopened, storeerr.ErrContended
		}
		merges := b.Row.Merges.GetCount()
		if b, err = s.Catalog.Read(ctx, b.Name); err != nil {
			return b, reopened, err
		}
		if b.Exists() && b.Row.Merges.GetCount() != merges { // the partitions have other numbers
			number = 0
		}
	}
	return b, reopened, nil
}

// prepareStrays returns the strays of a bucket, and keeps their manifests. The latest comes first, because the
// first row of a version decides its content.
func (a *Adopter) prepareStrays(ctx context.Context, b *catalog.Bucket, shards int) (all []split.Stray, err error) {
	for shard := range ashlar.ShardID(shards) {
		strays, err := a.s.straysOn(ctx, b, shard)
		for i := 0; err == nil && i < len(strays); i++ {
			err = a.s.DB.EachRow(ctx, shard, strays[i].Header(row.KindManifest), func(r *meta.Row) error { return a.Prepare(ctx, *r) })
		}
		if err != nil {
			return nil, err
		}
		all = append(all, strays...)
	}
	slices.SortStableFunc(all, func(a, b split.Stray) int { return cmp.Compare(b.GuardID, a.GuardID) })
	return all, nil
}

// straysOn returns the strays of a shard, and the forgotten successors that are not among them.
func (s *Service) straysOn(ctx context.Context, b *catalog.Bucket, shard ashlar.ShardID) ([]split.Stray, error) {
	strays, err := s.Splits.Strays(ctx, b, shard)
	if err != nil {
		return nil, err
	}
	successors, err := s.Splits.ForgottenSuccessors(ctx, b, shard)
	return append(strays, slices.DeleteFunc(successors, func(successor split.Stray) bool {
		return slices.ContainsFunc(strays, func(stray split.Stray) bool { return stray.Slot == successor.Slot })
	})...), err
}

// adoptStrays reports whether it has added a version. A stray that fails is not dismissed, so a repetition
// tries it again. It does not stop the others, because its error may be permanent.
func (a *Adopter) adoptStrays(ctx context.Context, b *catalog.Bucket, strays []split.Stray, damage split.Damage, report func(Adoption) error) (added bool, err error) {
	result := Adoption{Bucket: b.Name}
	var adopted []adoptedStray
	for _, stray := range strays {
		before := result.Versions
		rejected, err := a.adoptStray(ctx, b, stray, damage, &result)
		if err != nil {
			result.Failure = cmp.Or(result.Failure, err)
		} else if result.Versions > before {
			adopted = append(adopted, adoptedStray{stray, rejected})
		}
	}
	if err = ctx.Err(); err == nil && (result.Versions > 0 || result.Failure != nil) {
		err = report(result)
	}
	for i := 0; err == nil && i < len(adopted); i++ {
		err = a.s.dismiss(ctx, b, adopted[i], damage)
	}
	return result.Versions > result.Rejected, err
}

// adoptedStray is a stray whose versions were added, except those in the rejected rows.
type adoptedStray struct {
	split.Stray
	rejected map[string]bool
}

// isTaken reports whether a row of a stray is added: it must be in a later place than its partition, and the damage must
// affect either. What an earlier place has left may have been deleted since, unless it has served in another history.
func isTaken(b *catalog.Bucket, stray split.Stray, r *meta.Row, damage split.Damage) bool {
	key, _, _ := row.UserKey(r.Key)
	pt := b.PartitionOf(key)
	later := stray.GuardID > pt.GuardID || stray.Serves && damage.Forked
	if stray.Successor != nil {
		later = stray.Inherited(r)
	}
	return later && damage.Affects(stray.Shard, pt.Shard)
}

// adoptStray adds the versions that are taken, and returns the keys of the rows that do not fit the bucket.
func (a *Adopter) adoptStray(ctx context.Context, b *catalog.Bucket, stray split.Stray, damage split.Damage, result *Adoption) (map[string]bool, error) {
	var mu sync.Mutex
	rejected := map[string]bool{}
	adds, ctx := errgroup.WithContext(ctx)
	adds.SetLimit(addsAtOnce)
	err := a.s.DB.EachRow(ctx, stray.Shard, stray.Header(row.KindObject), func(r *meta.Row) error {
		if !isTaken(b, stray, r, damage) {
			return nil
		}
		version := *r
		result.Versions++
		adds.Go(func() error {
			err := a.Add(ctx, version)
			if !errors.Is(err, ErrNotAdopted) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			rejected[string(version.Key)] = true
			return nil
		})
		return nil
	})
	err = cmp.Or(adds.Wait(), err)
	result.Rejected += len(rejected)
	return rejected, err
}

// dismiss ends the adoption of a stray. If the record names its slot, it first removes the rows that were added to other
// partitions, or they would be listed twice.
func (s *Service) dismiss(ctx context.Context, b *catalog.Bucket, stray adoptedStray, damage split.Damage) error {
	if pt, named := partitionIn(b, stray.Shard, stray.Slot); named {
		err := s.eachForeignRow(ctx, b, pt, func(r *meta.Row) error {
			if !isTaken(b, stray.Stray, r, damage) || stray.rejected[string(r.Key)] {
				return nil
			}
			return s.removeRow(ctx, pt, r, stray.Counted)
		})
		if err != nil || stray.Successor != nil { // it has had no copy
			return err
		}
	}
	return s.Splits.Dismiss(ctx, stray.Stray)
}
