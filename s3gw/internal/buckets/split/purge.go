package split

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// The end of a split or move: deleting the side that does not serve.

// incompleteCopy is the cursor of a target that was opened by a recovery, not by the end of its copy.
const incompleteCopy = "incomplete"

func isComplete(p *row.Copy) bool {
	return p.Stage == row.Copy_CLOSED && string(p.Cursor) != incompleteCopy
}

// checkTargets keeps the source from being purged while it may have the only copy of a row.
func (op *Operation) checkTargets(ctx context.Context) error {
	for _, t := range op.Targets {
		pt, p := op.Partition(t), &row.Copy{}
		r, err := op.s.DB.Get(ctx, pt.Shard, pt.Copy(pt.GuardID))
		if r != nil {
			err = row.Decode(r.Key, r.Value, p)
		}
		if err != nil {
			return err
		}
		if !isComplete(p) {
			return ashlar.E("store: partition", op.Bucket, ashlar.Corrupt, fmt.Errorf(
				"shard %d has lost rows that were copied to it, so shard %d keeps the originals", t.Shard, op.Source.Shard))
		}
	}
	return nil
}

// purgedKinds are those of the rows that a purge deletes, in its order.
var purgedKinds = []byte{
	row.KindSubscription, row.KindChange, row.KindCounter, row.KindOpen, row.KindClosed, row.KindObject, row.KindManifest,
	row.KindUpload, row.KindPart, row.KindDone, row.KindDerived, row.KindRedo, row.KindMark,
}

// purge deletes the rows of a retired slot. Each transaction requires that it still is: afterwards
// it may hold another partition.
func (s *Splitter) purge(ctx context.Context, pt metadb.Partition) error {
	retired := meta.Cond{Key: pt.Retired(pt.GuardID), Kind: meta.CondExists}
	for _, kind := range purgedKinds {
		req := meta.ScanRequest{Start: pt.Header(kind), End: row.Successor(pt.Header(kind)), Limit: batchRows / 2}
		req.KeysOnly = kind != row.KindObject && kind != row.KindUpload // those rows name their agenda entries
		for req.Start != nil {
			s.switches.Yield(ctx)
			page, err := s.DB.Scan(ctx, pt.Shard, req)
			txn, sizeBytes := &meta.Txn{Conds: []meta.Cond{retired}}, 0
			for i := range page.Rows {
				sizeBytes += len(page.Rows[i].Key)
				if sizeBytes > BatchBytes {
					page.Next = page.Rows[i].Key
					break
				}
				txn.Deletes = append(txn.Deletes, page.Rows[i].Key)
				if agenda, _, _ := companions(pt, &page.Rows[i]); agenda != nil { // others are dropped when due
					txn.Deletes = append(txn.Deletes, agenda)
				}
			}
			if len(txn.Deletes) > 0 {
				err = s.DB.Commit(ctx, pt.Shard, txn)
			}
			if _, _, purged := metadb.ConditionAt(err); purged {
				return nil
			} else if err != nil {
				return err
			}
			req.Start = page.Next
		}
	}
	return s.DB.Commit(ctx, pt.Shard, &meta.Txn{Deletes: [][]byte{retired.Key}})
}

// discardTargets ends a split that was cancelled.
func (op *Operation) discardTargets(ctx context.Context) error {
	log := op.LoggedSource().Series(row.KindRedo, op.LoggedGuard)
	if err := op.s.DB.DeleteRange(ctx, ashlar.ShardID(op.Source.Shard), log, row.Successor(log)); err != nil {
		return err
	}
	for _, t := range op.Targets {
		if err := op.s.retireTarget(ctx, op.Partition(t)); err != nil {
			return err
		}
		if err := op.s.purge(ctx, op.Partition(t)); err != nil {
			return err
		}
	}
	return op.end(ctx)
}

// retireTarget closes a target that has never served, once.
func (s *Splitter) retireTarget(ctx context.Context, pt metadb.Partition) error {
	cond := meta.Cond{Key: pt.Copy(pt.GuardID), Kind: meta.CondAbsent}
	r, err := s.DB.Get(ctx, pt.Shard, cond.Key)
	if r != nil {
		var p row.Copy
		err = row.Decode(r.Key, r.Value, &p)
		if p.Stage == row.Copy_CLOSED {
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
	return s.DB.Commit(ctx, pt.Shard, &meta.Txn{Conds: []meta.Cond{cond}, Puts: []meta.Put{
		{Key: cond.Key, Value: closed}, {Key: pt.Retired(pt.GuardID), Value: guardValue(false)},
	}})
}

// abandon removes both sides of a split whose bucket was deleted.
func (op *Operation) abandon(ctx context.Context) error {
	for _, p := range append([]*row.Partition{op.Source}, op.Targets...) {
		pt := op.Partition(p)
		err := op.s.DB.Commit(ctx, pt.Shard, &meta.Txn{
			Deletes: [][]byte{pt.Copy(pt.GuardID)}, Puts: []meta.Put{{Key: pt.Retired(pt.GuardID), Value: guardValue(false)}},
		})
		if err == nil {
			err = op.s.purge(ctx, pt)
		}
		if err == nil {
			err = op.s.DB.DeleteRange(ctx, pt.Shard, pt.Header(row.KindGuard), row.Successor(pt.Header(row.KindGuard)))
		}
		if err != nil {
			return err
		}
	}
	return op.end(ctx)
}

func (op *Operation) end(ctx context.Context) error {
	key := op.Key()
	return op.s.DB.Commit(ctx, metadb.DirectoryShard, &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: op.version}}, Deletes: [][]byte{key}})
}
