package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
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

// relocationOf returns nil if no partition of the bucket is moving.
func (s *Store) relocationOf(ctx context.Context, id ashlar.BucketID) (*relocation, error) {
	r, err := s.get(ctx, directoryShard, row.RelocationKey(id))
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

// beginRelocation starts to move a partition to one shard, or to split it onto two: at the key cut,
// or by hash if that is empty.
func (s *Store) beginRelocation(ctx context.Context, b *bucket, number int, cut []byte, shards ...ashlar.ShardID) error {
	m, err := s.formed()
	if err != nil {
		return err
	}
	source := b.layout.Partitions[number]
	switch {
	case int(slices.Max(shards)) >= m.StartedShards():
		return invalid("there are %d shards, numbered from 0", m.StartedShards())
	case len(shards) > 1 && (len(b.layout.Partitions) == row.PartitionsMax || len(cut) == 0 && source.Depth == row.DepthMax):
		return invalid("a bucket has at most %d partitions, and each splits by hash at most %d times", row.PartitionsMax, row.DepthMax)
	case source.Moves == movesMax:
		return invalid("a partition moves at most %d times", movesMax)
	}
	rec := proto.CloneOf(b.rec)
	nextGuard := func() uint64 { rec.Layout++; return rec.Layout }
	j := &relocation{s: s, id: b.ID, Relocation: &row.Relocation{
		Bucket: b.Name, Number: uint32(number), Source: source, StartedNs: s.now().UnixNano(),
		LoggedGuard: nextGuard(), SpareGuard: nextGuard(),
	}}
	taken := slices.Clone(b.layout.Partitions)
	for i, t := range source.Divide(len(shards), cut) {
		t.Shard, t.Guard, t.Parent, t.Moves = uint32(shards[i]), nextGuard(), source.Parent, source.Moves+1
		if i > 0 {
			t.Parent = uint32(number)
		}
		for slices.ContainsFunc(taken, func(p *row.Partition) bool { return p.Shard == t.Shard && p.Slot == t.Slot }) {
			t.Slot++
		}
		if t.Slot > 0xff {
			return invalid("shard %d has 256 partitions of the bucket: add shards", t.Shard)
		}
		j.Targets, taken = append(j.Targets, t), append(taken, t)
	}
	if !source.IsDividedBy(j.Targets) {
		return s.violated(b.Name, fmt.Errorf("the key %q does not divide partition %d", cut, number))
	}
	if err := j.excludeOlderReleases(ctx); err != nil {
		return err
	}
	rec.Partitions = b.layout.Partitions
	return j.save(meta.WithJournaled(ctx, true), b, rec)
}

// excludeOlderReleases succeeds when none runs that cannot read the targets, and versions 1 and 2
// cannot join the cluster any more.
func (j *relocation) excludeOlderReleases(ctx context.Context) error {
	switch m := j.s.maps(); {
	case j.Targets[0].Cuts > j.Source.Cuts && !m.Supports(topology.Level4):
	case m.PartitionsMove && m.PartitionsMoved:
		return nil
	case m.PartitionsMove && j.s.beginPartitionMoves != nil:
		return j.s.beginPartitionMoves(ctx)
	}
	return errOlderRelease
}

// save writes the row, and with it a bucket's record if rec is not nil. A
// *meta.ConditionError says that either has changed.
func (j *relocation) save(ctx context.Context, b *bucket, rec *row.Bucket) error {
	key := row.RelocationKey(j.id)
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
	var rec *row.Bucket
	if len(partitions) > 0 {
		rec = proto.CloneOf(b.rec)
		rec.Partitions[j.Number] = partitions[0]
		rec.Partitions, rec.Layout = append(rec.Partitions, partitions[1:]...), rec.Layout+1
	}
	j.Phase, j.Error = phase, ""
	return j.save(ctx, b, rec)
}

// Relocate completes the split or move in a bucket, if there is one. Gateways do that by
// themselves (RunPartitions); any number of calls may run at once.
func (s *Store) Relocate(ctx context.Context, id ashlar.BucketID) error {
	for n := 0; ; n++ {
		done, err := s.advance(ctx, id, false)
		if _, _, overtaken := conditionAt(err); overtaken && backoff.Sleep(ctx, n) == nil {
			continue
		}
		if done || err != nil {
			return fail("relocate", id.String(), err)
		}
	}
}

// helpSwitch completes a switch whose gateway may have died. It returns at once.
func (s *Store) helpSwitch(ctx context.Context, id ashlar.BucketID) {
	if s.maps == nil {
		return // it only reads
	}
	if _, helping := s.helping.LoadOrStore(id, nil); helping {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metaTimeout)
	s.background.Go(func() {
		defer s.helping.Delete(id)
		defer cancel()
		_, _ = s.advance(ctx, id, true) // the request looks at the result
	})
}

// advance does one phase, and reports whether there is none left.
func (s *Store) advance(ctx context.Context, id ashlar.BucketID, switchOnly bool) (done bool, err error) {
	ctx = meta.WithJournaled(ctx, true)
	j, err := s.relocationOf(ctx, id)
	if j == nil || switchOnly && j.Phase != row.Relocation_SWITCHING {
		return err == nil, err
	}
	b, err := s.directory(ctx, j.Bucket)
	switch {
	case err != nil:
		return false, err
	case b == nil || b.ID != id:
		return false, j.abandon(ctx)
	case j.Phase > row.Relocation_DISCARDING:
		return false, invalid("phase %d of a split or move needs a newer release", j.Phase)
	}
	if broken := j.check(b); broken != nil {
		if now, err := s.relocationOf(ctx, id); now == nil || now.version != j.version {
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
	if err := j.enterPhase(ctx, b, row.Relocation_CLEANING, j.Targets...); err != nil {
		return err
	}
	paused := time.Since(began)
	for was := j.s.stats.longestPause.Load(); was < int64(paused) && !j.s.stats.longestPause.CompareAndSwap(was, int64(paused)); {
		was = j.s.stats.longestPause.Load()
	}
	j.s.log.Info("store: a partition was split or moved", "bucket", j.Bucket, "partition", j.Number, "targets", len(j.Targets),
		"took", now.Sub(fromNS(j.StartedNs)), "pause", paused)
	return nil
}

// incompleteCopy is the cursor of a target that was opened by a recovery, not by the end of its copy.
const incompleteCopy = "incomplete"

// checkTargets keeps the source from being purged while it may have the only copy of a row.
func (j *relocation) checkTargets(ctx context.Context) error {
	for _, t := range j.Targets {
		sl, p := j.slot(t), &row.Copy{}
		r, err := j.s.get(ctx, sl.shard, sl.Copy(sl.guard))
		if r != nil {
			err = row.Decode(r.Key, r.Value, p)
		}
		if err != nil {
			return err
		}
		if p.Stage != row.Copy_CLOSED || string(p.Cursor) == incompleteCopy {
			return ashlar.E("store: partition", j.Bucket, ashlar.Corrupt, fmt.Errorf(
				"shard %d has lost rows that were copied to it, so shard %d keeps the originals", t.Shard, j.Source.Shard))
		}
	}
	return nil
}

// purge deletes the rows of a retired slot. Each transaction requires that it still is: afterwards
// it may hold another partition.
func (s *Store) purge(ctx context.Context, sl slot) error {
	retired := meta.Cond{Key: sl.Retired(sl.guard), Kind: meta.CondExists}
	for _, kind := range []byte{
		row.KindSubscription, row.KindChange, row.KindCounter, row.KindOpen, row.KindClosed, row.KindObject, row.KindManifest,
		row.KindUpload, row.KindPart, row.KindDone, row.KindDerived, row.KindRedo, row.KindMark,
	} {
		req := meta.ScanRequest{Start: sl.Header(kind), End: row.Successor(sl.Header(kind)), Limit: batchRows / 2}
		for req.KeysOnly = kind != row.KindObject && kind != row.KindUpload; req.Start != nil; {
			page, err := s.scan(ctx, sl.shard, req)
			txn, sizeBytes := &meta.Txn{Conds: []meta.Cond{retired}}, 0
			for i := range page.Rows {
				if sizeBytes += len(page.Rows[i].Key); sizeBytes > batchBytes {
					page.Next = page.Rows[i].Key
					break
				}
				txn.Deletes = append(txn.Deletes, page.Rows[i].Key)
				if agenda, _, _ := companions(sl, &page.Rows[i]); agenda != nil { // others are dropped when due
					txn.Deletes = append(txn.Deletes, agenda)
				}
			}
			if len(txn.Deletes) > 0 {
				err = s.commit(ctx, sl.shard, txn)
			}
			if _, _, purged := conditionAt(err); purged {
				return nil
			} else if err != nil {
				return err
			}
			req.Start = page.Next
		}
	}
	return s.commit(ctx, sl.shard, &meta.Txn{Deletes: [][]byte{retired.Key}})
}

// discardTargets ends a relocation that was cancelled.
func (j *relocation) discardTargets(ctx context.Context) error {
	log := j.logged().Series(row.KindRedo, j.LoggedGuard)
	if err := j.s.deleteRange(ctx, ashlar.ShardID(j.Source.Shard), log, row.Successor(log)); err != nil {
		return err
	}
	for _, t := range j.Targets {
		if err := j.s.retireTarget(ctx, j.slot(t)); err != nil {
			return err
		}
		if err := j.s.purge(ctx, j.slot(t)); err != nil {
			return err
		}
	}
	return j.end(ctx)
}

// retireTarget closes a target that has never served, once.
func (s *Store) retireTarget(ctx context.Context, sl slot) error {
	cond := meta.Cond{Key: sl.Copy(sl.guard), Kind: meta.CondAbsent}
	r, err := s.get(ctx, sl.shard, cond.Key)
	if r != nil {
		var p row.Copy
		if err = row.Decode(r.Key, r.Value, &p); p.Stage == row.Copy_CLOSED {
			return err
		}
		cond.Kind, cond.Version = meta.CondVersion, r.Version
	}
	if err != nil {
		return err
	}
	closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED})
	if err != nil {
		return err
	}
	return s.commit(ctx, sl.shard, &meta.Txn{Conds: []meta.Cond{cond}, Puts: []meta.Put{
		{Key: cond.Key, Value: closed}, {Key: sl.Retired(sl.guard), Value: guardValue(false)},
	}})
}

// abandon removes both sides of a relocation whose bucket was deleted.
func (j *relocation) abandon(ctx context.Context) error {
	for _, p := range append([]*row.Partition{j.Source}, j.Targets...) {
		sl := j.slot(p)
		err := j.s.commit(ctx, sl.shard, &meta.Txn{
			Deletes: [][]byte{sl.Copy(sl.guard)}, Puts: []meta.Put{{Key: sl.Retired(sl.guard), Value: guardValue(false)}},
		})
		if err == nil {
			err = j.s.purge(ctx, sl)
		}
		if err == nil {
			err = j.s.deleteRange(ctx, sl.shard, sl.Header(row.KindGuard), row.Successor(sl.Header(row.KindGuard)))
		}
		if err != nil {
			return err
		}
	}
	return j.end(ctx)
}

func (j *relocation) end(ctx context.Context) error {
	key := row.RelocationKey(j.id)
	return j.s.commit(ctx, directoryShard, &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: j.version}}, Deletes: [][]byte{key}})
}
