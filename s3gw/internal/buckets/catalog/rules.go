package catalog

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// Rules is the lifecycle that holds in a partition, as it was read.
type Rules struct {
	*lifecycle.Config              // nil: there were never any rules
	Version           uint64       // of the mark; 0: there is none
	At                metadb.Place // where the mark is
	Bucket, Owner     string
	Feed              *row.Feed // nil: changes are not recorded
	Paired            bool      // writes must pass the gate of the shard
	generation        uint64    // from before the read
}

// Cond is the condition that these rules still hold.
func (r Rules) Cond(pt metadb.Partition) meta.Cond {
	if r.Version == 0 {
		return meta.Cond{Key: pt.Mark(row.MarkLifecycle), Kind: meta.CondAbsent}
	}
	return meta.Cond{Key: pt.Mark(row.MarkLifecycle), Kind: meta.CondVersion, Version: r.Version}
}

// ruleCache remembers the rules of partitions. They need no expiry within a generation: whoever
// writes with old ones is rejected.
type ruleCache struct {
	mu      sync.Mutex
	entries map[metadb.Place]Rules // guarded by mu
}

func (c *ruleCache) get(pt metadb.Partition) (Rules, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.entries[pt.Place]
	return r, ok
}

func (c *ruleCache) put(pt metadb.Partition, r Rules) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Version == 0 {
		delete(c.entries, pt.Place)
		return
	}
	if c.entries == nil || len(c.entries) >= CacheMax {
		c.entries = map[metadb.Place]Rules{}
	}
	c.entries[pt.Place] = r
}

// RulesOf returns the rules that hold in a partition, as far as is known. A bucket
// whose record has none costs no read.
func (c *Catalog) RulesOf(ctx context.Context, b *Bucket, pt metadb.Partition) (Rules, error) {
	if r, ok := c.rules.get(pt); ok && r.generation == c.DB.Generation() {
		return r, nil
	}
	if b.Row.Lifecycle == nil && pt.GuardID == 0 {
		return Rules{}, nil
	}
	return c.ReadRules(ctx, pt)
}

// ReadRules reads the rules of a partition. Mark and rules are written together, so
// they belong together if their versions are equal. A restore may write them apart;
// then they belong together if neither changes from one look to the next.
func (c *Catalog) ReadRules(ctx context.Context, pt metadb.Partition) (r Rules, err error) {
	var before [2]uint64
	generation := c.DB.Generation()
	for n := range metadb.AttemptsMax {
		mark, err := c.DB.GetIn(ctx, pt, pt.Mark(row.MarkLifecycle))
		if err != nil {
			return r, err
		}
		if mark == nil {
			c.rules.put(pt, Rules{})
			return Rules{}, nil
		}
		rules, err := c.DB.GetIn(ctx, pt, pt.Mark(row.MarkRules))
		if err != nil {
			return r, err
		}
		if rules != nil && (rules.Version == mark.Version || before == [2]uint64{mark.Version, rules.Version}) {
			var m row.LifecycleMark
			if err := row.Decode(rules.Key, rules.Value, &m); err != nil {
				return r, err
			}
			r = Rules{Config: rowconv.LifecycleConfig(m.Lifecycle), Version: mark.Version, At: pt.Place, Bucket: m.Bucket, Owner: m.Owner, Feed: m.Feed, Paired: m.Paired, generation: generation}
			c.rules.put(pt, r)
			return r, nil
		}
		if rules != nil {
			before = [2]uint64{mark.Version, rules.Version}
		}
		if metadb.Backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return r, ashlar.E("store: lifecycle", "", ashlar.Unavailable, storeerr.ErrContended)
}

// ErrFilling says that a partition is the target of a copy.
var ErrFilling = errors.New("the partition is being filled")

// RulesAt is for workers that find rows by a scan of the shard. It returns the partition that they
// belong to, without number and moves, and its rules. Errors: ErrFilling, and ErrPartitionMoved if
// the rows are left over.
func (c *Catalog) RulesAt(ctx context.Context, shard ashlar.ShardID, at row.Slot) (metadb.Partition, Rules, error) {
	pt := metadb.Partition{Place: metadb.Place{Slot: at, Shard: shard}}
	rules, err := c.ReadRules(ctx, pt)
	if err != storeerr.ErrPartitionMoved {
		return pt, rules, err
	}
	// A slot keeps a row of each copy, so one that is used again for years has more than a page.
	for r, err := range c.DB.On(shard).Rows(ctx, meta.ScanRequest{Start: at.Guard(1), End: row.Successor(at.Copies())}) {
		if err != nil {
			return pt, rules, err
		}
		var guard row.Guard
		var copying row.Copy
		if id, ok := row.GuardOf(r.Key); ok { // the last is the newest
			err = row.Decode(r.Key, r.Value, &guard)
			pt.GuardID, pt.Logged = id, guard.Logged
		} else if err = row.Decode(r.Key, r.Value, &copying); err == nil && copying.Stage != row.Copy_CLOSED {
			err = ErrFilling
		}
		if err != nil {
			return pt, rules, err
		}
	}
	if pt.GuardID == 0 {
		return pt, rules, storeerr.ErrPartitionMoved
	}
	if rules, err = c.ReadRules(ctx, pt); err == storeerr.ErrPartitionMoved {
		err = ErrFilling // it has another guard by now: nothing is known to be left over
	}
	return pt, rules, err
}

// ChangeRules changes what every write in a partition must follow, its lifecycle and its feed, by
// compare-and-set. fn may add to the transaction, and may run again.
func (c *Catalog) ChangeRules(ctx context.Context, b *Bucket, pt metadb.Partition, fn func(*row.LifecycleMark, *meta.Txn) error) error {
	const condOpen, condRules = 0, 1
	c = c.With(c.DB.Fence())
	for n := range metadb.AttemptsMax {
		old, err := c.ReadRules(ctx, pt)
		if err != nil {
			return err
		}
		m := &row.LifecycleMark{Lifecycle: rowconv.RowLifecycle(old.Config), Feed: proto.CloneOf(old.Feed), Bucket: b.Name, Owner: b.Owner, Guarded: pt.GuardID != 0, Paired: old.Paired}
		txn := &meta.Txn{Conds: []meta.Cond{condOpen: {Key: pt.Header(row.KindOpen), Kind: meta.CondExists}, condRules: old.Cond(pt)}}
		if err := fn(m, txn); err != nil {
			return err
		}
		if old.Version == 0 && m.Lifecycle == nil && m.Feed == nil && !m.Guarded && !m.Paired {
			return nil // there is nothing to take away
		}
		if err := PutRules(txn, pt, m); err != nil {
			return err
		}
		err = c.DB.CommitIn(ctx, pt, txn)
		switch at, _, rejected := metadb.ConditionAt(err); {
		case rejected && at == condOpen:
			return c.Revive(ctx, b)
		case !rejected || at != condRules:
			return err
		}
		_ = metadb.Backoff.Sleep(ctx, n)
	}
	return storeerr.ErrContended
}

// PutRules adds the rules of a partition to a transaction, with the mark that writes depend on.
func PutRules(txn *meta.Txn, pt metadb.Partition, m *row.LifecycleMark) error {
	m.Format = row.FormatOf(m)
	for which, m := range map[byte]row.Message{row.MarkLifecycle: &row.Mark{Format: row.Format}, row.MarkRules: m} {
		value, err := row.Encode(m)
		if err != nil {
			return err
		}
		txn.Puts = append(txn.Puts, meta.Put{Key: pt.Mark(which), Value: value})
	}
	return nil
}

// MarkLifecycles is MarkLifecycle for all partitions.
func (c *Catalog) MarkLifecycles(ctx context.Context, b *Bucket, rec *row.Bucket) error {
	return b.EachPartition(func(pt metadb.Partition) error { return c.MarkLifecycle(ctx, b, pt, rec) })
}

// MarkLifecycle puts the rules of a bucket's record into a partition, and what makes the
// worker enter what is there.
func (c *Catalog) MarkLifecycle(ctx context.Context, b *Bucket, pt metadb.Partition, rec *row.Bucket) error {
	return c.ChangeRules(ctx, b, pt, func(m *row.LifecycleMark, txn *meta.Txn) error {
		if m.Lifecycle = rec.Lifecycle; m.Lifecycle == nil {
			return nil
		}
		value, err := row.Encode(&row.Agenda{Format: row.Format})
		txn.Puts = append(txn.Puts, meta.Put{Key: pt.Agenda(c.DB.Now().UnixNano(), row.AgendaBuild, ""), Value: value})
		return err
	})
}

func ReaderNamed(feed *row.Feed, name string) *row.Reader {
	for _, r := range feed.GetReaders() {
		if r.Name == name {
			return r
		}
	}
	return nil
}
