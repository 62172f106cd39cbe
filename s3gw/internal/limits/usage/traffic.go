package usage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/account"
)

// A gateway waits delayPerBucket for each bucket in use before it stores their counts, up to
// delayMax. So many buckets in use cost about as many writes as a few thousand.
const delayPerBucket, delayMax = 30 * time.Millisecond, time.Hour

// counts are requests, received bytes and sent bytes.
type counts [3]int64

func (c *counts) add(o counts) { c[0], c[1], c[2] = c[0]+o[0], c[1]+o[1], c[2]+o[2] }

type monthly struct {
	subject
	month int64 // its start, in seconds
}

type traffic struct {
	sync.Mutex
	pending           map[monthly]*counts
	stored            time.Time
	buckets, accounts series

	// storing has a token while the fields below are in use.
	storing   chan struct{}
	batches   []batches // by shard
	counted   time.Time // when the rows of shard 0 were last counted
	crowdedAt int       // spreadRows, except in tests
}

// batches are the last two transactions with counts that a gateway has sent to one shard.
type batches struct {
	// open may or may not have been applied. previous is the mark of the one before.
	open     *meta.Txn
	previous [][]byte
}

func (t *traffic) init() {
	t.pending, t.stored, t.storing = map[monthly]*counts{}, time.Now(), make(chan struct{}, 1)
	t.buckets, t.accounts = series{}, series{}
	t.crowdedAt = spreadRows
}

// Count adds a request. The strings are retained, and bucket may be empty.
func (m *Meter) Count(owner, bucket string, received, sent int64) {
	t, now, one := &m.traffic, m.Now(), counts{1, received, sent}
	key := monthly{subject{owner, bucket}, MonthOf(now).Unix()}
	t.Lock()
	defer t.Unlock()
	t.accounts.add(subject{owner: owner}, one, now)
	if bucket != "" {
		t.buckets.add(key.subject, one, now)
	}
	c := t.pending[key]
	if c == nil && len(t.pending) >= bucketsMax {
		key.bucket = "" // the account's sum stays correct
		c = t.pending[key]
	}
	if c == nil {
		c = new(counts)
		t.pending[key] = c
	}
	c.add(one)
}

func (t *traffic) due() bool {
	t.Lock()
	defer t.Unlock()
	return len(t.pending) > bucketsMax/2 || time.Since(t.stored) >= min(time.Duration(len(t.pending))*delayPerBucket, delayMax)
}

// storeTraffic stores the pending counts. A shard that fails holds up only its own.
func (m *Meter) storeTraffic(ctx context.Context) error {
	t := &m.traffic
	select {
	case t.storing <- struct{}{}:
		defer func() { <-t.storing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	t.Lock()
	keys := slices.AppendSeq(make([]monthly, 0, len(t.pending)), maps.Keys(t.pending))
	t.stored = time.Now()
	t.Unlock()
	shards := 0
	if len(keys) > 0 {
		var err error
		if shards, err = m.shardsToWrite(ctx); err != nil {
			return err
		}
	}
	t.batches = append(t.batches, make([]batches, max(shards-len(t.batches), 0))...)
	byShard := make([][]monthly, len(t.batches))
	for _, key := range keys {
		i := shardOf(key.subject, shards)
		byShard[i] = append(byShard[i], key)
	}
	return parallel.Try(shardsAtOnce, len(byShard), func(i int) error { return m.storeIn(ctx, ashlar.ShardID(i), byShard[i]) })
}

// storeIn adds each batch exactly once: it is repeated, in the same shard, until its mark is known to exist.
func (m *Meter) storeIn(ctx context.Context, shard ashlar.ShardID, keys []monthly) error {
	for b := &m.traffic.batches[shard]; len(keys) > 0 || b.open != nil; {
		if b.open == nil {
			n := min(len(keys), pageRows)
			b.open, keys = m.traffic.takeBatch(keys[:n], m.Now()), keys[n:]
		}
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		err := m.Commit(step, shard, new(*b.open))
		if err == nil && b.previous != nil { // separately: with a delete, the batch could use the space that is reserved for deletes
			_ = m.Commit(step, shard, &meta.Txn{Deletes: b.previous}) // otherwise it expires with its month
		}
		cancel()
		if err != nil && !isConflict(err) {
			return err
		}
		b.previous, b.open = [][]byte{b.open.Puts[0].Key}, nil
	}
	return nil
}

// takeBatch moves pending counts into a transaction.
func (t *traffic) takeBatch(keys []monthly, now time.Time) *meta.Txn {
	id := ashlar.NewID()
	mark := append(keyOf(kindBatch, now.UTC().Format(account.MonthLayout)), id[:]...)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: mark, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: mark, Value: []byte{1}}}}
	t.Lock()
	defer t.Unlock()
	for _, key := range keys {
		prefix := time.Unix(key.month, 0).UTC().Format(account.MonthLayout) + key.String()
		for i, n := range t.pending[key] {
			if n != 0 {
				txn.Adds = append(txn.Adds, meta.Add{Key: append(keyOf(kindTraffic, prefix), 0, byte(i)), Delta: n})
			}
		}
		delete(t.pending, key)
	}
	return txn
}

// expire deletes the request counters of the three months before the oldest month that is kept. It goes no further
// back, so that a clock that is years ahead cannot delete all counters.
func (m *Meter) expire(ctx context.Context) error {
	shards, err := m.shardsToRead(ctx)
	if err != nil {
		return err
	}
	return parallel.Try(shardsAtOnce, shards, func(i int) error { return m.expireIn(ctx, ashlar.ShardID(i)) })
}

func (m *Meter) expireIn(ctx context.Context, shard ashlar.ShardID) error {
	end := Oldest(m.Now())
	for _, kind := range []byte{kindTraffic, kindBatch} {
		req := meta.ScanRequest{Start: keyOf(kind, end.AddDate(0, -3, 0).Format(account.MonthLayout)), End: keyOf(kind, end.Format(account.MonthLayout)), Limit: pageRows, KeysOnly: true}
		for page, err := range m.Shard(shard).Pages(ctx, req) {
			txn := &meta.Txn{}
			for _, r := range page.Rows {
				txn.Deletes = append(txn.Deletes, r.Key)
			}
			if txn.Deletes != nil {
				err = m.Commit(ctx, shard, txn)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
