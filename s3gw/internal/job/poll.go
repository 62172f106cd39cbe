package job

import (
	"slices"
	"time"

	"ashlar"
)

// idleShardsMax keeps a gateway's polling independent of the number of shards. Each gateway has
// its own order, so many of them together still see most shards in every interval.
const idleShardsMax = 16

// WatchedMax is how many rows or tasks of a shard are polled in a normal interval.
const WatchedMax = 1000

// Stretch lengthens the interval of polling n things, so that more than WatchedMax cost no more.
func Stretch(interval time.Duration, n int) time.Duration {
	return max(interval, interval/WatchedMax*time.Duration(n))
}

// poll starts the turns of one interval.
func (w *Worker) poll() {
	shards, now := w.shards(), time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	due := min(idleShardsMax, len(shards))
	if !w.job.Rotate || len(w.order) != len(shards) {
		w.order, due = shards, len(shards)
	}
	for i, shard := range w.order {
		if t := w.turnLocked(ashlar.ShardID(shard)); i < due || now.Before(t.activeUntil) {
			w.wakeLocked(t)
		}
	}
	w.order = slices.Concat(w.order[due:], w.order[:due])
}

// keepActive keeps a shard out of the rotation until its first turn after a rest. Otherwise each
// failure would be forgotten before the next, and none reported.
func (t *Turn) keepActive(rest time.Duration) {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	t.activeUntil = time.Now().Add(max(t.w.job.Lease, rest+2*t.w.job.Every))
}
