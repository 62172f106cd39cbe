package census

// The directory of buckets says which partitions a shard has. It is on shard 0 and grows with the buckets, so only
// the coordinator reads it, and lists the partitions of each task.
//
// A host of version 4 ignores its list and reads the directory, as any host does that is given none. It then takes
// each partition that has been on its shards within a day, and so all that were listed for it.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"ashlar"
	"ashlar/daemon/internal/expected"
	"ashlar/placement/topology"
)

// partitionLists has the partitions of a check, by task.
type partitionLists struct {
	m *topology.Map // from before the directory was read

	mu    sync.RWMutex
	lists *expected.Lists // nil once they are released
}

// listPartitions reads the directory, and serves the lists until release is called. It returns nil if that
// would save nothing, or fails.
func (c *Census) listPartitions(ctx context.Context, check ashlar.ID, shards, tasks int) (_ *partitionLists, release func()) {
	if c.cfg.Partitions == nil || tasks == 1 {
		return nil, func() {}
	}
	p := &partitionLists{m: c.cfg.Maps(), lists: expected.NewLists(tasks, c.cfg.TempDir, c.cfg.TempSpace)}
	err := c.cfg.Partitions(ctx, func(shard ashlar.ShardID, entry []byte) error {
		if int(shard) >= shards { // no host that reads the directory would take it from the list of another
			return fmt.Errorf("shard %d is newer than the check", shard)
		}
		return p.lists.Add(int(shard)%tasks, entry)
	})
	if err != nil {
		c.cfg.Log.Info("census: each host of the data check reads the list of buckets itself", "error", err)
		p.lists.Close()
		return nil, func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.partitions[check] = p
	return p, func() {
		c.mu.Lock()
		delete(c.mu.partitions, check)
		c.mu.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lists.Close()
		p.lists = nil
	}
}

// usable reports whether a sort can rely on the lists. A recovered shard may not reject a partition that has left it.
func (p *partitionLists) usable(now *topology.Map) bool {
	if p == nil {
		return false
	}
	for shard := range ashlar.ShardID(len(p.m.Shards)) {
		if now.RecoveredSince(p.m, shard) {
			return false
		}
	}
	return true
}

// partitionBlock returns a block of the list of a task.
func (c *Census) partitionBlock(id tableID, number int) (block []byte, more bool, err error) {
	c.mu.Lock()
	p := c.mu.partitions[id.Check]
	c.mu.Unlock()
	if p != nil {
		p.mu.RLock()
		defer p.mu.RUnlock()
		if p.lists != nil {
			return p.lists.Block(id.Task, number)
		}
	}
	return nil, false, ashlar.E("census: list", "", ashlar.NotFound, errors.New("the check has ended"))
}

// partitions yields the entries of a list that the coordinator has. It ends after an error.
func (c *Census) partitions(ctx context.Context, check ashlar.ID, from source) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for number, more := 0, true; more; number++ {
			r, err := c.await(ctx, from.Host, request{Table: tableID{check, from.Task}, Block: &number}, func(reply) bool { return true })
			if err != nil {
				yield(nil, fmt.Errorf("the list of partitions cannot be read: %w", err))
				return
			}
			for entry, err := range expected.Entries(r.Page) {
				if !yield(entry, err) || err != nil {
					return
				}
			}
			more = r.More
		}
	}
}
