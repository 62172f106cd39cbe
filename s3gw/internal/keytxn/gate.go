package keytxn

import (
	"bytes"
	"context"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/internal/metadb"
)

// commit commits the change.
func (ch *Change) commit(ctx context.Context) error {
	limits := ch.s.Quotas
	if ch.isRemoval() { // it must pass a full journal
		limits = limits.With(metadb.Options{Removal: true})
	}
	commit := func(txn *meta.Txn) error { return limits.CommitMetered(ctx, ch.Bucket, ch.Partition, ch.Key, txn) }
	if ch.Pass.Writer == gate.Primary || ch.Pass.Writer == gate.Returning {
		commit = func(txn *meta.Txn) error { return limits.CommitCopied(ctx, ch.Bucket, ch.Partition, ch.Key, txn) }
	} else if !ch.Rules.Paired || ch.Unrecorded {
		return commit(&ch.Txn)
	}
	if ch.Bucket.Local() {
		return commit(&ch.Txn)
	}
	w, err := ch.gateWrite()
	if err != nil {
		return err
	}
	return ch.s.Catalog.Gates.Commit(ctx, ch.Partition.Shard, w, &ch.Txn, commit)
}

// gateWrite derives the log entries and tombstones from the writes themselves, as the feed does.
func (ch *Change) gateWrite() (*gate.Write, error) {
	w := &gate.Write{Pass: ch.Pass, Paired: true}
	// The primary may still have a version that a standby evicts. A tombstone would keep it from returning.
	evicts := ch.Prepares && ch.Pass.Writer == gate.Primary
	edits, err := ch.edits()
	for _, e := range edits {
		if e.Same {
			continue
		}
		changed := e.After
		if changed == nil {
			changed = e.Before
		}
		w.Log = append(w.Log, gate.Subject{Object: ch.Bucket.SubjectOf(ch.Key, changed)}.Changed(ch.At))
		stays := func(o objectRow) bool { return bytes.Equal(o.m.Version, e.Before.Version) }
		if e.Before != nil && !evicts && !slices.ContainsFunc(ch.written, stays) {
			w.Tombstones = append(w.Tombstones, ch.Bucket.ObjectOf(ch.Key, e.Before).Tombstone(ch.At))
		}
	}
	return w, err
}
