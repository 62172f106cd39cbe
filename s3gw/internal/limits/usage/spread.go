package usage

// The counters of requests begin on shard 0. Once a month has many, the cluster
// switches permanently to all shards, and records that format. No row moves: a report adds up what any shard
// has for a bucket. So it does not matter which gateway has added where, nor how many shards it knew.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"iter"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/store/row"
)

const (
	// The cluster switches to all shards when one month has spreadRows counters, as 10,000 buckets need. A gateway
	// counts the rows every countEvery.
	spreadRows, countEvery = 30_000, time.Hour
	shardsAtOnce           = 16
	// pageRowsMin is the smallest page that a report reads. Its pages are small, because it holds one for each
	// shard.
	pageRowsMin = 100
)

// shardOf returns the shard for a bucket's counters, which is not shard 0 if there are others. It depends on the
// bucket and not only on its owner, because one account can own most buckets.
func shardOf(of subject, shards int) int {
	if shards < 2 {
		return 0
	}
	return 1 + int(crc32.ChecksumIEEE([]byte(of.String()))%uint32(shards-1))
}

func mapSaysSpread(cluster *topology.Map) bool {
	return cluster != nil && cluster.Stored&topology.StoresSpreadUsage != 0
}

// Survey returns the formats that an older release would misread.
func (m *Meter) Survey(ctx context.Context) (topology.StoredFormats, error) {
	if mark, _, err := m.readMark(ctx); mark == nil {
		return 0, err
	}
	return topology.StoresSpreadUsage, nil
}

// spreadMark records over how many shards the counters were spread, and the epoch of the cluster map at that time.
type spreadMark struct {
	Shards int
	Epoch  ashlar.Epoch
}

// readMark returns the mark, if it exists, and the condition that it is unchanged.
func (m *Meter) readMark(ctx context.Context) (mark *spreadMark, unchanged meta.Cond, err error) {
	key := keyOf(kindSpread, "")
	r, err := m.Get(ctx, 0, key)
	if r == nil {
		return nil, meta.Cond{Key: key, Kind: meta.CondAbsent}, err
	}
	mark = &spreadMark{}
	_ = json.Unmarshal(r.Value, mark) // a damaged one still marks, and is replaced
	return mark, meta.Cond{Key: key, Kind: meta.CondVersion, Version: r.Version}, nil
}

var errMapIsBehind = errors.New("shards were just added, and this gateway does not know them yet: try again")

// shardsToRead returns how many shards can have counters. Either the map or shard 0 may have gone back in time.
func (m *Meter) shardsToRead(ctx context.Context) (int, error) {
	mark, _, err := m.readMark(ctx)
	cluster := m.Map()
	switch {
	case err != nil:
		return 0, err
	case !cluster.Formed() || mark == nil && !mapSaysSpread(cluster):
		return 1, nil
	case mark != nil && mark.Shards > len(cluster.Shards) && mark.Epoch > cluster.Epoch: // a newer map may lack them permanently
		return 0, ashlar.E("usage: read", "", ashlar.Unavailable, errMapIsBehind)
	}
	return max(len(cluster.Shards), 1), nil
}

// shardsToWrite returns over how many shards new counts are spread, and switches if that is due.
// The caller has the token of traffic.storing.
func (m *Meter) shardsToWrite(ctx context.Context) (int, error) {
	if m.Shards() < 2 || m.RecordFormats == nil {
		return 1, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	mark, unchanged, err := m.readMark(ctx)
	if err != nil {
		return 0, err
	}
	if !mapSaysSpread(m.Map()) {
		due := mark != nil || m.shardZeroIsCrowded(ctx)
		if !due || m.RecordFormats(ctx, topology.StoresSpreadUsage) != nil || !mapSaysSpread(m.Map()) {
			return 1, nil // a later call finds the format in the map
		}
	}
	cluster := m.Map()
	if mark != nil && mark.Shards >= len(cluster.Shards) {
		return len(cluster.Shards), nil
	}
	value, err := json.Marshal(spreadMark{len(cluster.Shards), cluster.Epoch})
	if err == nil { // after a conflict, the counts wait for the next call
		err = m.Commit(ctx, 0, &meta.Txn{Conds: []meta.Cond{unchanged}, Puts: []meta.Put{{Key: unchanged.Key, Value: value}}})
	}
	return len(cluster.Shards), err
}

// shardZeroIsCrowded reports whether shard 0 has spreadRows counters for this month. It counts at most once in
// countEvery, and reports false in between.
func (m *Meter) shardZeroIsCrowded(ctx context.Context) bool {
	if time.Since(m.traffic.counted) < countEvery {
		return false
	}
	m.traffic.counted = time.Now()
	rows, month := 0, keyOf(kindTraffic, m.Now().UTC().Format(account.MonthLayout))
	for page := range m.Shard(0).Pages(ctx, meta.ScanRequest{Start: month, End: row.Successor(month), KeysOnly: true}) {
		rows += len(page.Rows)
		if rows >= m.traffic.crowdedAt {
			return true
		}
	}
	return false
}

// shardReader has the unread rows of one shard's page.
type shardReader struct {
	scan meta.Scanner
	req  meta.ScanRequest
	rows []meta.Row
}

// fill reads the next page if rows is empty. If rows stays empty, the shard has no more.
func (r *shardReader) fill(ctx context.Context) error {
	for len(r.rows) == 0 && r.req.Start != nil {
		page, err := r.scan(ctx, r.req)
		if err != nil {
			return err
		}
		r.rows, r.req.Start = page.Rows, page.Next
	}
	return nil
}

// counters yields the rows with a prefix from all shards, in the order of their keys. A key can repeat.
// It fails if a shard cannot be read, because a part of the sum would look like all of it.
func (m *Meter) counters(ctx context.Context, prefix []byte) iter.Seq2[meta.Row, error] {
	return func(yield func(meta.Row, error) bool) {
		shards, err := m.shardsToRead(ctx)
		readers := make([]*shardReader, shards)
		if err == nil {
			req := meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: max(pageRows/shards, pageRowsMin)}
			err = parallel.Try(shardsAtOnce, shards, func(i int) error {
				readers[i] = &shardReader{scan: m.Shard(ashlar.ShardID(i)), req: req}
				return readers[i].fill(ctx)
			})
		}
		var queue []*shardReader // the lowest key is last
		enqueue := func(r *shardReader) {
			if len(r.rows) > 0 {
				i, _ := slices.BinarySearchFunc(queue, r, func(a, b *shardReader) int { return bytes.Compare(b.rows[0].Key, a.rows[0].Key) })
				queue = slices.Insert(queue, i, r)
			}
		}
		for i := 0; err == nil && i < shards; i++ {
			enqueue(readers[i])
		}
		for err == nil && len(queue) > 0 {
			r := queue[len(queue)-1]
			if !yield(r.rows[0], nil) {
				return
			}
			queue, r.rows = queue[:len(queue)-1], r.rows[1:]
			err = r.fill(ctx)
			enqueue(r)
		}
		if err != nil {
			yield(meta.Row{}, err)
		}
	}
}
