package stripe

import (
	"hash/maphash"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/ec"
)

const (
	// cacheLife is how long a unit is served without asking the disks. Then it is read
	// again, so that reads still find damage in what is read most.
	cacheLife = 10 * time.Second
	// cacheAfter is the number of reads from the disks, within cacheLife, after which a unit is cached.
	cacheAfter = 3
	// cacheUnitsMin bounds the size of one unit: so many must fit.
	cacheUnitsMin = 8
	// tallyBytes is the memory of the cache for each tally, which sets their number.
	tallyBytes = ashlar.KiB
)

// cache keeps copies of units that are read often, as they are stored. Stripes never change, so a copy is never
// wrong. No copy evicts another: each expires after cacheLife, and the unit that is read most is the most
// likely to get its memory. So a scan cannot flush the cache, and filling it copies at most its size in each
// cacheLife.
//
// A nil cache keeps nothing.
type cache struct {
	share *buffer.Share
	now   func() time.Time
	start time.Time
	seed  maphash.Seed

	mu struct {
		sync.Mutex
		copies  map[cacheKey]*buffer.Buf
		ends    []cacheEnd // of all copies, the earliest first
		tallies []tally    // by hash; a collision restarts the count
		served  uint64
		closed  bool
	}
}

// cacheKey names a unit under one map. After a disk has failed, reads go to the disks again and so show what is
// still readable.
type cacheKey struct {
	stripe ashlar.Stripe // not only its id: the request says how its bytes are arranged
	off, n int
	piece  uint8
	epoch  ashlar.Epoch
}

type cacheEnd struct {
	key cacheKey
	at  time.Duration // since start
}

// tally counts the reads of a unit that is not kept.
type tally struct {
	hash, reads uint32
	first       time.Duration // since start
}

func newCache(share *buffer.Share, now func() time.Time) *cache {
	if share == nil || share.Budget() < tallyBytes {
		return nil
	}
	c := &cache{share: share, now: now, start: now(), seed: maphash.MakeSeed()}
	c.mu.copies = map[cacheKey]*buffer.Buf{}
	c.mu.tallies = make([]tally, share.Budget()/tallyBytes)
	return c
}

func (c *cache) fits(u unit) bool { return c != nil && int64(u.n) <= c.share.Budget()/cacheUnitsMin }

// get returns a window on the copy of a unit, nil if there is none. The copy counts against
// the share until its last window is released.
func (c *cache) get(u unit, epoch ashlar.Epoch) *window {
	if !c.fits(u) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expireLocked(c.now().Sub(c.start))
	buf := c.mu.copies[cacheKey{u.stripe, u.off, u.n, u.piece, epoch}]
	if buf == nil {
		return nil
	}
	c.mu.served += uint64(u.n)
	return &window{layout: ec.NewLayout(ashlar.Code{K: 1}, u.n), n: u.n, parts: []part{{buf: buf.Retain()}}}
}

// offer tells of a unit that was read from the disks. The window stays the caller's.
func (c *cache) offer(u unit, epoch ashlar.Epoch, w *window) {
	key := cacheKey{u.stripe, u.off, u.n, u.piece, epoch}
	if !c.fits(u) || !c.count(key) {
		return
	}
	lease := c.share.TryLease(buffer.Size(u.n))
	if lease == nil {
		return
	}
	defer lease.Close() // the buffer outlives it
	buf, err := lease.Get(u.n)
	if err != nil {
		return // the system has no memory to spare
	}
	for s := range w.layout.Spans(w.off, w.n) {
		copy(buf.B[s.At-w.off:], w.bytes(s))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed || c.mu.copies[key] != nil {
		buf.Release()
		return
	}
	c.mu.copies[key] = buf
	c.mu.ends = append(c.mu.ends, cacheEnd{key, c.now().Sub(c.start) + cacheLife})
}

// count notes a read and reports whether the unit is read often enough to be cached.
func (c *cache) count(key cacheKey) bool {
	hash, now := maphash.Comparable(c.seed, key), c.now().Sub(c.start)
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.mu.tallies[hash%uint64(len(c.mu.tallies))]
	if t.hash != uint32(hash>>32) || now-t.first >= cacheLife {
		*t = tally{hash: uint32(hash >> 32), first: now}
	}
	t.reads++
	return t.reads >= cacheAfter
}

func (c *cache) expireLocked(now time.Duration) {
	for len(c.mu.ends) > 0 && c.mu.ends[0].at <= now {
		key := c.mu.ends[0].key
		c.mu.copies[key].Release()
		delete(c.mu.copies, key)
		c.mu.ends = c.mu.ends[1:]
	}
}

// close releases all copies and accepts no more.
func (c *cache) close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.closed = true
	c.expireLocked(c.now().Sub(c.start) + cacheLife)
}

// ServedFromCache returns the number of bytes that reads got without asking a disk.
func (c *Coordinator) ServedFromCache() uint64 {
	if c.cache == nil {
		return 0
	}
	c.cache.mu.Lock()
	defer c.cache.mu.Unlock()
	return c.cache.mu.served
}
