package metadb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/s3gw/store/row"
)

// commitAttemptTimeout bounds one try of a commit; the next one carries the
// same request id.
const commitAttemptTimeout = 5 * time.Second

// UnknownError is a commit of which it could not be learnt whether it was
// applied. What the transaction would refer to must not be deleted.
type UnknownError struct{ Err error }

func (e *UnknownError) Error() string {
	return fmt.Sprintf("the outcome of the commit is unknown: %v", e.Err)
}

// Unwrap gives the error its kind, Unavailable, and its cause.
func (e *UnknownError) Unwrap() []error {
	return []error{ashlar.E("store: commit", "", ashlar.Unavailable, nil), e.Err}
}

// Commit applies the transaction. It gives it a fresh request id and repeats
// it under that id until the outcome is known or the deadline passes. It
// returns nil, meta.Unsaved, a *meta.ConditionError, another error when nothing was applied,
// or an *UnknownError. After an attempt without an outcome, only the response
// that the shard remembers is certain, and a recovery forgets those. A caller
// that goes away does not stop it: half of the work is done by then, and an
// outcome is better than none.
func (db *DB) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if err := ctx.Err(); err != nil {
		return ashlar.E("store: commit", "", ashlar.Unavailable, err)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(commitTimeout)
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()

	if err := db.awaitShard(ctx, shard); err != nil {
		return err
	}
	if shard == DirectoryShard && db.BeforeDirectoryCommit != nil {
		after, err := db.BeforeDirectoryCommit(ctx, txn)
		if err != nil {
			return err
		}
		defer after()
	}
	txn.ID = ashlar.RequestID(ashlar.NewID())
	began, unknown := db.NewestMap(), false
	if fence := meta.BoundTo(db.bound(meta.Guard{})).Generation; fence != nil && *fence < GenerationOf(began) {
		return ashlar.E("store: commit", "", ashlar.Unavailable, errRecovered)
	}
	var ours, boots uint64
	var restarted time.Time
	if len(db.options.Confirm) > 0 {
		ours = wire.Boots(began) // of a map from before the confirmation
		boots, restarted = db.otherBoots.get(shard, ours)
	}
	for n := 0; ; n++ {
		for _, confirm := range db.options.Confirm {
			if err := confirm(ctx, restarted); err != nil && unknown {
				return &UnknownError{err}
			} else if err != nil {
				return err
			}
		}
		err := db.tryCommit(ctx, shard, txn, boots)
		if theirs, ok := errors.AsType[*wire.Restarted](err); ok {
			boots, restarted = theirs.Boots, db.otherBoots.learn(shard, ours, theirs.Boots)
			err = ashlar.E("store: commit", "", ashlar.Busy, errors.New(theirs.Error()))
		}
		if session := SessionOf(ctx); err == nil && session != nil {
			session.Note(shard, txn.Seen)
		}
		_, _, rejected := ConditionAt(err)
		if rejected && unknown && (db.NewestMap().RecoveredSince(began, shard) || db.mayHaveWritten(ctx, shard, txn)) {
			return &UnknownError{errRepeatFailed}
		}
		if err == nil || rejected || meta.IsUnsaved(err) {
			return err
		}
		switch ashlar.KindOf(err) {
		case ashlar.Busy:
		case ashlar.Invalid, ashlar.Denied, ashlar.Full:
			if !unknown {
				return err
			}
		default:
			if !unknown {
				db, unknown = db.With(Options{Generation: new(GenerationOf(began))}), true
			}
		}
		if Backoff.Sleep(ctx, n) != nil || unknown && db.NewestMap().RecoveredSince(began, shard) {
			if unknown {
				return &UnknownError{err}
			}
			return err
		}
	}
}

var (
	errRepeatFailed = errors.New("an attempt got no response, and a condition failed when it was repeated")
	errRecovered    = errors.New("metadata was recovered since the request began")
)

// mayHaveWritten checks the rows of a transaction that refer to stripes: its caller deletes those
// if it is told that nothing was applied.
func (db *DB) mayHaveWritten(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) bool {
	for _, put := range txn.Puts {
		if put.Key[0] == row.KindObject || put.Key[0] == row.KindPart {
			if r, err := db.Get(ctx, shard, put.Key); err != nil || r != nil && bytes.Equal(r.Value, put.Value) {
				return true
			}
		}
	}
	return false
}

func (db *DB) tryCommit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn, boots uint64) error {
	ctx, cancel := context.WithTimeout(ctx, commitAttemptTimeout)
	defer cancel()
	return db.options.Audit.Commit(ctx, meta.Bind(db.Meta, db.metaOptions(meta.Guard{}).With(meta.Options{Boots: boots})), shard, txn)
}

// ConditionAt returns the index of the condition that did not hold and the row
// that is there, if err is a rejection.
func ConditionAt(err error) (index int, there *meta.Row, ok bool) {
	var rejected *meta.ConditionError
	if !errors.As(err, &rejected) {
		return 0, nil, false
	}
	return rejected.Index, rejected.Row, true
}
