package store

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// How the writes of a paired cluster pass the gate of their shard, and what they log for the
// other site. Package gate has the rows.

// The rejections of a paired cluster. Nothing was applied.
var (
	ErrStandby    = gate.ErrStandby
	ErrSitePaused = gate.ErrPaused
)

// SettingKept marks the copy of a bucket that the primary site has deleted.
const SettingKept = "site-kept"

// local reports whether the bucket belongs to this site alone. Each site has an audit log of its own.
func (b *bucket) local() bool {
	return slices.ContainsFunc(b.rec.Settings, func(m *row.Setting) bool { return m.Name == SettingKept || m.Name == SettingAuditLog })
}

// commitBucket commits a transaction that changes what clients see of a bucket's record.
func (s *Store) commitBucket(ctx context.Context, pass gate.Pass, b *bucket, txn *meta.Txn) error {
	if b.local() {
		pass = gate.Pass{Writer: gate.Recovery}
	}
	w := &gate.Write{Pass: pass}
	if pass.Writer != gate.Returning { // the other site has that already
		w.Log = []meta.Put{gate.Subject{Row: row.BucketKey(b.Name)}.Changed(s.now())}
	}
	return s.gates.Commit(ctx, directoryShard, w, txn, func(txn *meta.Txn) error { return s.commit(ctx, directoryShard, txn) })
}

// commit commits the change.
func (ch *change) commit(ctx context.Context) error {
	commit := func(txn *meta.Txn) error { return ch.s.commitMetered(ctx, ch.of, ch.sl, ch.key, txn) }
	if ch.pass.Writer == gate.Primary || ch.pass.Writer == gate.Returning {
		commit = func(txn *meta.Txn) error { return ch.s.commitCopied(ctx, ch.of, ch.sl, ch.key, txn) }
	} else if !ch.life.paired || ch.unrecorded {
		return commit(&ch.Txn)
	}
	if ch.of.local() {
		return commit(&ch.Txn)
	}
	w, err := ch.gateWrite()
	if err != nil {
		return err
	}
	return ch.s.gates.Commit(ctx, ch.sl.shard, w, &ch.Txn, commit)
}

// commitCopied is commitMetered for what the other site has admitted. No quota rejects it.
func (s *Store) commitCopied(ctx context.Context, b *bucket, sl slot, key string, txn *meta.Txn) error {
	err := s.commitKey(ctx, sl, key, txn)
	if g := growthOf(txn); err == nil && s.meter != nil && g != (growth{}) {
		s.meter.Changed(b.Owner, b.Name, 0, g.bytes)
	}
	return err
}

// gateWrite derives the log entries and tombstones from the writes themselves, as the feed does.
func (ch *change) gateWrite() (*gate.Write, error) {
	w := &gate.Write{Pass: ch.pass, Paired: true}
	// The primary may still have a version that a standby evicts. A tombstone would keep it from returning.
	evicts := ch.prepares && ch.pass.Writer == gate.Primary
	edits, err := ch.edits()
	for _, e := range edits {
		if e.Same {
			continue
		}
		changed := e.After
		if changed == nil {
			changed = e.Before
		}
		w.Log = append(w.Log, gate.Subject{Object: ch.of.subjectOf(ch.key, changed)}.Changed(ch.at))
		stays := func(o objectRow) bool { return bytes.Equal(o.m.Version, e.Before.Version) }
		if e.Before != nil && !evicts && !slices.ContainsFunc(ch.written, stays) {
			w.Tombstones = append(w.Tombstones, ch.of.objectOf(ch.key, e.Before).Tombstone(ch.at))
		}
	}
	return w, err
}

// objectOf names a version by its id.
func (b *bucket) objectOf(key string, m *row.Object) gate.Object {
	return gate.Object{Bucket: b.Name, BucketID: b.ID, Key: key, Version: VersionID(m.Version)}
}

// subjectOf names a version as the log does. All null versions of a key are one subject, so that
// one replaces the other at the standby in one transaction too.
func (b *bucket) subjectOf(key string, m *row.Object) gate.Object {
	o := b.objectOf(key, m)
	if m.NullVersion {
		o.Version = VersionID{}
	}
	return o
}

// noteConditions marks a new version whose conditions another site may break.
func (ch *change) noteConditions(m *row.Object, c Conditions) {
	if c.Replica == nil && len(c.IfMatch)+len(c.IfNoneMatch) > 0 && (ch.life.paired || ch.of.replication != nil) {
		m.Replication = &row.Replication{Conditional: true}
	}
}

// conflict returns a conflict about the change's key. The values tell it from others of its kind.
func (ch *change) conflict(kind string, values ...any) *replication.Conflict {
	id := replication.ConflictID(append([]any{kind, ch.of.ID, ch.key}, values...)...)
	return &replication.Conflict{ID: id, Kind: kind, Found: ch.at, Bucket: ch.bucket, Key: ch.key}
}

func conflictVersion(m *row.Object, remote bool) *replication.ConflictVersion {
	v := &replication.ConflictVersion{ID: VersionID(m.Version).String(), Null: m.NullVersion, Modified: fromNS(m.ModifiedNs),
		Bytes: m.Bytes, DeleteMarker: m.DeleteMarker, Remote: remote}
	if !m.DeleteMarker {
		v.ETag = etag(m.EtagMd5, m.EtagParts)
	}
	return v
}

// report adds a conflict to a transaction.
func report(txn *meta.Txn, c *replication.Conflict) error {
	c.Found = c.Found.Truncate(time.Millisecond)
	value, err := json.Marshal(c)
	txn.Puts = append(txn.Puts, meta.Put{Key: gate.Key(gate.SortConflict, []byte(c.ID)...), Value: value})
	return err
}

// reportCovered reports a replica of two-way replication that arrives below a version which a
// client wrote here. That client cannot have seen it. Of any two such writes, one arrives below the
// other, so one of the sites notices.
func (ch *change) reportCovered(m *row.Object) error {
	cur := ch.cur.row
	if ch.of.replication == nil || ch.replica.Imported || cur.Replication.GetReplica() {
		return nil
	}
	c := ch.conflict(replication.ConflictWrite, m.Version)
	c.Current, c.Other = conflictVersion(cur, false), conflictVersion(m, true)
	c.Conditional = cur.Replication.GetConditional() || m.Replication.GetConditional()
	return report(&ch.Txn, c)
}
