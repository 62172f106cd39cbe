package census

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// pollBackoff is the pause between two requests for the progress of a share.
var pollBackoff = ashlar.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

const (
	// After failuresMax failed calls in a row, the coordinator counts a host's share itself.
	failuresMax = 5
	storeMax    = 30 * time.Second
)

func filling(g topology.Group) bool { return len(g.Fills) > 0 }

// cluster counts from the disks alone, without rows. It divides the work among the hosts, and stores the result.
func (c *Census) cluster(ctx context.Context, m *topology.Map, req wire.CountRequest, t *tally) {
	able := c.able(ctx, m, t)
	t.share(len(able))
	var wg sync.WaitGroup
	for i, h := range able {
		part := wire.CountRequest{ID: req.ID, Part: uint32(i), Parts: uint32(len(able)), Bits: m.Settings.GroupBits}
		wg.Go(func() { c.follow(ctx, h, part, func(p wire.Count) { t.tell(i, p) }) })
	}
	wg.Wait()
	if ctx.Err() == nil {
		c.finish(ctx, t, nil)
	}
}

// finish stores a count, calls conclude if that is set, and ends the count.
func (c *Census) finish(ctx context.Context, t *tally, conclude func(context.Context, wire.Count) error) {
	done := t.count()
	done.Ended = time.Now().UTC()
	ctx, cancel := context.WithTimeout(ctx, storeMax)
	defer cancel()
	err := writeRow(ctx, c.cfg.Store, []byte{KindCount}, countRow{rowVersion, done})
	if err == nil && conclude != nil {
		err = conclude(ctx, done)
	}
	var unstored health.Check
	if err != nil {
		c.cfg.Log.Warn("census: the result is not kept", "error", err)
		unstored = health.Check{Error: "its result cannot be stored: " + err.Error(), Failed: done.Ended}
	}
	c.mu.Lock()
	c.mu.unstored = unstored
	c.mu.Unlock()
	t.add(func(own *wire.Count) { own.Ended = done.Ended })
}

// able returns the online hosts that can list their pieces, and notes the others in the tally.
func (c *Census) able(ctx context.Context, m *topology.Map, t *tally) (able []ashlar.HostID) {
	last := ashlar.StripeID(bytes.Repeat([]byte{0xff}, len(ashlar.StripeID{}))) // a list from here on costs nothing
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range m.Hosts {
		h := &m.Hosts[i]
		if h.State != topology.HostUp {
			continue
		}
		wg.Go(func() {
			if _, err := c.list(ctx, h, wire.ListRequest{From: last}); err != nil {
				t.add(func(own *wire.Count) { noteSilent(own, h) })
				return
			}
			mu.Lock()
			defer mu.Unlock()
			able = append(able, h.ID)
		})
	}
	wg.Wait()
	slices.Sort(able)
	return able
}

// follow asks a host to count its share, and passes its progress to tell. If the host keeps failing, this
// one counts the share.
func (c *Census) follow(ctx context.Context, host ashlar.HostID, req wire.CountRequest, tell func(wire.Count)) {
	failures := 0
	for range pollBackoff.Attempts(ctx) {
		var p wire.Count
		var err error
		if failures < failuresMax {
			p, err = peer.Call(ctx, c.cfg.Dial, host, callMax, wire.Counter.CountStripes, req)
		} else {
			p, err = c.CountStripes(ctx, req)
		}
		if err != nil {
			failures++
		} else {
			tell(p)
			if !p.Ended.IsZero() {
				return
			}
		}
	}
}

// KindCount is the first byte of the keys of this package, in shard 0. That byte alone is the key of
// the last count. The values are JSON with a version.
const KindCount = 's'

const rowVersion = 1

type countRow struct {
	Version int        `json:"version"`
	Count   wire.Count `json:"count"`
}

// Last returns the last count of the entire cluster, or nil if there was none.
func Last(ctx context.Context, store meta.Store) (*wire.Count, error) {
	var r countRow
	found, err := readRow(ctx, store, []byte{KindCount}, &r, &r.Version)
	if !found || err != nil {
		return nil, err
	}
	return &r.Count, nil
}

// readRow decodes a row of shard 0, and reports whether it exists. Version must point to that field of into.
func readRow(ctx context.Context, store meta.Store, key []byte, into any, version *int) (bool, error) {
	r, err := store.Get(ctx, 0, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	err = decodeRow(key, r.Value, into, version)
	return err == nil, err
}

func decodeRow(key, value []byte, into any, version *int) error {
	const op = "census: read"
	if err := json.Unmarshal(value, into); err != nil {
		return ashlar.E(op, string(key), ashlar.Corrupt, err)
	}
	if *version != rowVersion {
		return ashlar.E(op, string(key), ashlar.Invalid, fmt.Errorf("version %d is unknown", *version))
	}
	return nil
}
