// Package dircache caches bucket records and identities until their rows change.
//
// A transaction that replaces or deletes such a row adds to two counters on shard 0:
//
//	'e' "changes " kind       all changes of rows of that kind
//	'e' "changes " kind n(2)  those whose key has a CRC-32 of n, modulo 4,096
//
// So one read of the first validates every entry, and the others tell which entries to drop.
// Requests trigger that read: an idle gateway makes none. New rows are not counted, so the absence
// of a row is never cached.
// The journal leaves the counters out; a recovery or restore invalidates all entries.
package dircache

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/limits/boundedmap"
)

const (
	// The counters miss a withdrawn sealing key.
	// So entries also expire: one every expiryInterval, and each after usesMax uses or ageMax.
	expiryInterval = 20 * time.Millisecond
	usesMax        = 100
	ageMax         = 10 * time.Minute
	// An entry is estimated at entryBytes, plus decodedFactor times the bytes of its rows.
	bytesMax, entryBytes, decodedFactor = 256 << 20, 768, 4
	// validateTimeout is how long requests wait for a validation. It is short, because they can still read the rows.
	validateTimeout = 250 * time.Millisecond
)

// Cache holds values that were derived from rows of one kind. Set the exported fields first.
type Cache[V any] struct {
	Kind byte
	Meta meta.Store
	// Map may be nil or return nil. Nothing is cached then.
	Map func() *topology.Map
	Now func() time.Time
	// Lag is how long a change by another process may go unnoticed.
	Lag time.Duration
	// ExpiryInterval and BytesMax, unless they are zero, replace the constants of those names.
	ExpiryInterval time.Duration
	BytesMax       int

	mu      sync.RWMutex
	entries boundedmap.Map[string, *entry[V]]
	// tick orders reads of rows and invalidations. changed has the last invalidation by counter.
	tick    uint64
	changed map[uint16]uint64
	cleared uint64
	// lastTurn is the end of the queue in which entries expire.
	lastTurn time.Time

	failed     bool            // the last validation
	last       *versions       // of the last one that succeeded
	under      *topology.Map   // the cluster map at that time
	next       time.Time       // when the next validation is due
	renewAt    time.Time       // from when a request starts it without waiting
	validating <-chan struct{} // set while one runs; closed when requests stop waiting for it
}

type entry[V any] struct {
	value V
	turn  time.Time
	uses  atomic.Int64
	Sources
}

// Sources records the rows from which a value is derived.
type Sources struct {
	tick     uint64
	expires  time.Time
	counters []uint16
	bytes    int
}

// Begin is called before the first row is read.
func (c *Cache[V]) Begin() Sources {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return Sources{tick: c.tick, expires: c.Now().Add(ageMax)}
}

// Add records a row that exists.
func (s *Sources) Add(key []byte, valueBytes int) {
	s.counters, s.bytes = append(s.counters, counterOf(key)), s.bytes+valueBytes
}

// Expire ends the value's validity at a time, at the latest.
func (s *Sources) Expire(at time.Time) {
	if at.Before(s.expires) {
		s.expires = at
	}
}

// usableMap returns nil without a cluster map, which alone reveals a recovery.
func (c *Cache[V]) usableMap() *topology.Map {
	if c.Map == nil {
		return nil
	}
	return c.Map()
}

// Put stores a value, which all readers will share.
func (c *Cache[V]) Put(name string, value V, from Sources) {
	if c.usableMap() == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &entry[V]{value: value, turn: c.turnLocked(name), Sources: from}
	e.Expire(e.turn)
	// A copy of the name, which may be part of a large request header.
	c.entries.Put(strings.Clone(name), e, entryBytes+decodedFactor*from.bytes, boundedmap.Within(cmp.Or(c.BytesMax, bytesMax), 8))
}

// turnLocked returns when a new entry expires. Only entries in use join the queue again, so a few
// of them expire within Lag, and the caller's own short-lived cache decides when they are read.
func (c *Cache[V]) turnLocked(name string) time.Time {
	now := c.Now()
	if old := c.entries.Get(name); old != nil && old.turn.After(now) {
		return old.turn
	}
	c.lastTurn = now.Add(min(max(c.lastTurn.Sub(now), 0)+cmp.Or(c.ExpiryInterval, expiryInterval), ageMax))
	return c.lastTurn
}

// Delete drops a value.
func (c *Cache[V]) Delete(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Delete(name)
}

// Invalidate makes a change of this process take effect at once.
func (c *Cache[V]) Invalidate(changed []uint16) {
	if len(changed) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range changed {
		c.invalidateLocked(n)
	}
}

func (c *Cache[V]) invalidateLocked(counter uint16) {
	if c.changed == nil {
		c.changed = map[uint16]uint64{}
	}
	c.tick++
	c.changed[counter] = c.tick
}

// Get returns a value whose rows were unchanged less than Lag ago. It reports false if there is
// none, or if that cannot be established.
func (c *Cache[V]) Get(ctx context.Context, name string) (value V, ok bool) {
	m := c.usableMap()
	if m == nil {
		return value, false
	}
	e, due := c.find(name)
	if due && e != nil {
		c.startValidation(context.Background(), m)
	} else if due {
		if done := c.startValidation(context.WithoutCancel(ctx), m); done != nil { // others wait too
			<-done
		}
		e, _ = c.find(name)
	}
	if e == nil || e.uses.Add(1) > usesMax {
		return value, false
	}
	return e.value, true
}

// find returns a valid entry or nil, and whether a validation is due.
func (c *Cache[V]) find(name string) (valid *entry[V], due bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	switch e, now := c.entries.Get(name), c.Now(); {
	case e == nil || !now.Before(e.expires):
		// The first validation drops all entries, so it must come before there are many.
		return nil, c.last == nil && c.lastTurn.Sub(now) > c.Lag && !now.Before(c.next)
	case !now.Before(c.next):
		return nil, true
	case c.failed || e.tick < c.cleared || slices.ContainsFunc(e.counters, func(n uint16) bool { return e.tick < c.changed[n] }):
		return nil, false
	default:
		return e, c.validating == nil && !now.Before(c.renewAt)
	}
}

// startValidation starts one for all requests that ask at the same time. It returns the channel to wait for, or nil
// if a validation has just ended.
func (c *Cache[V]) startValidation(ctx context.Context, m *topology.Map) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	last, began := c.last, c.Now()
	if c.validating != nil || began.Before(c.renewAt) {
		return c.validating
	}
	// A gap in the epochs may mean that the cluster has gone back in time.
	if was := c.under; was != nil && (m.Epoch-was.Epoch > 1 || m.Generation != was.Generation || m.Restore.Run != was.Restore.Run) {
		last = nil
	}
	waiting, release := context.WithTimeout(context.Background(), validateTimeout)
	c.validating = waiting.Done()
	go func() { // ends within Lag
		defer release()
		c.validate(ctx, m, last, began)
	}()
	return c.validating
}

// validate reads the counters. It may outlast the requests' patience: after a change it needs two round trips.
func (c *Cache[V]) validate(ctx context.Context, m *topology.Map, last *versions, began time.Time) {
	ctx, cancel := context.WithTimeout(ctx, c.Lag)
	defer cancel()
	now, err := c.read(ctx, last)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.validating, c.failed, c.next = nil, err != nil, began.Add(c.Lag)
	c.renewAt = RenewAt(began, c.Now(), c.Lag)
	switch {
	case err != nil:
		return
	case last == nil:
		c.tick++
		c.cleared = c.tick
	case now != last:
		for n := range uint16(counters) {
			if now.each[n] != last.each[n] {
				c.invalidateLocked(n)
			}
		}
	}
	c.last, c.under = now, m
}

// RenewAt returns from when a request should renew, in the background, what is valid for life after its read began.
// The margin grows with the time of that read. So a steady client rarely waits for a distant shard, and a nearby shard
// gets hardly any more reads. A request still waits when an entry of a Cache expires, or a renewal was skipped.
func RenewAt(began, ended time.Time, life time.Duration) time.Time {
	const reads = 8 // the margin, in which the next request must arrive: a large PUT takes about half as long
	return began.Add(life - min(reads*max(ended.Sub(began), 0), life*2/3))
}
