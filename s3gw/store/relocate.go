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
	"ashlar/s3gw/store/row"
)

// The phases of a split or move; package row describes them. Every call waits for the journal,
// so a recovery finds the shards in a state that an interruption could have left too.

// formerFor is how long a partition remembers a shard that it has left.
const formerFor = 24 * time.Hour

var errOlderRelease = ashlar.E("store: partition", "", ashlar.Denied, errors.New(
	"partitions split and move only when all hosts, gateways and placement members are known to run this release: "+
		"upgrade them, and start or remove hosts that are offline"))

// relocation is the row of a split or move as it was read.
type relocation struct {
	*row.Relocation
	id      ashlar.BucketID
	version uint64
}

func decodeRelocation(r *meta.Row) (*relocation, error) {
	j := &relocation{Relocation: &row.Relocation{}, version: r.Version}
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
	return decodeRelocation(r)
}

// sourceUnder returns the source with one of its guards.
func (j *relocation) sourceUnder(guard uint64) *row.Partition {
	p := proto.CloneOf(j.Source)
	p.Guard, p.Logged = guard, guard == j.LoggedGuard
	return p
}

func (j *relocation) slot(p *row.Partition) slot { return slotAt(j.id, int(j.Number), p) }

func (j *relocation) logged() slot { return j.slot(j.sourceUnder(j.LoggedGuard)) }

// beginRelocation starts to move a partition to one shard, or to split it onto two.
func (s *Store) beginRelocation(ctx context.Context, b *bucket, number int, shards ...ashlar.ShardID) error {
	m, err := s.formed()
	if err != nil {
		return err
	}
	source := b.layout.Partitions[number]
	switch {
	case int(slices.Max(shards)) >= m.StartedShards():
		return invalid("there are %d shards, numbered from 0", m.StartedShards())
	case len(shards) > 1 && (len(b.layout.Partitions) == row.PartitionsMax || source.Depth == row.DepthMax):
		return invalid("a bucket has at most %d partitions, and each splits at most %d times", row.PartitionsMax, row.DepthMax)
	case source.Moves == movesMax:
		return invalid("a partition moves at most %d times", movesMax)
	}
	rec := proto.CloneOf(b.rec)
	nextGuard := func() uint64 { rec.Layout++; return rec.Layout }
	j := &relocation{id: b.ID, Relocation: &row.Relocation{
		Format: row.Format, Bucket: b.Name, Number: uint32(number), Source: source, StartedNs: s.now().UnixNano(),
		LoggedGuard: nextGuard(), SpareGuard: nextGuard(),
	}}
	taken := slices.Clone(b.layout.Partitions)
	for i, shard := range shards {
		t := &row.Partition{
			Shard: uint32(shard), Guard: nextGuard(), Root: source.Root, Depth: source.Depth + uint32(len(shards)-1),
			Bits: source.Bits | uint32(i)<<source.Depth, Parent: source.Parent, Moves: source.Moves + 1,
		}
		if i > 0 {
			t.Parent = uint32(number)
		}
		for slices.ContainsFunc(taken, func(p *row.Partition) bool { return p.Shard == t.Shard && p.Slot == t.Slot }) {
			t.Slot++
		}
		if t.Slot > 0xff {
			return invalid("shard %d has 256 partitions of the bucket: add shards", shard)
		}
		j.Targets, taken = append(j.Targets, t), append(taken, t)
	}
	if err := s.excludeOlderReleases(ctx); err != nil {
		return err
	}
	rec.Partitions, rec.Format = b.layout.Partitions, row.FormatWithPartitions
	return s.saveRelocation(meta.WithJournaled(ctx, true), j, b, rec)
}

// excludeOlderReleases succeeds when none runs, and none can join the cluster any more.
func (s *Store) excludeOlderReleases(ctx context.Context) error {
	switch m := s.maps(); {
	case m.PartitionsMove && m.PartitionsMoved:
		return nil
	case m.PartitionsMove && s.beginPartitionMoves != nil:
		return s.beginPartitionMoves(ctx)
	}
	return errOlderRelease
}

// saveRelocation writes the row, and with it a bucket's record if rec is not nil. A
// *meta.ConditionError says that either has changed.
func (s *Store) saveRelocation(ctx context.Context, j *relocation, b *bucket, rec *row.Bucket) error {
	key := row.RelocationKey(j.id)
	value, err := row.Encode(j.Relocation)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: j.version}}, Puts: []meta.Put{{Key: key, Value: value}}}
	if j.version == 0 {
		txn.Conds[0].Kind = meta.CondAbsent
	}
	if rec != nil && err == nil {
		defer s.buckets.drop(b.Name)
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
	return s.commit(ctx, directoryShard, txn)
}

// useReserve lets a step after the fence into a full state directory, which accepts transactions
// that delete: the partition serves nothing until the switch ends. The fence has removed the guard.
func useReserve(txn *meta.Txn, source slot) {
	txn.Deletes = append(txn.Deletes, source.Guard(source.guard))
}

// enterPhase ends a phase. The partitions, if any, take the place of the source.
func (s *Store) enterPhase(ctx context.Context, j *relocation, b *bucket, phase row.Relocation_Phase, partitions ...*row.Partition) error {
	var rec *row.Bucket
	if len(partitions) > 0 {
		rec = proto.CloneOf(b.rec)
		rec.Partitions[j.Number] = partitions[0]
		rec.Partitions, rec.Layout = append(rec.Partitions, partitions[1:]...), rec.Layout+1
	}
	j.Phase, j.Error = phase, ""
	return s.saveRelocation(ctx, j, b, rec)
}

// Relocate completes the split or move in a bucket, if there is one. Gateways do that by
// themselves (RunPartitions); any number of calls may run at once.
func (s *Store) Relocate(ctx context.Context, id ashlar.BucketID) error {
	for n := 0; ; n++ {
		done, err := s.advance(ctx, id, false)
		if _, _, overtaken := conditionAt(err); overtaken && pause(ctx, n) {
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
	ctx, cancel := context.WithTimeout(context.WithValue(context.WithoutCancel(ctx), followingKey{}, nil), metaTimeout)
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
		return false, s.abandon(ctx, j)
	}
	switch j.Phase {
	case row.Relocation_PREPARING:
		err = s.prepare(ctx, j, b)
	case row.Relocation_COPYING:
		err = s.copyPartition(ctx, j, b)
	case row.Relocation_SWITCHING:
		err = s.switchPartition(ctx, j, b)
	case row.Relocation_CANCELLING:
		spare := j.sourceUnder(j.SpareGuard)
		if err = s.dropGuard(ctx, b, j.slot(j.Source)); err == nil {
			err = s.addGuard(ctx, j.logged(), j.slot(spare))
		}
		if err == nil {
			err = s.enterPhase(ctx, j, b, row.Relocation_DISCARDING, spare)
		}
	case row.Relocation_CLEANING:
		if err = s.checkTargets(ctx, j); err == nil {
			err = s.purge(ctx, j.logged())
		}
		if err == nil {
			err = s.endRelocation(ctx, j)
		}
	case row.Relocation_DISCARDING:
		if err = s.dropGuard(ctx, b, j.logged()); err == nil {
			err = s.discardTargets(ctx, j)
		}
	default:
		err = invalid("phase %d of a split or move needs a newer release", j.Phase)
	}
	return false, err
}

// prepare makes writers log. Until the first guard is dropped both are valid, so nobody waits.
func (s *Store) prepare(ctx context.Context, j *relocation, b *bucket) error {
	if err := s.addGuard(ctx, j.slot(j.Source), j.logged()); err != nil {
		return err
	}
	return s.enterPhase(ctx, j, b, row.Relocation_COPYING, j.sourceUnder(j.LoggedGuard))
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

func (s *Store) copyPartition(ctx context.Context, j *relocation, b *bucket) error {
	if err := s.dropGuard(ctx, b, j.slot(j.Source)); err != nil {
		return err
	}
	if b.reads().Follower { // a view that is older would let a follower hide a session's writes
		sleep(ctx, cacheFor)
	}
	if err := s.fill(ctx, j, b, false); err != nil {
		return err
	}
	if err := s.excludeOlderReleases(ctx); err != nil { // again, as the map may be from a backup
		return err
	}
	return s.enterPhase(ctx, j, b, row.Relocation_SWITCHING)
}

// switchPartition is the pause: from the fence until the bucket names the targets.
func (s *Store) switchPartition(ctx context.Context, j *relocation, b *bucket) error {
	source, began := j.logged(), time.Now()
	err := s.commitIn(ctx, source, &meta.Txn{
		Deletes: [][]byte{source.Guard(source.guard)}, Puts: []meta.Put{{Key: source.Retired(source.guard), Value: guardValue(false)}},
	})
	if err == nil || err == ErrRelocated {
		err = s.fill(ctx, j, b, true)
	}
	if err != nil {
		return err
	}
	now := s.now()
	former := slices.DeleteFunc(slices.Clone(j.Source.Former), func(f *row.Former) bool {
		return f.Shard == j.Source.Shard || now.Sub(fromNS(f.UntilNs)) > formerFor
	})
	former = append(former, &row.Former{Shard: j.Source.Shard, UntilNs: now.UnixNano()})
	for _, t := range j.Targets {
		t.Former = former
	}
	if err := s.enterPhase(ctx, j, b, row.Relocation_CLEANING, j.Targets...); err != nil {
		return err
	}
	paused := time.Since(began)
	for was := s.stats.longestPause.Load(); was < int64(paused) && !s.stats.longestPause.CompareAndSwap(was, int64(paused)); {
		was = s.stats.longestPause.Load()
	}
	s.log.Info("store: a partition was split or moved", "bucket", j.Bucket, "partition", j.Number, "targets", len(j.Targets),
		"took", now.Sub(fromNS(j.StartedNs)), "pause", paused)
	return nil
}

// incompleteCopy is the cursor of a target that was opened by a recovery, not by the end of its copy.
const incompleteCopy = "incomplete"

// checkTargets keeps the source from being purged while it may have the only copy of a row.
func (s *Store) checkTargets(ctx context.Context, j *relocation) error {
	for _, t := range j.Targets {
		sl, p := j.slot(t), &row.Copy{}
		r, err := s.get(ctx, sl.shard, sl.Copy(sl.guard))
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
func (s *Store) discardTargets(ctx context.Context, j *relocation) error {
	log := j.logged().Series(row.KindRedo, j.LoggedGuard)
	if err := s.deleteRange(ctx, ashlar.ShardID(j.Source.Shard), log, row.Successor(log)); err != nil {
		return err
	}
	for _, t := range j.Targets {
		if err := s.retireTarget(ctx, j.slot(t)); err != nil {
			return err
		}
		if err := s.purge(ctx, j.slot(t)); err != nil {
			return err
		}
	}
	return s.endRelocation(ctx, j)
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
func (s *Store) abandon(ctx context.Context, j *relocation) error {
	for _, p := range append([]*row.Partition{j.Source}, j.Targets...) {
		sl := j.slot(p)
		err := s.commit(ctx, sl.shard, &meta.Txn{
			Deletes: [][]byte{sl.Copy(sl.guard)}, Puts: []meta.Put{{Key: sl.Retired(sl.guard), Value: guardValue(false)}},
		})
		if err == nil {
			err = s.purge(ctx, sl)
		}
		if err == nil {
			err = s.deleteRange(ctx, sl.shard, sl.Header(row.KindGuard), row.Successor(sl.Header(row.KindGuard)))
		}
		if err != nil {
			return err
		}
	}
	return s.endRelocation(ctx, j)
}

func (s *Store) endRelocation(ctx context.Context, j *relocation) error {
	key := row.RelocationKey(j.id)
	return s.commit(ctx, directoryShard, &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: j.version}}, Deletes: [][]byte{key}})
}
