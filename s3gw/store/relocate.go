package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/store/row"
)

// The phases of a split or move; package row describes them. Every call waits for the journal,
// so a recovery finds the shards in a state that an interruption could have left too.

const (
	// formerFor is how long a partition remembers a shard that it has left.
	formerFor = 24 * time.Hour
	// movesMax is what the sequencer of an event can hold.
	movesMax = 1<<16 - 1
)

var errOlderRelease = ashlar.E("store: partition", "", ashlar.Denied, errors.New(
	"partitions split and move only when all hosts, gateways and placement members are known to run this release: "+
		"upgrade them, and start or remove hosts that are offline"))

// relocation is the row of a split or move as it was read.
//
// Invariants, which check verifies before each phase:
//   - The targets divide the keys of the source: one has them all, or two have a half each.
//   - Each guard is newer than the one before: the source's, LoggedGuard, SpareGuard, the targets'.
//     So a guard that was dropped never holds again.
//   - The bucket's record changes in the same transaction as Phase. In CLEANING it names all
//     targets and not the source. In every other phase it names the source, under the guard of that
//     phase, and no target. So neither CLEANING nor DISCARDING purges a partition that serves.
//
// The relocations of a bucket have no slot in common; beginRelocation ensures that.
type relocation struct {
	*row.Relocation
	s       *Store
	id      ashlar.BucketID
	version uint64
}

// check compares the relocation with the bucket's record of the same moment.
func (j *relocation) check(b *bucket) error {
	named := func(p *row.Partition) int {
		return slices.IndexFunc(b.layout.Partitions, func(q *row.Partition) bool { return q.Shard == p.Shard && q.Slot == p.Slot })
	}
	source, guards := j.Source, []uint64{j.Source.Guard, j.LoggedGuard, j.SpareGuard}
	if !source.IsDividedBy(j.Targets) {
		return errors.New("the targets do not divide the keys of the source")
	}
	for i, t := range j.Targets {
		if (named(t) >= 0) != (j.Phase == row.Relocation_CLEANING) {
			return fmt.Errorf("the bucket and phase %v disagree on whether target %d serves", j.Phase, i)
		}
		guards = append(guards, t.Guard)
	}
	if !slices.IsSorted(guards) || len(slices.Compact(slices.Clone(guards))) < len(guards) {
		return fmt.Errorf("the guards %v do not increase", guards)
	}
	serving, guard := source, j.LoggedGuard
	switch j.Phase {
	case row.Relocation_PREPARING:
		guard = source.Guard
	case row.Relocation_DISCARDING:
		guard = j.SpareGuard
	case row.Relocation_CLEANING:
		if serving, guard = j.Targets[0], j.Targets[0].Guard; named(source) >= 0 {
			return errors.New("the bucket names a source that is being purged")
		}
	}
	if at := named(serving); at != int(j.Number) || b.layout.Partitions[at].Guard != guard {
		return fmt.Errorf("in phase %v, partition %d is not on shard %d under guard %d", j.Phase, j.Number, serving.Shard, guard)
	}
	return nil
}

func decodeRelocation(s *Store, r *meta.Row) (*relocation, error) {
	j := &relocation{Relocation: &row.Relocation{}, s: s, version: r.Version}
	copy(j.id[:], r.Key[1:])
	if err := row.Decode(r.Key, r.Value, j.Relocation); err != nil {
		return nil, err
	}
	if j.Source == nil || len(j.Targets) == 0 {
		return nil, ashlar.E("store: relocation", j.Bucket, ashlar.Corrupt, nil)
	}
	return j, nil
}

func (j *relocation) key() []byte {
	if j.Parallel {
		return row.ParallelRelocationKey(j.id, j.Number)
	}
	return row.RelocationKey(j.id)
}

// relocations returns those of all buckets.
func (s *Store) relocations(ctx context.Context) ([]*relocation, error) {
	return s.relocationsUnder(ctx, []byte{row.KindRelocation})
}

func (s *Store) relocationsOf(ctx context.Context, id ashlar.BucketID) ([]*relocation, error) {
	return s.relocationsUnder(ctx, row.RelocationKey(id))
}

func (s *Store) relocationsUnder(ctx context.Context, prefix []byte) (all []*relocation, err error) {
	err = s.eachRow(ctx, directoryShard, prefix, func(r *meta.Row) error {
		j, err := decodeRelocation(s, r)
		if err == nil {
			all = append(all, j)
		}
		return err
	})
	return all, err
}

// relocationAt returns nil if there is no such row.
func (s *Store) relocationAt(ctx context.Context, key []byte) (*relocation, error) {
	r, err := s.get(ctx, directoryShard, key)
	if r == nil {
		return nil, err
	}
	return decodeRelocation(s, r)
}

// sourceUnder returns the source with one of its guards.
func (j *relocation) sourceUnder(guard uint64) *row.Partition {
	p := proto.CloneOf(j.Source)
	p.Guard, p.Logged = guard, guard == j.LoggedGuard
	return p
}

func (j *relocation) slot(p *row.Partition) slot { return slotAt(j.id, int(j.Number), p) }

func (j *relocation) logged() slot { return j.slot(j.sourceUnder(j.LoggedGuard)) }

// save writes the row, and with it a bucket's record if rec is not nil. A
// *meta.ConditionError says that either has changed.
func (j *relocation) save(ctx context.Context, b *bucket, rec *row.Bucket) error {
	key := j.key()
	j.Format = row.FormatOf(j.Relocation)
	value, err := row.Encode(j.Relocation)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: j.version}}, Puts: []meta.Put{{Key: key, Value: value}}}
	if j.version == 0 {
		txn.Conds[0].Kind = meta.CondAbsent
	}
	if rec != nil && err == nil {
		defer j.s.buckets.drop(b.Name)
		rec.Format = row.FormatOf(rec)
		value, err = row.Encode(rec)
		txn.Conds = append(txn.Conds, meta.Cond{Key: row.BucketKey(b.Name), Kind: meta.CondVersion, Version: b.version})
		txn.Puts = append(txn.Puts, meta.Put{Key: row.BucketKey(b.Name), Value: value})
	}
	if err != nil {
		return err
	}
	if j.Phase == row.Relocation_CLEANING {
		useReserve(txn, j.logged())
	}
	return j.s.commit(ctx, directoryShard, txn)
}

// useReserve lets a step after the fence into a full state directory, which accepts transactions
// that delete: the partition serves nothing until the switch ends. The fence has removed the guard.
func useReserve(txn *meta.Txn, source slot) {
	txn.Deletes = append(txn.Deletes, source.Guard(source.guard))
}

// enterPhase ends a phase. The partitions, if any, take the place of the source.
func (j *relocation) enterPhase(ctx context.Context, b *bucket, phase row.Relocation_Phase, partitions ...*row.Partition) error {
	const condBucket = 1
	j.Phase, j.Error = phase, ""
	if len(partitions) == 0 {
		return j.save(ctx, nil, nil)
	}
	for n := 0; ; n++ {
		rec := proto.CloneOf(b.rec)
		rec.Partitions[j.Number] = partitions[0]
		rec.Partitions, rec.Layout = append(rec.Partitions, partitions[1:]...), rec.Layout+1
		err := j.save(ctx, b, rec)
		if at, _, changed := conditionAt(err); !changed || at != condBucket || n == attemptsMax {
			return err
		}
		// Repeating the phase for a change of another partition would prolong a pause.
		fresh, _ := j.s.directory(ctx, j.Bucket)
		if fresh == nil || fresh.ID != j.id || len(fresh.rec.Partitions) < len(b.rec.Partitions) ||
			!proto.Equal(fresh.rec.Partitions[j.Number], b.rec.Partitions[j.Number]) {
			return err
		}
		b = fresh
	}
}

// Relocate completes the splits and moves that have begun in a bucket. Gateways do that by
// themselves (RunPartitions); any number of calls may run at once.
func (s *Store) Relocate(ctx context.Context, id ashlar.BucketID) error {
	all, err := s.relocationsOf(ctx, id)
	if err != nil {
		return fail("relocate", id.String(), err)
	}
	var group errgroup.Group
	group.SetLimit(split.AtOnce(s.jobs.Shards()))
	for _, j := range all {
		group.Go(func() error { return j.complete(ctx) })
	}
	return group.Wait()
}

// complete takes a relocation through its remaining phases.
func (j *relocation) complete(ctx context.Context) error {
	for n := 0; ; n++ {
		done, err := j.s.advance(ctx, j.key(), false)
		if _, _, overtaken := conditionAt(err); overtaken && backoff.Sleep(ctx, n) == nil {
			continue
		}
		if done || err != nil {
			return fail("relocate", j.id.String(), err)
		}
	}
}

// helpSwitch completes a bucket's switches, whose gateway may have died. It returns at once.
func (s *Store) helpSwitch(ctx context.Context, id ashlar.BucketID) {
	if s.maps == nil {
		return // it only reads
	}
	s.helpOnce(ctx, id, func(ctx context.Context) {
		all, _ := s.relocationsOf(ctx, id) // the request looks at the result
		for _, j := range all {
			if j.Phase == row.Relocation_SWITCHING {
				s.helpOnce(ctx, string(j.key()), func(ctx context.Context) { _, _ = s.advance(ctx, j.key(), true) })
			}
		}
	})
}

// helpOnce runs fn in the background, unless one runs for that subject.
func (s *Store) helpOnce(ctx context.Context, subject any, fn func(context.Context)) {
	if _, helping := s.helping.LoadOrStore(subject, nil); helping {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metaTimeout)
	s.background.Go(func() {
		defer s.helping.Delete(subject)
		defer cancel()
		fn(ctx)
	})
}

// advance does one phase, and reports whether there is none left.
func (s *Store) advance(ctx context.Context, key []byte, switchOnly bool) (done bool, err error) {
	ctx = meta.WithJournaled(ctx, true)
	j, err := s.relocationAt(ctx, key)
	if j == nil || switchOnly && j.Phase != row.Relocation_SWITCHING {
		return err == nil, err
	}
	b, err := s.directory(ctx, j.Bucket)
	switch {
	case err != nil:
		return false, err
	case b == nil || b.ID != j.id:
		return false, j.abandon(ctx)
	case j.Phase > row.Relocation_DISCARDING:
		return false, invalid("phase %d of a split or move needs a newer release", j.Phase)
	}
	if broken := j.check(b); broken != nil {
		if now, err := s.relocationAt(ctx, key); now == nil || now.version != j.version {
			return false, err // another gateway ended the phase between the two reads
		}
		return false, s.violated(j.Bucket, broken)
	}
	switch j.Phase {
	case row.Relocation_PREPARING:
		err = j.prepare(ctx, b)
	case row.Relocation_COPYING:
		err = j.copy(ctx, b)
	case row.Relocation_SWITCHING:
		err = j.switchOver(ctx, b)
	case row.Relocation_CANCELLING:
		spare := j.sourceUnder(j.SpareGuard)
		if err = s.dropGuard(ctx, b, j.slot(j.Source)); err == nil {
			err = s.addGuard(ctx, j.logged(), j.slot(spare))
		}
		if err == nil {
			err = j.enterPhase(ctx, b, row.Relocation_DISCARDING, spare)
		}
	case row.Relocation_CLEANING:
		if err = j.checkTargets(ctx); err == nil {
			err = s.purge(ctx, j.logged())
		}
		if err == nil {
			err = j.end(ctx)
		}
	case row.Relocation_DISCARDING:
		if err = s.dropGuard(ctx, b, j.logged()); err == nil {
			err = j.discardTargets(ctx)
		}
	}
	return false, err
}

// prepare makes writers log. Until the first guard is dropped both are valid, so nobody waits.
func (j *relocation) prepare(ctx context.Context, b *bucket) error {
	if err := j.s.addGuard(ctx, j.slot(j.Source), j.logged()); err != nil {
		return err
	}
	return j.enterPhase(ctx, b, row.Relocation_COPYING, j.sourceUnder(j.LoggedGuard))
}

// addGuard lets a slot serve under a second guard. If the first is gone, that was done before.
func (s *Store) addGuard(ctx context.Context, old, next slot) error {
	err := s.commitIn(ctx, old, &meta.Txn{Puts: []meta.Put{{Key: next.Guard(next.guard), Value: guardValue(next.logged)}}})
	if err == ErrRelocated {
		return nil
	}
	return err
}

// dropGuard fences whoever has an older view. The marks fence gateways that know no guards.
func (s *Store) dropGuard(ctx context.Context, b *bucket, sl slot) (err error) {
	for err == nil {
		if sl.guard != 0 {
			err = s.commitIn(ctx, sl, &meta.Txn{Deletes: [][]byte{sl.Guard(sl.guard)}})
			continue
		}
		err = s.changeRules(ctx, b, sl, func(m *row.LifecycleMark, txn *meta.Txn) error {
			m.Guarded, txn.Puts = true, append(txn.Puts, meta.Put{Key: sl.Guard(0), Value: guardValue(false)})
			return nil
		})
	}
	if err == ErrRelocated {
		return nil
	}
	return err
}

func (j *relocation) copy(ctx context.Context, b *bucket) error {
	if err := j.s.dropGuard(ctx, b, j.slot(j.Source)); err != nil {
		return err
	}
	if b.reads().Follower { // a view that is older would let a follower hide a session's writes
		_ = ashlar.Sleep(ctx, cacheFor) // the copy fails if ctx has ended
	}
	if err := j.fill(ctx, b, false); err != nil {
		return err
	}
	if err := j.excludeOlderReleases(ctx); err != nil { // again, as the map may be from a backup
		return err
	}
	return j.enterPhase(ctx, b, row.Relocation_SWITCHING)
}

// switchOver is the pause: from the fence until the bucket names the targets.
func (j *relocation) switchOver(ctx context.Context, b *bucket) error {
	defer j.s.switches.Begin()()
	source, began := j.logged(), time.Now()
	err := j.s.commitIn(ctx, source, &meta.Txn{
		Deletes: [][]byte{source.Guard(source.guard)}, Puts: []meta.Put{{Key: source.Retired(source.guard), Value: guardValue(false)}},
	})
	if err == nil || err == ErrRelocated {
		err = j.fill(ctx, b, true)
	}
	if err != nil {
		return err
	}
	now := j.s.now()
	former := slices.DeleteFunc(slices.Clone(j.Source.Former), func(f *row.Former) bool {
		return f.Shard == j.Source.Shard || now.Sub(fromNS(f.UntilNs)) > formerFor
	})
	former = append(former, &row.Former{Shard: j.Source.Shard, UntilNs: now.UnixNano()})
	for _, t := range j.Targets {
		t.Former = former
	}
	err = j.enterPhase(ctx, b, row.Relocation_CLEANING, j.Targets...)
	if _, _, overtaken := conditionAt(err); err != nil && !overtaken { // a request that helped saw only the end of the pause
		return err
	}
	paused := time.Since(began)
	for was := j.s.stats.longestPause.Load(); was < int64(paused) && !j.s.stats.longestPause.CompareAndSwap(was, int64(paused)); {
		was = j.s.stats.longestPause.Load()
	}
	if err != nil {
		return err
	}
	j.s.log.Info("store: a partition was split or moved", "bucket", j.Bucket, "partition", j.Number, "targets", len(j.Targets),
		"took", now.Sub(fromNS(j.StartedNs)), "pause", paused)
	return nil
}
