package metadb

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

// Writes that run side by side can share a transaction. Each builds its own as usual, and those of
// one shard are merged while the previous commit is in flight. If the merged one is rejected, each
// is committed alone, so that no write gets the error of another.

const (
	// gatherFor is the least that the first write of a transaction waits for others.
	gatherFor = 2 * time.Millisecond
	// sharedBytesMax keeps a transaction from delaying the other clients of its shard.
	sharedBytesMax = 256 * ashlar.KiB
)

// SharedCommits lets the concurrent PUTs of one Store that name it share metadata transactions.
// That saves CPU time and adds latency. It does not change their results.
type SharedCommits struct {
	mu     sync.Mutex // also guards each sharedTxn until it is sealed
	newest map[ashlar.ShardID]*sharedTxn
}

// NewSharedCommits returns one without transactions.
func NewSharedCommits() *SharedCommits {
	return &SharedCommits{newest: map[ashlar.ShardID]*sharedTxn{}}
}

// sharedTxn has the effect of its members, because none of them writes a row that another names.
// They may have conditions and counters in common.
type sharedTxn struct {
	meta.Txn
	rows     map[string]rowUse
	bytes    int
	deadline time.Time      // the earliest: nothing is committed later than it could be alone
	confirms []Confirmation // of all members
	fence    *uint64        // the generation of all members
	sealed   bool
	done     chan struct{} // closed by the first member, after it has set err
	err      error
}

// rowUse has the positions of a row in Conds and Adds, counted from 1.
type rowUse struct {
	cond, add int
	written   bool
}

// commitShared is Commit for a transaction that may be shared.
func (db *DB) commitShared(ctx context.Context, commits *SharedCommits, shard ashlar.ShardID, txn *meta.Txn) error {
	appends := func(p meta.Put) bool { return txn.AppendsTo(p) >= 0 } // a transaction can append to a sequence only once
	if commits == nil {
		return db.Commit(ctx, shard, txn)
	}
	options := meta.BoundTo(db.bound(meta.Guard{})) // the other members must not inherit them
	if ctx.Err() != nil || options.Removal || options.Journaled || slices.ContainsFunc(txn.Puts, appends) {
		return db.Commit(ctx, shard, txn)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(commitTimeout)
	}
	shared, previous, first := commits.join(shard, txn, deadline, options.Generation, db.options.Confirm...)
	if first {
		commits.gather(ctx, shared, previous)
		shared.err = db.With(Options{Confirm: shared.confirms}).commitBy(ctx, shared.deadline, shard, &shared.Txn)
		close(shared.done)
	}
	<-shared.done
	if _, unknown := errors.AsType[*UnknownError](shared.err); unknown {
		return shared.err
	} else if shared.err != nil {
		return db.commitBy(ctx, deadline, shard, txn)
	}
	if session := SessionOf(ctx); session != nil {
		session.Note(shard, shared.Seen)
	}
	return nil
}

func (db *DB) commitBy(ctx context.Context, deadline time.Time, shard ashlar.ShardID, txn *meta.Txn) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return db.Commit(ctx, shard, txn)
}

// join adds txn to the shard's open transaction, or as the first member to a new one.
func (c *SharedCommits) join(shard ashlar.ShardID, txn *meta.Txn, deadline time.Time, fence *uint64, confirms ...Confirmation) (shared, previous *sharedTxn, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	shared = c.newest[shard]
	if first = shared == nil || shared.sealed || shared.bytes >= sharedBytesMax || !reflect.DeepEqual(shared.fence, fence) || shared.conflicts(txn); first {
		previous, shared = shared, &sharedTxn{rows: map[string]rowUse{}, deadline: deadline, fence: fence, done: make(chan struct{})}
		c.newest[shard] = shared
	}
	shared.confirms = append(shared.confirms, confirms...)
	shared.merge(txn)
	if deadline.Before(shared.deadline) {
		shared.deadline = deadline
	}
	return shared, previous, first
}

// gather waits for more members, and seals the transaction.
func (c *SharedCommits) gather(ctx context.Context, shared, previous *sharedTxn) {
	if ashlar.Sleep(ctx, gatherFor) == nil && previous != nil {
		select {
		case <-previous.done:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	shared.sealed = true
}

func (t *sharedTxn) conflicts(txn *meta.Txn) bool {
	for _, c := range txn.Conds {
		if use := t.rows[string(c.Key)]; use.written || use.add > 0 || use.cond > 0 && !sameCond(t.Conds[use.cond-1], c) {
			return true
		}
	}
	for _, a := range txn.Adds {
		if use := t.rows[string(a.Key)]; use.written || use.cond > 0 {
			return true
		}
	}
	used := func(key []byte) bool { return t.rows[string(key)] != rowUse{} }
	return slices.ContainsFunc(txn.Deletes, used) || slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return used(p.Key) })
}

func sameCond(a, b meta.Cond) bool {
	return a.Kind == b.Kind && a.Version == b.Version && (a.Kind != meta.CondWithin || reflect.DeepEqual(a.Sums, b.Sums))
}

// merge adds a member. A quota's condition then applies to the growth of all members.
func (t *sharedTxn) merge(txn *meta.Txn) {
	for _, c := range txn.Conds {
		if use := t.rows[string(c.Key)]; use.cond == 0 || !sameCond(t.Conds[use.cond-1], c) {
			t.Conds = append(t.Conds, c)
			use.cond = len(t.Conds)
			t.rows[string(c.Key)] = use
		}
	}
	for _, a := range txn.Adds {
		use := t.rows[string(a.Key)]
		if use.add == 0 {
			t.Adds = append(t.Adds, meta.Add{Key: a.Key})
			use.add = len(t.Adds)
			t.rows[string(a.Key)] = use
		}
		t.Adds[use.add-1].Delta += a.Delta
	}
	for _, p := range txn.Puts {
		t.rows[string(p.Key)] = rowUse{written: true}
		t.bytes += len(p.Key) + len(p.Value)
	}
	for _, key := range txn.Deletes {
		t.rows[string(key)] = rowUse{written: true}
		t.bytes += len(key)
	}
	t.Puts, t.Deletes = append(t.Puts, txn.Puts...), append(t.Deletes, txn.Deletes...)
}
