package split

// A damaged journal keeps later steps of a split without earlier ones, which no crash can do. The bucket's
// record may then name a source that is fenced or purged, and the rows may be in targets that nothing names.

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Damage says which shards a recovery has given rows that may not fit those of the others.
type Damage struct {
	Shards []ashlar.ShardID
	// Forked says that the directory has had two histories. It then counts as damaged, and an earlier recovery
	// may have reopened a source that has left in the other one.
	Forked bool
	// Misplaced has the results of Splitter.Misplaced by bucket name. They count only in the result of In.
	Misplaced map[string][]ashlar.ShardID
}

// In returns the damage that counts for a bucket. If a partition is misplaced, nothing tells whether its shard or
// the directory is the older side, so both count as damaged.
func (d Damage) In(bucket string) Damage {
	if shards := d.Misplaced[bucket]; len(shards) > 0 {
		d.Shards = slices.Concat(d.Shards, shards, []ashlar.ShardID{metadb.DirectoryShard})
	}
	return d
}

// Affects reports whether the directory or one of the shards is damaged.
func (d Damage) Affects(shards ...ashlar.ShardID) bool {
	return d.Forked || slices.ContainsFunc(d.Shards, func(id ashlar.ShardID) bool { return id == metadb.DirectoryShard || slices.Contains(shards, id) })
}

// hasShard reports whether the shard itself is damaged.
func (d Damage) hasShard(id ashlar.ShardID) bool {
	return slices.Contains(d.Shards, id) || d.Forked && id == metadb.DirectoryShard
}

var errRecovering = ashlar.E("store: partition", "", ashlar.Busy, errors.New("splits and moves wait until `ashlar recover` has ended"))

// waitsForRecovery reports whether the split must not advance, because a recovery has yet to examine it. It could
// fence a source whose writes its targets lack. A switch that has done so goes on, as requests wait for it.
func (op *Operation) waitsForRecovery(ctx context.Context) (bool, error) {
	if op.s.DB.Maps == nil {
		return false, nil
	}
	if m := op.s.DB.Maps(); m == nil || m.Restore.Unfinished.ID.IsZero() {
		return false, nil
	}
	if op.Phase != row.Relocation_SWITCHING {
		return true, nil
	}
	source := op.LoggedSource()
	_, err := op.s.DB.GetIn(ctx, source, source.Header(row.KindOpen))
	if err == storeerr.ErrPartitionMoved {
		return false, nil
	}
	return err == nil, err
}

// Misplaced returns the shards on which a partition of a bucket rejects the guard that the record names, although no
// switch explains that. No crash leaves this, so that shard or the directory has lost a step of a split.
// A *meta.ConditionError says that the record has changed.
func (s *Splitter) Misplaced(ctx context.Context, b *catalog.Bucket) (shards []ashlar.ShardID, err error) {
	var fenced []metadb.Partition
	for _, pt := range b.Partitions() {
		if _, err := s.DB.GetIn(ctx, pt, pt.Header(row.KindOpen)); err == storeerr.ErrPartitionMoved {
			fenced = append(fenced, pt)
		} else if err != nil {
			return nil, err
		}
	}
	if len(fenced) == 0 {
		return nil, nil
	}
	running, err := s.RunningIn(ctx, b.ID)
	if err != nil {
		return nil, err
	}
	for _, pt := range fenced {
		switches := func(op *Operation) bool { return op.Phase == row.Relocation_SWITCHING && op.occupies(pt.Place) }
		if !slices.ContainsFunc(running, switches) {
			shards = append(shards, pt.Shard)
		}
	}
	if len(shards) == 0 {
		return nil, nil
	}
	// A sound split drops a guard of the record only in its switch, which ends by changing the record.
	if err := s.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Conds: []meta.Cond{unchanged(b)}}); err != nil {
		return nil, err
	}
	return shards, nil
}

// Reopen makes a partition serve where the record has it, unless a sound switch has fenced it. It ends a split
// that could still miss writes: the source may repeat the numbers of its redo log, or a target may be closed
// already. It leaves a split alone that has no rows on a damaged shard. It reports whether it changed anything.
// A *meta.ConditionError says that the record or the split has changed.
func (s *Splitter) Reopen(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, damage Damage) (changed bool, err error) {
	_, err = s.DB.GetIn(ctx, pt, pt.Header(row.KindOpen))
	if err == storeerr.ErrPartitionMoved {
		if changed, err = s.RestoreGuard(ctx, b, pt); err == nil && !changed {
			err = storeerr.ErrPartitionMoved
		}
	}
	fenced := err == storeerr.ErrPartitionMoved
	if err != nil && !fenced {
		return false, err
	}
	running, err := s.RunningIn(ctx, b.ID)
	if err != nil {
		return changed, err
	}
	leaveZero := false // to a cancellation that drops it
	for _, op := range running {
		if op.isMerge() {
			if damage.Affects(op.shards()...) {
				if gaveUp, err := op.reopenMerge(ctx, b, damage); gaveUp || err != nil {
					return changed || gaveUp, err
				}
			}
			if op.occupies(pt.Place) && (op.Phase < row.Relocation_CLEANING || !damage.Affects(op.shards()...)) {
				return changed, nil
			}
			continue
		}
		if min(int(op.Number), len(b.Layout.Partitions)-1) != pt.Number { // the record may lack its partition
			continue
		}
		if !damage.Affects(op.shards()...) {
			return changed, nil
		}
		agrees := op.check(b) == nil
		purged, err := s.lacksMarkers(ctx, pt)
		if err != nil {
			return changed, err
		}
		switched, err := op.allTargetsServe(ctx)
		if err != nil {
			return changed, err
		}
		slot, err := s.readSlot(ctx, pt.Place)
		if err != nil {
			return changed, err
		}
		closed, err := op.hasClosedTarget(ctx)
		switch {
		case err != nil:
			return changed, err
		case agrees && op.Phase >= row.Relocation_CLEANING: // the record names the side that stays
			leaveZero = leaveZero || op.Phase == row.Relocation_CANCELLING && op.Source.Guard == 0
			continue
		case damage.Forked && fenced && slot.serves(): // it was reopened, and has writes that are in no redo log
		case agrees && op.Phase == row.Relocation_SWITCHING && fenced && (!purged || switched):
			return changed, nil
		case agrees && op.Phase == row.Relocation_COPYING && fenced && switched: // requests complete only a switch
			return true, op.enterPhase(ctx, b, row.Relocation_SWITCHING)
		case agrees && op.Phase == row.Relocation_COPYING && !fenced && !purged && !closed:
			return true, op.enterPhase(ctx, b, row.Relocation_CANCELLING)
		case agrees && op.Phase == row.Relocation_SWITCHING && !fenced && !purged && !closed && !damage.hasShard(pt.Shard):
			return true, op.cancelSwitch(ctx, b) // no target has served, so they have only what the source has had
		}
		return true, op.giveUp(ctx, b, pt)
	}
	if !fenced {
		dropped, err := s.dropEarlierGuards(ctx, pt, leaveZero)
		return changed || dropped, err
	}
	// A switch ends by changing the record. So if that is unchanged, none has ended since the look at the guard.
	if err := s.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Conds: []meta.Cond{unchanged(b)}}); err != nil {
		return false, err
	}
	return true, s.leaveOnlyGuard(ctx, pt)
}

// cancelSwitch takes back a switch, unless it has fenced its source by now. The source gets the spare guard
// first, so that it serves after the cancellation even if a late step fences it.
func (op *Operation) cancelSwitch(ctx context.Context, b *catalog.Bucket) error {
	source := op.LoggedSource()
	err := op.s.DB.CommitIn(ctx, source, &meta.Txn{Puts: []meta.Put{{Key: source.Guard(op.SpareGuard), Value: guardValue(false)}}})
	switch err {
	case nil:
		return op.enterPhase(ctx, b, row.Relocation_CANCELLING)
	case storeerr.ErrPartitionMoved:
		return nil
	}
	return err
}

// EndSwitches follows Reopen. It tries to complete the switches that have fenced their source, because nothing can
// be added to those partitions meanwhile, and no gateway may run. Gateways repeat what fails, and report it.
func (s *Splitter) EndSwitches(ctx context.Context, id ashlar.BucketID) {
	running, _ := s.RunningIn(ctx, id)
	for _, op := range running {
		if op.Phase != row.Relocation_SWITCHING {
			continue
		}
		source := op.LoggedSource()
		if _, err := s.DB.GetIn(ctx, source, source.Header(row.KindOpen)); err == storeerr.ErrPartitionMoved {
			_, _ = s.Advance(ctx, op.Key(), true)
		}
	}
}

// Incomplete is a split that waits in CLEANING for ever, because a recovery has opened some of its targets. It is
// neither purged nor removed: its source may have the only copy of a row, and nothing else points to that.
type Incomplete struct {
	Bucket string
	Source ashlar.ShardID
}

// Incomplete returns such splits of all buckets.
func (s *Splitter) Incomplete(ctx context.Context) (all []Incomplete, err error) {
	running, err := s.Running(ctx)
	if err != nil {
		return nil, err
	}
	for _, op := range running {
		if op.Phase != row.Relocation_CLEANING {
			continue
		}
		if err := op.checkTargets(ctx); ashlar.Is(err, ashlar.Corrupt) {
			all = append(all, Incomplete{op.Bucket, ashlar.ShardID(op.Source.Shard)})
		} else if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// shards returns those of the source, and of the targets or the successor.
func (op *Operation) shards() []ashlar.ShardID {
	all := []ashlar.ShardID{ashlar.ShardID(op.Source.Shard)}
	if op.isMerge() {
		return append(all, ashlar.ShardID(op.Successor.Shard))
	}
	for _, t := range op.Targets {
		all = append(all, ashlar.ShardID(t.Shard))
	}
	return all
}

func unchanged(b *catalog.Bucket) meta.Cond {
	return meta.Cond{Key: row.BucketKey(b.Name), Kind: meta.CondVersion, Version: b.Version}
}

// giveUp removes a split and keeps its targets, which may have the only copy of a row. The partitions serve afterwards.
// The source gets the spare guard, so that a late step of the switch cannot fence it. So does the successor of a merge.
func (op *Operation) giveUp(ctx context.Context, b *catalog.Bucket, partitions ...metadb.Partition) error {
	txn := &meta.Txn{
		Conds:   []meta.Cond{unchanged(b), {Key: op.Key(), Kind: meta.CondVersion, Version: op.version}},
		Deletes: [][]byte{op.Key()},
	}
	rec := proto.CloneOf(b.Row)
	rec.Partitions, rec.Layout = slices.Clone(b.Layout.Partitions), max(rec.Layout, op.lastGuard())+1
	for i := range partitions {
		pt := &partitions[i]
		isSource := op.Source.Shard == uint32(pt.Shard) && op.Source.Slot == uint32(pt.Slot.Slot)
		if !isSource && !op.isMerge() || pt.GuardID >= op.SpareGuard {
			continue
		}
		serving := proto.CloneOf(rec.Partitions[pt.Number])
		serving.Guard, serving.Logged = op.SpareGuard, false
		rec.Partitions[pt.Number] = serving
		rec.Format = row.FormatOf(rec)
		value, err := row.Encode(rec)
		if err != nil {
			return err
		}
		txn.Puts = []meta.Put{{Key: row.BucketKey(b.Name), Value: value}}
		pt.GuardID, pt.Logged = op.SpareGuard, false
		// The guard must hold before the record names it, as the repair may be interrupted.
		guard := meta.Put{Key: pt.Guard(pt.GuardID), Value: guardValue(false)}
		if err := op.s.DB.Commit(ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{guard}}); err != nil {
			return err
		}
	}
	defer op.s.Catalog.Forget(b.Name)
	err := op.s.DB.Commit(ctx, metadb.DirectoryShard, txn)
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = op.s.leaveOnlyGuard(ctx, partitions[i])
	}
	return err
}

// lastGuard returns the highest guard that was given out for it.
func (op *Operation) lastGuard() uint64 {
	if op.isMerge() {
		return op.SuccessorGuard
	}
	return op.Targets[len(op.Targets)-1].Guard
}

// leaveOnlyGuard makes a partition's guard hold, and drops the others of its slot. The slot ceases to be retired,
// or another history of the directory would resume its purge.
func (s *Splitter) leaveOnlyGuard(ctx context.Context, pt metadb.Partition) error {
	txn := &meta.Txn{}
	err := s.DB.EachRow(ctx, pt.Shard, pt.Header(row.KindGuard), func(r *meta.Row) error {
		if guard, ok := row.GuardOf(r.Key); ok && (pt.GuardID == 0 || guard != 0 && guard != pt.GuardID) || isRetired(r.Key) {
			txn.Deletes = append(txn.Deletes, r.Key)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if pt.GuardID != 0 {
		txn.Puts = []meta.Put{{Key: pt.Guard(0), Value: guardValue(false)}, {Key: pt.Guard(pt.GuardID), Value: guardValue(pt.Logged)}}
	}
	return s.DB.Commit(ctx, pt.Shard, txn)
}

// dropEarlierGuards completes a giveUp that was interrupted after the removal of its split, and reports whether
// anything was left. No later switch would fence those guards, and the slot could still be retired under one.
// Guard 0 holds until it has a row. A cancellation that drops it also writes the marks, so it may be left to that.
func (s *Splitter) dropEarlierGuards(ctx context.Context, pt metadb.Partition, leaveZero bool) (bool, error) {
	if pt.GuardID == 0 {
		return false, nil
	}
	txn, dropZero := &meta.Txn{}, !leaveZero
	err := s.DB.EachRow(ctx, pt.Shard, pt.Header(row.KindGuard), func(r *meta.Row) error {
		guard, isGuard := row.GuardOf(r.Key)
		if isGuard && guard == 0 {
			dropZero = false
		}
		if isGuard && guard != 0 && guard < pt.GuardID || isRetired(r.Key) && bytes.Compare(r.Key, pt.Retired(pt.GuardID)) < 0 {
			txn.Deletes = append(txn.Deletes, r.Key)
		}
		return nil
	})
	if err != nil || len(txn.Deletes) == 0 && !dropZero {
		return false, err
	}
	txn.Puts = []meta.Put{{Key: pt.Guard(pt.GuardID), Value: guardValue(pt.Logged)}} // tells a reader of the journal that no purge runs
	if dropZero {
		txn.Puts = append(txn.Puts, meta.Put{Key: pt.Guard(0), Value: guardValue(false)})
	}
	if err = s.DB.CommitIn(ctx, pt, txn); err == storeerr.ErrPartitionMoved {
		return false, nil
	}
	return err == nil, err
}

func (op *Operation) hasClosedTarget(ctx context.Context) (bool, error) {
	for _, t := range op.Targets {
		p, err := op.progressOf(ctx, t)
		if err != nil || p.Stage == row.Copy_CLOSED {
			return err == nil, err
		}
	}
	return false, nil
}

// allTargetsServe reports whether each target has ended its copy and has its guard.
func (op *Operation) allTargetsServe(ctx context.Context) (bool, error) {
	for _, t := range op.Targets {
		p, err := op.progressOf(ctx, t)
		if err != nil || !isComplete(p) {
			return false, err
		}
		guard, err := op.s.DB.Get(ctx, ashlar.ShardID(t.Shard), op.Partition(t).Guard(t.Guard))
		if err != nil || guard == nil {
			return false, err
		}
	}
	return true, nil
}

// progressOf returns an empty row for a target whose copy has not begun.
func (op *Operation) progressOf(ctx context.Context, target *row.Partition) (*row.Copy, error) {
	p := &row.Copy{}
	r, err := op.s.DB.Get(ctx, ashlar.ShardID(target.Shard), op.Partition(target).Copy(target.Guard))
	if r != nil {
		err = row.Decode(r.Key, r.Value, p)
	}
	return p, err
}

// lacksMarkers reports whether the purge of a slot has begun. Its targets would get no marker either.
func (s *Splitter) lacksMarkers(ctx context.Context, pt metadb.Partition) (bool, error) {
	for _, kind := range []byte{row.KindOpen, row.KindClosed} {
		if r, err := s.DB.Get(ctx, pt.Shard, pt.Header(kind)); err != nil || r != nil {
			return false, err
		}
	}
	return true, nil
}

// hasLeftovers reports whether the slot of a new target has rows of a split that the metadata has forgotten.
// They would become the target's, or pass for its finished copy.
func (s *Splitter) hasLeftovers(ctx context.Context, target metadb.Partition) (bool, error) {
	prefixes := [][]byte{target.Copy(target.GuardID)}
	for _, kind := range purgedKinds {
		prefixes = append(prefixes, target.Header(kind))
	}
	for _, prefix := range prefixes {
		page, err := s.DB.Scan(ctx, target.Shard, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: 1, KeysOnly: true})
		if err != nil || len(page.Rows) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
