package keytxn

import (
	"bytes"
	"context"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// commit commits the change.
func (ch *Change) commit(ctx context.Context) error {
	limits := ch.s.Quotas
	if ch.isRemoval() { // it must pass a full journal
		limits = limits.With(metadb.Options{Removal: true})
	}
	commit := func(txn *meta.Txn) error { return limits.CommitMetered(ctx, ch.Bucket, ch.Partition, ch.Key, txn) }
	if ch.Pass.Writer == writegate.Primary || ch.Pass.Writer == writegate.Returning {
		commit = func(txn *meta.Txn) error { return limits.CommitCopied(ctx, ch.Bucket, ch.Partition, ch.Key, txn) }
	} else if !ch.Rules.Paired || ch.Unrecorded && !ch.Noted {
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

// LogAbsence logs at a primary site that a client has deleted a version which is not there. A former
// primary may still bring it, and the entry makes that a conflict. An empty version is the null version.
func (s *Service) LogAbsence(ctx context.Context, b *catalog.Bucket, key, version string) error {
	pt, o := b.PartitionOf(key), writegate.Object{Bucket: b.Name, BucketID: b.ID, Key: key}
	if version != "" && version != rowconv.NullVersion {
		id, ok := row.ParseVersionID(version)
		if !ok {
			return nil
		}
		o.Version = id
	}
	if m := s.DB.NewestMap(); m == nil || m.Stored&topology.StoresSitePair == 0 || b.Local() {
		return nil
	}
	if g, err := s.Catalog.Gates.Read(ctx, pt.Shard); err != nil || g.Mode != writegate.Open {
		return err
	}
	txn := &meta.Txn{Puts: []meta.Put{writegate.Subject{Object: o}.Changed(s.DB.Now())}}
	return s.Catalog.Gates.Commit(ctx, pt.Shard, &writegate.Write{}, txn, func(txn *meta.Txn) error {
		return s.DB.With(metadb.Options{Removal: true}).Commit(ctx, pt.Shard, txn)
	})
}

// gateWrite derives the log entries and tombstones from the writes themselves, as the feed does.
func (ch *Change) gateWrite() (*writegate.Write, error) {
	w := &writegate.Write{Pass: ch.Pass, Paired: true}
	if ch.Noted { // the copy exists whatever this site's role is, and would be made again without its note
		w.Writer = writegate.Recovery
	}
	// The primary may still have a version that a standby evicts. A tombstone would keep it from returning.
	evicts := (ch.Prepares || ch.Evicts) && ch.Pass.Writer == writegate.Primary
	edits, err := ch.edits()
	for _, e := range edits {
		if e.Same {
			continue
		}
		changed := e.After
		if changed == nil {
			changed = e.Before
		}
		o := ch.Bucket.SubjectOf(ch.Key, changed)
		if ch.Noted {
			w.Log = append(w.Log, o.Noted(ch.At))
			continue
		}
		w.Log = append(w.Log, writegate.Subject{Object: o}.Changed(ch.At))
		stays := func(o objectRow) bool { return bytes.Equal(o.m.Version, e.Before.Version) }
		if e.Before != nil && !evicts && !slices.ContainsFunc(ch.written, stays) {
			w.Tombstones = append(w.Tombstones, ch.Bucket.ObjectOf(ch.Key, e.Before).Tombstone(ch.At))
		}
	}
	return w, err
}
