package dircache

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// The number of counters and the hash are part of the stored format.
const counters = 4096

func counterOf(key []byte) uint16 { return uint16(crc32.ChecksumIEEE(key) % counters) }

func (c *Cache[V]) totalKey() []byte { return append(row.LeaseKey("changes "), c.Kind) }

// Announce makes a transaction of shard 0 count the rows of the cache's kind that it replaces or
// deletes. Pass the result to Invalidate after the commit, whatever its outcome.
func (c *Cache[V]) Announce(txn *meta.Txn) (changed []uint16) {
	for _, put := range txn.Puts {
		created := func(cond meta.Cond) bool { return cond.Kind == meta.CondAbsent && bytes.Equal(cond.Key, put.Key) }
		if put.Key[0] == c.Kind && !slices.ContainsFunc(txn.Conds, created) {
			changed = append(changed, counterOf(put.Key))
		}
	}
	for _, key := range txn.Deletes {
		if key[0] == c.Kind {
			changed = append(changed, counterOf(key))
		}
	}
	for _, n := range changed {
		txn.Adds = append(txn.Adds, meta.Add{Key: binary.BigEndian.AppendUint16(c.totalKey(), n), Delta: 1})
	}
	if changed != nil {
		txn.Adds = append(txn.Adds, meta.Add{Key: c.totalKey(), Delta: 1})
	}
	return changed
}

// versions are the row versions of the counters, 0 for one that has no row.
type versions struct {
	total uint64
	each  [counters]uint64
}

// read returns last, which may be nil, if nothing has changed since.
func (c *Cache[V]) read(ctx context.Context, last *versions) (*versions, error) {
	key := c.totalKey()
	total, err := c.Meta.Get(ctx, 0, key)
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return nil, err
	}
	if last != nil && last.total == total.Version {
		return last, nil
	}
	v := &versions{total: total.Version}
	if v.total == 0 {
		return v, nil
	}
	scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		return c.Meta.Scan(ctx, 0, req)
	})
	for r, err := range scan.Rows(ctx, meta.ScanRequest{Start: key, End: row.Successor(key), KeysOnly: true}) {
		if err != nil {
			return nil, err
		}
		if n := r.Key[len(key):]; len(n) == 2 {
			v.each[binary.BigEndian.Uint16(n)%counters] = r.Version
		}
	}
	return v, nil
}
