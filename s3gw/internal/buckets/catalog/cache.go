package catalog

import (
	"sync"
	"time"

	"ashlar/s3gw/internal/metadata/dircache"
	"ashlar/s3gw/store/row"
)

// BucketCache remembers records of buckets by name.
type BucketCache struct {
	mu       sync.Mutex
	entries  map[string]cached // guarded by mu
	drops    uint64            // guarded by mu
	renewals int               // in progress; guarded by mu
	// Unchanged has the records beyond CacheFor.
	Unchanged dircache.Cache[*Bucket]
}

type cached struct {
	b                      *Bucket
	stored, renewAt, until time.Time
}

// get returns a record or nil. It tells one caller to renew a record that expires soon, unless
// RenewalsMax are in progress. That caller must call endRenewal.
func (c *BucketCache) get(name string, now time.Time) (_ *Bucket, renew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries[name]
	if !ok || !now.Before(e.until) {
		return nil, false
	}
	renew = !now.Before(e.renewAt) && c.renewals < RenewalsMax
	if renew {
		c.renewals++
		e.renewAt = e.until
		c.entries[e.b.Name] = e // name may be part of a request
	}
	return e.b, renew
}

func (c *BucketCache) endRenewal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renewals--
}

// since is to be asked before a record is read, for put.
func (c *BucketCache) since() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.drops
}

// put remembers a record that was read after since, unless one was dropped
// meanwhile: it may be the one that was read.
func (c *BucketCache) put(name string, b *Bucket, asked, now time.Time, since uint64, from dircache.Sources) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.drops != since {
		return
	}
	// A read that another has overtaken must not bring an old policy back. Only reads that overlap are compared,
	// because a recovery may lower the version.
	if e, ok := c.entries[name]; ok && e.stored.After(asked) && e.b.Version > b.Version {
		return
	}
	if c.entries == nil || len(c.entries) >= CacheMax {
		c.entries = map[string]cached{}
	}
	c.entries[name] = cached{b: b, stored: now, renewAt: dircache.RenewAt(asked, now, CacheFor), until: asked.Add(CacheFor)}
	from.Add(row.BucketKey(name), b.rowBytes)
	c.Unchanged.Put(name, b, from)
}

func (c *BucketCache) drop(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, name)
	c.Unchanged.Delete(name)
	c.drops++
}

// Forget drops a record from the cache, so that the next lookup reads it.
func (c *Catalog) Forget(name string) { c.Cache.drop(name) }
