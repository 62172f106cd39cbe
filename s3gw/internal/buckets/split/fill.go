package split

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

// backlogEvery is how often the backlog of a copy is measured.
const backlogEvery = 30 * time.Second

var errOutpaced = ashlar.E("store: partition", "", ashlar.Busy, errors.New(
	"clients write faster than their changes are copied, although each write is delayed: reduce the writes to the bucket until the copy has caught up"))

// fill takes steps in all targets at once, until all catch up in the same step. What they lack then
// was written during that one step, which bounds the pause of the switch. Until the fence, it slows
// writers that are too fast.
func (op *Operation) fill(ctx context.Context, b *catalog.Bucket, fenced bool) error {
	copiers := make([]*copier, len(op.Targets))
	for i, t := range op.Targets {
		copiers[i] = &copier{s: op.s, from: op.LoggedSource(), to: op.Partition(t), layout: b.Layout, halves: int64(len(op.Targets))}
		if len(op.Targets) > 1 {
			copiers[i].share = t
		}
	}
	done, errs := make([]bool, len(copiers)), make([]error, len(copiers))
	var was backlog
	pace := pacer{db: op.s.DB.Unjournaled(), copiers: copiers}
	if !fenced {
		if err := pace.resume(ctx); err != nil {
			return err
		}
	}
	for measured := time.Now(); ; {
		if !fenced {
			op.s.switches.Yield(ctx)
		}
		began := time.Now()
		var steps sync.WaitGroup
		for i, c := range copiers {
			steps.Go(func() { done[i], errs[i] = c.step(ctx, fenced) })
		}
		steps.Wait()
		filled := !slices.Contains(done, false)
		err := cmp.Or(errs...) // the first one
		if err == nil && !fenced {
			filled, err = pace.observe(ctx, time.Since(began), filled)
		}
		if err != nil || filled {
			return err
		}
		if time.Since(measured) < backlogEvery {
			continue
		}
		now, err := backlogOf(ctx, copiers)
		if err != nil {
			return err
		}
		if now.lasts(was) {
			return errOutpaced
		}
		was, measured = now, time.Now()
	}
}

// backlog is how many entries of the redo log and of the feed the slowest target lacks. Each is 0
// if one step takes them all.
type backlog struct{ redo, feed uint64 }

// lasts reports whether a backlog has not shrunk. The feed is copied after the redo log.
func (b backlog) lasts(was backlog) bool {
	return was.redo > 0 && b.redo >= was.redo || b.redo == 0 && was.feed > 0 && b.feed >= was.feed
}

// backlogOf returns none while a target has other work.
func backlogOf(ctx context.Context, copiers []*copier) (b backlog, err error) {
	logged, err := copiers[0].logLength(ctx, copiers[0].s.DB)
	for _, c := range copiers {
		if stage := c.progress.GetStage(); stage != row.Copy_REPLAYING && stage != row.Copy_FOLLOWING {
			return backlog{}, err
		}
		if lacks := logged - min(logged, c.progress.Replayed); lacks > uint64(c.page()) {
			b.redo = max(b.redo, lacks)
		}
		b.feed = max(b.feed, c.feedEnd-min(c.feedEnd, c.progress.FeedCopied))
	}
	return b, err
}
