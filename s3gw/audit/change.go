package audit

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// A change is committed together with its record, so that the log misses no change and reports none
// that did not happen. The steps:
//
//  1. NewChange creates the Change from what is known of the request.
//  2. Whoever learns more, such as the id of a new access key, amends the record.
//  3. Change.Commit adds the record to the first transaction that makes the change take effect.
//  4. End returns the record if no transaction took it, and the caller writes it before responding.
//
// The handler of a request gives the Change to a view of the store or the directory. If it writes without
// that view, step 4 still writes the record, but not atomically. Tests over all routes check that none does.

// Change is a request or command whose record is still to be written. Amend, Note and Commit accept
// a nil Change, which stands for work that is not audited.
type Change struct {
	mu     sync.Mutex
	record Record
	// started and committed say that the log has a record with the result Started, or OK.
	started, committed bool
	ended              bool
	admitted           bool
	// bytes is the size of the records that were committed.
	bytes int
}

// NewChange returns a change whose Commit writes the record, once.
func NewChange(r Record) *Change { return &Change{record: r} }

// NewAdmittedChange is NewChange for a request that the log has promised to record.
func NewAdmittedChange(r Record) *Change { return &Change{record: r, admitted: true} }

// Usage returns the change's record without its result, the bytes that Commit has added to the log, and
// whether the change was admitted.
func (c *Change) Usage() (r Record, bytes int, admitted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.record, c.bytes, c.admitted
}

// Note adds a detail to the record.
func (c *Change) Note(name, value string) { c.Amend(func(r *Record) { r.Set(name, value) }) }

// Amend edits the record.
func (c *Change) Amend(edit func(*Record)) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	edit(&c.record)
}

func (c *Change) recordLocked(result string) *Record {
	r := c.record
	r.Time, r.Result, r.Details = time.Now(), result, maps.Clone(r.Details)
	if r.Failed() { // a rejected document can be any file, also one with secrets
		maps.DeleteFunc(r.Details, func(name, _ string) bool { return strings.HasSuffix(name, "Document") || name == "Policy" })
	}
	return &r
}

// End returns the record that the caller must still write, or nil: that of a failure, or of a
// success without a transaction. begun reports that the log has an earlier record of the change.
func (c *Change) End(result string) (r *Record, begun bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended && (!c.committed || result != OK) {
		r = c.recordLocked(result)
	}
	c.ended = true
	return r, c.started || c.committed
}

// Txn returns a transaction of shard 0 that adds only this record to the log.
func (r *Record) Txn() *meta.Txn {
	id := row.NewVersionID(time.Now())
	return &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: row.AuditKey(row.AuditPending, id[:]), Value: r.Append(nil)}}}
}

// Commit is store.Commit, but the record becomes part of the first transaction that writes a bucket's
// or an identity's row. It does not modify txn, except for Seen.
func (c *Change) Commit(ctx context.Context, store meta.Store, shard ashlar.ShardID, txn *meta.Txn) error {
	if c == nil {
		return store.Commit(ctx, shard, txn)
	}
	c.mu.Lock()
	r, started, over := c.recordLocked(OK), c.started, c.committed || c.ended
	c.mu.Unlock()
	switch {
	case over:
	case shard == 0 && (puts(txn, decisive) || slices.ContainsFunc(txn.Deletes, decisive)):
		if r.revokes() || len(txn.Puts) == 0 && !meta.OptionsFor(ctx, store).Journaled {
			store = meta.Bind(store, meta.Options{Removal: true})
		}
		with, record := *txn, r.Txn()
		with.Puts = slices.Concat(txn.Puts, record.Puts)
		err := c.mark(&c.committed, record, store.Commit(ctx, shard, &with))
		txn.Seen = with.Seen
		return err
	case !started && len(txn.Conds) > 0 && puts(txn, func(key []byte) bool { return key[0] == row.KindMark }):
		// Versioning and lifecycle rules take effect partition by partition, before the bucket's row changes.
		r.Result = Started
		record := r.Txn()
		if err := c.mark(&c.started, record, store.Commit(ctx, 0, record)); err != nil {
			return err
		}
	}
	return store.Commit(ctx, shard, txn)
}

// mark sets done if a commit took effect, and returns its result.
func (c *Change) mark(done *bool, record *meta.Txn, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if meta.IgnoreUnsaved(err) == nil {
		*done, c.bytes = true, c.bytes+len(record.Puts[0].Value)
	}
	return err
}

func puts(txn *meta.Txn, match func(key []byte) bool) bool {
	return slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return match(p.Key) })
}

// decisive reports whether writing a row is the commit point of a change. Fallback keys, the
// session secret and the keyring's roster are written by whichever request needs them first.
func decisive(key []byte) bool {
	switch key[0] {
	case row.KindBucket, row.KindRelocation, row.KindAudit:
		return true
	case row.KindIdentity:
		return key[1] != 'f' && key[1] != 's' && key[1] != 'w'
	}
	return false
}

// MayRevoke reports whether the request can be one that revokes access or deletes, by what is known before it is read.
func (r *Record) MayRevoke() bool {
	return r.revokes() || strings.HasPrefix(r.Action, "s3:Delete") ||
		slices.Contains([]string{"admin:SetUserStatus", "admin:SetGroupStatus", "admin:UpdateServiceAccount"}, r.Action)
}

// revokes reports whether the change revokes access, which a full store must allow.
func (r *Record) revokes() bool {
	service, name, _ := strings.Cut(r.Action, ":")
	if service == "s3" {
		return name == "DeleteBucketPolicy" || name == "PutPublicAccessBlock"
	}
	return name == "UpdateAccessKey" && r.Details["Status"] == "Inactive" ||
		slices.ContainsFunc([]string{"Delete", "Detach", "Remove", "Revoke"}, func(verb string) bool { return strings.HasPrefix(name, verb) })
}
