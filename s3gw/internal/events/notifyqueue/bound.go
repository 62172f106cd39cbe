package notifyqueue

// A queue may grow to a fixed part of the space that is still free. So however many queues grow, they never use
// all of it. In a full queue each bucket keeps a small share, so that one bucket cannot stop the others.

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// A queue is full at 1/partsOfSpace of the free space, with eventBytes for each event, but not below
	// limitMin events. Larger events use up the free space sooner, which lowers the limit.
	partsOfSpace, eventBytes, limitMin = 16, 512, 10_000
	// The free space is measured every spaceEvery while a queue is long. It counts as spaceAssumed until then.
	spaceEvery, spaceAssumed = 30 * time.Second, ashlar.GiB
	// A bucket's share is a tenth of the limit, and at most shareMax events. All shares together may exceed
	// the limit by as much again, or by sharesMin events.
	shareMax, sharesMin = 1000, 100_000
	// LookEvery is for how long a length is cached, for up to looksMax queues and buckets.
	LookEvery, looksMax = time.Second, 4096
)

// queuePart is a queue of a shard or, with a bucket, that bucket's events in it.
type queuePart struct {
	shard  ashlar.ShardID
	target string
	bucket ashlar.BucketID
}

// prefix begins the row keys of the bucket's events.
func (p queuePart) prefix() []byte { return append(row.Queue(p.target), p.bucket[:]...) }

type look struct {
	events int64
	until  time.Time
}

type space struct {
	freeBytes uint64
	known     bool
	asked     time.Time
}

// SetMax makes a queue full at so many events, even if there is space for more. Zero is no such limit.
func (qs *Queues) SetMax(events int64) { qs.max.Store(events) }

// limit returns the number of events at which a queue is full.
func (qs *Queues) limit() int64 {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	free := uint64(spaceAssumed)
	if qs.space.known {
		free = qs.space.freeBytes
	}
	limit := max(int64(free/partsOfSpace/eventBytes), limitMin)
	if most := qs.max.Load(); most > 0 {
		return min(limit, most)
	}
	return limit
}

// measureSpace keeps the last result if it fails.
func (qs *Queues) measureSpace(ctx context.Context) {
	qs.mu.Lock()
	due := qs.FreeBytes != nil && qs.Now().Sub(qs.space.asked).Abs() >= spaceEvery
	if due {
		qs.space.asked = qs.Now()
	}
	qs.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	free, err := qs.FreeBytes(ctx)
	if err != nil {
		qs.Log.Debug("store: the free space for events is not known", "error", err)
		return
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.space.freeBytes, qs.space.known = free, true
}

// Admit returns storeerr.ErrQueueFull if a bucket must add no event to a queue. Its result may be LookEvery old.
func (qs *Queues) Admit(ctx context.Context, shard ashlar.ShardID, target string, bucket ashlar.BucketID) error {
	events, err := qs.length(ctx, shard, target)
	limit := qs.limit()
	if err != nil || events < limit {
		return err
	}
	if events >= limit+max(limit, sharesMin) {
		return storeerr.ErrQueueFull
	}
	at, share := queuePart{shard, target, bucket}, min(max(limit/10, 1), shareMax)
	own, err := qs.cached(at, func() (int64, error) {
		page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: at.prefix(), End: row.Successor(at.prefix()), Limit: int(share), KeysOnly: true})
		return int64(len(page.Rows)), err
	})
	if err == nil && own >= share {
		return storeerr.ErrQueueFull
	}
	return err
}

// Full reports whether a queue of a shard has reached its limit. Its result may be LookEvery old.
func (qs *Queues) Full(ctx context.Context, shard ashlar.ShardID, target string) (bool, error) {
	events, err := qs.length(ctx, shard, target)
	return events >= qs.limit(), err
}

func (qs *Queues) length(ctx context.Context, shard ashlar.ShardID, target string) (int64, error) {
	return qs.cached(queuePart{shard: shard, target: target}, func() (int64, error) {
		n, err := qs.count(ctx, shard, target)
		return n.events, err
	})
}

func (qs *Queues) cached(at queuePart, count func() (int64, error)) (int64, error) {
	now := qs.Now()
	qs.mu.Lock()
	seen := qs.looks[at]
	qs.mu.Unlock()
	if now.Before(seen.until) {
		return seen.events, nil
	}
	events, err := count()
	if err != nil {
		return 0, err
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.looks == nil || len(qs.looks) >= looksMax {
		qs.looks = map[queuePart]look{}
	}
	qs.looks[at] = look{events, now.Add(LookEvery)}
	return events, nil
}
