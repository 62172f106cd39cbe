package store

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// The end of a split or move: deleting the side that does not serve.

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
			s.switches.Yield(ctx)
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
	key := j.key()
	return j.s.commit(ctx, directoryShard, &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: j.version}}, Deletes: [][]byte{key}})
}
