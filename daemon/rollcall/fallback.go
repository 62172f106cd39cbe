package rollcall

// The fallback for the data check, which needs every metadata shard and a leader of shard 0 whose release has
// it. While the data check is overdue, for whatever reason, each host compares all its stripes once in a
// Period. It passes its findings to repair, the orphan search and the mover, as the data check would.

import (
	"context"
	"time"

	"ashlar"
)

// runFallback follows the data check, and replaces it while it is overdue.
func (r *Roll) runFallback(ctx context.Context) {
	lookEvery := max(r.cfg.Period/16, 10*time.Millisecond)
	for looked := (time.Time{}); ashlar.Sleep(ctx, ashlar.PollPause(ctx, min(lookEvery, time.Minute))) == nil; {
		if !r.cfg.Maps().Formed() {
			continue
		}
		if r.cfg.LastDataCheck != nil && (r.overdue() || time.Since(looked) >= lookEvery) {
			looked = time.Now()
			if ended := r.cfg.LastDataCheck(ctx); !ended.IsZero() {
				r.mu.Lock()
				r.mu.state.LastDataCheck = ended
				r.mu.Unlock()
			}
		}
		if r.overdue() {
			r.compareAll(ctx)
		}
	}
}

// overdue reports whether nothing has compared all stripes for too long. A data check begins a Period
// after the last one ended, and gets a quarter of that to complete. A new host waits for the first one.
// A time in the future counts by its distance: a clock that was once ahead must not stop the comparisons.
func (r *Roll) overdue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, period := &r.mu.state, r.cfg.Period
	if !s.LastDataCheck.IsZero() && time.Since(s.LastDataCheck).Abs()-period/4 < period {
		return false
	}
	if s.LastFallback.IsZero() {
		return time.Since(s.Created).Abs() >= min(period, time.Hour)
	}
	return time.Since(s.LastFallback).Abs() >= period
}

func (r *Roll) compareAll(ctx context.Context) {
	c := r.newComparison(scope{m: r.cfg.Maps(), settled: time.Now().Add(-r.cfg.Settle)})
	c.ours = r.cfg.Ours
	c.compareIndexes(ctx, time.Time{}, func(entries int) {
		_ = ashlar.Sleep(ctx, time.Duration(entries)*time.Second/time.Duration(r.cfg.PiecesPerSecond))
		c.m = r.cfg.Maps()
	})
	if ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	r.mu.state.LastFallback = time.Now()
	r.mu.Unlock()
	r.cfg.Log.Info("rollcall: all stripes were compared between hosts, in place of a data check",
		"missing", c.reported, "disks that did not respond", len(c.silent))
	r.save()
}
