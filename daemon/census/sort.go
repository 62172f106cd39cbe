package census

// The first step of a check: a host reads the rows of some shards and keeps their stripes,
// sorted, for the hosts that merge.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/expected"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/health"
)

const (
	// tablesMax bounds the sorted lists on one host.
	tablesMax = 8
	// tableIdle is how long a list is kept that nobody asks about: its coordinator is gone.
	tableIdle = 5 * time.Minute
)

// tableID names the list of one task of a check.
type tableID struct {
	Check ashlar.ID
	Task  int
}

// sorted is the state of a list.
type sorted struct {
	Done    bool
	Stripes int
	// Worked is the time that the list took, without the timeouts of a failed scan.
	Worked time.Duration `json:",omitempty"`
	// Error says why rows are missing from the list.
	Error string
}

// table is a list that is being sorted or read.
type table struct {
	idle    *time.Timer
	release context.CancelFunc

	mu    sync.RWMutex
	state sorted
	list  *expected.Table // nil until it is sorted, and once it is released
}

// sortRows begins to sort the stripes of some shards, or returns the progress if the list is known.
func (c *Census) sortRows(req request) (sorted, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := req.Table
	t := c.mu.tables[id]
	switch {
	case t != nil:
	case c.mu.ctx == nil:
		return sorted{}, ashlar.E("census: sort", "", ashlar.Unavailable, errNotRunning)
	case len(c.mu.tables) >= tablesMax:
		return sorted{}, ashlar.E("census: sort", "", ashlar.Busy, errors.New("other checks are in progress: try again when they have ended"))
	default:
		ctx, cancel := context.WithCancel(c.mu.ctx)
		t = &table{release: cancel, idle: time.AfterFunc(tableIdle, cancel)}
		c.mu.tables[id] = t
		c.wg.Go(func() {
			c.keep(ctx, t, req)
			c.mu.Lock()
			defer c.mu.Unlock()
			t.idle.Stop()
			delete(c.mu.tables, id)
		})
	}
	t.idle.Reset(tableIdle)
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state, nil
}

// keep fills a table and holds it until ctx ends.
func (c *Census) keep(ctx context.Context, t *table, req request) {
	shards, list := req.Sort, expected.New(c.cfg.TempDir, c.cfg.TempSpace)
	defer list.Close()
	var full error // the list cannot take more, for example because TempDir is full
	began, rows := time.Now(), 0
	add := func(bucket ashlar.BucketID, key string, extents []ashlar.Extent, trash bool) error {
		c.steps.Add(1)
		for i := 0; i < len(extents) && full == nil; i++ {
			full = list.Add(bucket, key, extents[i], trash)
		}
		return full
	}
	err := c.rows(ctx, req, func(bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
		rows++
		return add(bucket, key, extents, false)
	})
	// The trash is read last, because references only move towards it: one that moves during the scan is seen
	// twice, and never missed. If the trash cannot be read, what is being deleted is looked up stripe by stripe.
	for i := 0; i < len(shards) && err == nil; i++ {
		if trash.Each(ctx, c.cfg.Store, shards[i], func(e trash.Entry) { _ = add(e.Bucket, e.Key, e.Extents, true) }) != nil {
			break
		}
	}
	if full == nil {
		full = list.Seal(ctx)
	}
	t.mu.Lock()
	t.state.Done = true
	if full != nil {
		err = c.errUnsorted(full)
	} else {
		t.list, t.state.Stripes = list, list.Len()
	}
	t.state.Worked = time.Since(began)
	if err != nil {
		t.state.Error, t.state.Worked = err.Error(), min(t.state.Worked, time.Duration(rows)*workPerItem)
	}
	t.mu.Unlock()
	<-ctx.Done()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list = nil
}

// errUnsorted names this host, so that the status can say where space is lacking.
func (c *Census) errUnsorted(cause error) error {
	self := c.cfg.Maps().Host(c.cfg.Self())
	if self == nil {
		return fmt.Errorf("%s: %w", health.CheckUnsorted, cause)
	}
	return fmt.Errorf("%s on %s: %w", health.CheckUnsorted, self.Name, cause)
}

// rows calls fn for the versions and parts that a request asks to sort.
func (c *Census) rows(ctx context.Context, req request, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	if req.Partitions == nil || c.cfg.PartitionRows == nil {
		return c.cfg.Rows(ctx, req.Sort, fn)
	}
	return c.cfg.PartitionRows(ctx, c.partitions(ctx, req.Table.Check, *req.Partitions), fn)
}

// read calls fn with a sorted list.
func (c *Census) read(id tableID, fn func(*expected.Table) error) error {
	c.mu.Lock()
	t := c.mu.tables[id]
	c.mu.Unlock()
	if t != nil {
		t.mu.RLock()
		defer t.mu.RUnlock()
		if t.list != nil {
			return fn(t.list)
		}
	}
	return ashlar.E("census: list", "", ashlar.NotFound, errors.New("the sorted stripes are gone: the host was restarted"))
}

// releaseTable frees a list.
func (c *Census) releaseTable(id tableID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.mu.tables[id]; t != nil {
		t.release()
	}
}
