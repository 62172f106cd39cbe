package usage

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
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
	storing chan struct{}
	// batch may or may not have been applied. previous is the mark of the one before.
	batch    *meta.Txn
	previous [][]byte
}

func (t *traffic) init() {
	t.pending, t.stored, t.storing = map[monthly]*counts{}, time.Now(), make(chan struct{}, 1)
	t.buckets, t.accounts = series{}, series{}
}

// Count adds a request. The strings are retained, and bucket may be empty.
func (m *Meter) Count(owner, bucket string, received, sent int64) {
	t, now, one := &m.traffic, m.Now(), counts{1, received, sent}
	key := monthly{subject{owner, bucket}, MonthOf(now).Unix()}
	t.Lock()
	defer t.Unlock()
	if t.accounts.add(subject{owner: owner}, one, now); bucket != "" {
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

// storeTraffic adds each batch exactly once: it is repeated until its mark is known to exist.
func (m *Meter) storeTraffic(ctx context.Context) error {
	t := &m.traffic
	select {
	case t.storing <- struct{}{}:
		defer func() { <-t.storing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	t.Lock()
	left := len(t.pending)
	t.stored = time.Now()
	t.Unlock()
	for left > 0 || t.batch != nil {
		if t.batch == nil {
			t.batch, left = t.nextBatch(m.Now()), left-pageRows
		}
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		err := m.Commit(step, 0, new(*t.batch))
		if err == nil && t.previous != nil { // apart, because a transaction that deletes may use the space kept for deletes
			_ = m.Commit(step, 0, &meta.Txn{Deletes: t.previous}) // otherwise it expires with its month
		}
		if cancel(); err != nil && !isConflict(err) {
			return err
		}
		t.previous, t.batch = [][]byte{t.batch.Puts[0].Key}, nil
	}
	return nil
}

func (t *traffic) nextBatch(now time.Time) *meta.Txn {
	id := ashlar.NewID()
	mark := append(keyOf(kindBatch, now.UTC().Format(account.MonthLayout)), id[:]...)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: mark, Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: mark, Value: []byte{1}}}}
	t.Lock()
	defer t.Unlock()
	taken := 0
	for key, c := range t.pending {
		prefix := time.Unix(key.month, 0).UTC().Format(account.MonthLayout) + key.String()
		for i, n := range c {
			if n != 0 {
				txn.Adds = append(txn.Adds, meta.Add{Key: append(keyOf(kindTraffic, prefix), 0, byte(i)), Delta: n})
			}
		}
		delete(t.pending, key)
		if taken++; taken == pageRows {
			break
		}
	}
	return txn
}
