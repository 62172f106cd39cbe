package split

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Complete completes the splits and moves that have begun in a bucket. Gateways do that by
// themselves (Run); any number of calls may run at once.
func (s *Splitter) Complete(ctx context.Context, id ashlar.BucketID) error {
	all, err := s.RunningIn(ctx, id)
	if err != nil {
		return storeerr.Wrap("relocate", id.String(), err)
	}
	var group errgroup.Group
	group.SetLimit(AtOnce(s.DB.Jobs.Shards()))
	for _, op := range all {
		group.Go(func() error { return op.complete(ctx) })
	}
	return group.Wait()
}

// complete takes a split through its remaining phases.
func (op *Operation) complete(ctx context.Context) error {
	for n := 0; ; n++ {
		done, err := op.s.Advance(ctx, op.Key(), false)
		if _, _, overtaken := metadb.ConditionAt(err); overtaken && metadb.Backoff.Sleep(ctx, n) == nil {
			continue
		}
		if done || err != nil {
			return storeerr.Wrap("relocate", op.BucketID.String(), err)
		}
	}
}

// HelpSwitch completes a bucket's switches, whose gateway may have died. It returns at once.
func (s *Splitter) HelpSwitch(ctx context.Context, options metadb.Options, id ashlar.BucketID) {
	if s.DB.Maps == nil {
		return // it only reads
	}
	s = s.With(options)
	s.helpOnce(ctx, id, func(ctx context.Context) {
		all, _ := s.RunningIn(ctx, id) // the request looks at the result
		for _, op := range all {
			if op.Phase == row.Relocation_SWITCHING {
				s.helpOnce(ctx, string(op.Key()), func(ctx context.Context) { _, _ = s.Advance(ctx, op.Key(), true) })
			}
		}
	})
}

// helpOnce runs fn in the background, unless one runs for that subject.
func (s *Splitter) helpOnce(ctx context.Context, subject any, fn func(context.Context)) {
	if _, helping := s.helping.LoadOrStore(subject, nil); helping {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metadb.ReadTimeout)
	s.background.Go(func() {
		defer s.helping.Delete(subject)
		defer cancel()
		fn(ctx)
	})
}

// Advance does one phase, and reports whether there is none left.
func (s *Splitter) Advance(ctx context.Context, key []byte, switchOnly bool) (done bool, err error) {
	s = s.With(metadb.Options{Journaled: true}).With(s.DB.Fence())
	op, err := s.OperationAt(ctx, key)
	if op == nil || switchOnly && op.Phase != row.Relocation_SWITCHING {
		return err == nil, err
	}
	if waits, err := op.waitsForRecovery(ctx); waits || err != nil {
		return false, cmp.Or[error](err, errRecovering)
	}
	b, err := s.Catalog.Read(ctx, op.Bucket)
	switch {
	case err != nil:
		return false, err
	case b == nil || b.ID != op.BucketID:
		return false, op.abandon(ctx)
	case op.Phase > row.Relocation_DISCARDING:
		return false, storeerr.Invalid("phase %d of a split or move needs a newer release", op.Phase)
	}
	if broken := op.check(b); broken != nil {
		if late, err := op.isOvertaken(ctx); late || err != nil {
			return false, err // another gateway ended the phase between the two reads
		}
		return false, s.DB.Violated(op.Bucket, broken)
	}
	if err = op.doPhase(ctx, b); op.isMerge() && (err == errShardWentBack || err == storeerr.ErrPartitionMoved) {
		if late, err := op.isOvertaken(ctx); late || err != nil {
			return false, err // this step is late, and the slots have gone on
		}
	}
	return false, err
}

func (op *Operation) doPhase(ctx context.Context, b *catalog.Bucket) (err error) {
	switch s := op.s; op.Phase {
	case row.Relocation_PREPARING:
		err = op.prepare(ctx, b)
	case row.Relocation_COPYING:
		err = op.copy(ctx, b)
	case row.Relocation_SWITCHING:
		if op.isMerge() {
			return op.mergeOver(ctx, b)
		}
		err = op.switchOver(ctx, b)
	case row.Relocation_CANCELLING:
		spare := op.sourceUnder(op.SpareGuard)
		if err = s.dropGuard(ctx, b, op.Partition(op.Source)); err == nil {
			err = s.addGuard(ctx, op.LoggedSource(), op.Partition(spare))
		}
		if err == nil {
			err = op.enterPhase(ctx, b, row.Relocation_DISCARDING, spare)
		}
	case row.Relocation_CLEANING:
		if err = op.checkTargets(ctx); err == nil {
			err = s.purge(ctx, op.LoggedSource())
		}
		if err == nil {
			err = op.end(ctx)
		}
	case row.Relocation_DISCARDING:
		if err = s.dropGuard(ctx, b, op.LoggedSource()); err == nil {
			err = op.discardTargets(ctx)
		}
	}
	return err
}

// prepare makes writers log. Until the first guard is dropped both are valid, so nobody waits.
func (op *Operation) prepare(ctx context.Context, b *catalog.Bucket) error {
	if err := op.s.addGuard(ctx, op.Partition(op.Source), op.LoggedSource()); err != nil {
		return err
	}
	return op.enterPhase(ctx, b, row.Relocation_COPYING, op.sourceUnder(op.LoggedGuard))
}

// addGuard lets a slot serve under a second guard. If the first is gone, that was done before.
func (s *Splitter) addGuard(ctx context.Context, old, next metadb.Partition) error {
	err := s.DB.CommitIn(ctx, old, &meta.Txn{Puts: []meta.Put{{Key: next.Guard(next.GuardID), Value: guardValue(next.Logged)}}})
	if err == storeerr.ErrPartitionMoved {
		return nil
	}
	return err
}

// dropGuard fences whoever has an older view. The marks fence gateways that know no guards.
func (s *Splitter) dropGuard(ctx context.Context, b *catalog.Bucket, pt metadb.Partition) (err error) {
	for err == nil {
		if pt.GuardID != 0 {
			err = s.DB.CommitIn(ctx, pt, &meta.Txn{Deletes: [][]byte{pt.Guard(pt.GuardID)}})
			continue
		}
		err = s.Catalog.ChangeRules(ctx, b, pt, func(m *row.LifecycleMark, txn *meta.Txn) error {
			m.Guarded, txn.Puts = true, append(txn.Puts, meta.Put{Key: pt.Guard(0), Value: guardValue(false)})
			return nil
		})
	}
	if err == storeerr.ErrPartitionMoved {
		return nil
	}
	return err
}

// copy is the phase COPYING. It first fences the writers that do not log, so that from then on every
// write is either in the rows that it reads or in the redo log.
func (op *Operation) copy(ctx context.Context, b *catalog.Bucket) error {
	if err := op.s.dropGuard(ctx, b, op.Partition(op.Source)); err != nil {
		return err
	}
	if b.Reads().Follower { // a view that is older would let a follower hide a session's writes
		_ = ashlar.Sleep(ctx, catalog.CacheFor) // the copy fails if ctx has ended
	}
	var err error
	if op.isMerge() {
		err = op.handOver(ctx)
	} else {
		err = op.fill(ctx, b, false)
	}
	if err != nil {
		return err
	}
	if err := op.recordFormats(ctx); err != nil { // again, as the map may be from a backup
		return err
	}
	return op.enterPhase(ctx, b, row.Relocation_SWITCHING)
}

// switchOver is the pause: from the fence until the bucket names the targets.
func (op *Operation) switchOver(ctx context.Context, b *catalog.Bucket) error {
	endSwitch := op.s.switches.Begin()
	defer endSwitch()
	source, began := op.LoggedSource(), time.Now()
	err := op.s.DB.CommitIn(ctx, source, fence(source))
	if err == nil || err == storeerr.ErrPartitionMoved {
		err = op.fill(ctx, b, true)
	}
	if err != nil {
		return err
	}
	now := op.s.DB.Now()
	former := slices.DeleteFunc(slices.Clone(op.Source.Former), func(f *row.Former) bool {
		return f.Shard == op.Source.Shard || now.Sub(rowconv.FromNS(f.UntilNs)) > catalog.FormerFor
	})
	former = append(former, &row.Former{Shard: op.Source.Shard, UntilNs: now.UnixNano()})
	for _, t := range op.Targets {
		t.Former = former
	}
	err = op.enterPhase(ctx, b, row.Relocation_CLEANING, op.Targets...)
	if _, _, overtaken := metadb.ConditionAt(err); err != nil && !overtaken { // a request that helped saw only the end of the pause
		return err
	}
	paused := time.Since(began)
	op.s.notePause(paused)
	if err != nil {
		return err
	}
	op.s.DB.Log.Info("store: a partition was split or moved", "bucket", op.Bucket, "partition", op.Number, "targets", len(op.Targets),
		"took", now.Sub(rowconv.FromNS(op.StartedNs)), "pause", paused)
	return nil
}

// fence returns the transaction after which a source never serves again, and may be purged.
func fence(source metadb.Partition) *meta.Txn {
	return &meta.Txn{Deletes: [][]byte{source.Guard(source.GuardID)}, Puts: []meta.Put{{Key: source.Retired(source.GuardID), Value: guardValue(false)}}}
}

// notePause keeps the longest pause in LongestPause.
func (s *Splitter) notePause(paused time.Duration) {
	for {
		longest := s.LongestPause.Load()
		if longest >= int64(paused) || s.LongestPause.CompareAndSwap(longest, int64(paused)) {
			return
		}
	}
}

// guardValue returns the value of a guard row. Logged says that writers under it append to the redo log.
func guardValue(logged bool) []byte {
	value, _ := row.Encode(&row.Guard{Format: row.Format, Logged: logged}) // it has the right format
	return value
}
