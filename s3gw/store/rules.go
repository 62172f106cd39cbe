package store

import (
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// changeRules changes what every write in a slot must follow, its lifecycle and its feed, by
// compare-and-set. fn may add to the transaction, and may run again.
func (s *Store) changeRules(ctx context.Context, b *bucket, sl slot, fn func(*row.LifecycleMark, *meta.Txn) error) error {
	const condRules = 1
	for n := range attemptsMax {
		old, err := s.readRules(ctx, sl)
		if err != nil {
			return err
		}
		m := &row.LifecycleMark{Lifecycle: rowLifecycle(old.Config), Feed: proto.CloneOf(old.feed), Bucket: b.Name, Owner: b.Owner, Guarded: sl.guard != 0, Paired: old.paired}
		txn := &meta.Txn{Conds: []meta.Cond{condOpen: {Key: sl.Header(row.KindOpen), Kind: meta.CondExists}, condRules: old.cond(sl)}}
		if err := fn(m, txn); err != nil {
			return err
		}
		if old.version == 0 && m.Lifecycle == nil && m.Feed == nil && !m.Guarded && !m.Paired {
			return nil // there is nothing to take away
		}
		if err := putRules(txn, sl, m); err != nil {
			return err
		}
		err = s.commitIn(ctx, sl, txn)
		switch at, _, refused := conditionAt(err); {
		case refused && at == condOpen:
			return s.revive(ctx, b)
		case !refused || at != condRules:
			return err
		}
		_ = backoff.Sleep(ctx, n)
	}
	return errContended
}

// putRules adds the rules of a slot to a transaction, with the mark that writes depend on.
func putRules(txn *meta.Txn, sl slot, m *row.LifecycleMark) error {
	m.Format = row.FormatOf(m)
	for which, m := range map[byte]row.Message{row.MarkLifecycle: &row.Mark{Format: row.Format}, row.MarkRules: m} {
		value, err := row.Encode(m)
		if err != nil {
			return err
		}
		txn.Puts = append(txn.Puts, meta.Put{Key: sl.Mark(which), Value: value})
	}
	return nil
}
