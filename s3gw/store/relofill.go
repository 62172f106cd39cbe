package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/store/row"
)

// backlogEvery is how often the unreplayed part of a redo log is measured.
const backlogEvery = 30 * time.Second

var errOutpaced = ashlar.E("store: partition", "", ashlar.Busy, errors.New(
	"clients write faster than their changes are copied: reduce the writes to the bucket until the copy has caught up"))

// fill takes steps in all targets at once, until all catch up in the same step. What they lack then
// was written during that one step, which bounds the pause of the switch.
func (s *Store) fill(ctx context.Context, j *relocation, b *bucket, fenced bool) error {
	copiers := make([]*copier, len(j.Targets))
	for i, t := range j.Targets {
		copiers[i] = &copier{s: s, from: j.logged(), to: j.slot(t), layout: b.layout, halves: int64(len(j.Targets))}
		if len(j.Targets) > 1 {
			copiers[i].share = t
		}
	}
	done, errs := make([]bool, len(copiers)), make([]error, len(copiers))
	var backlog uint64
	for measured := time.Now(); ; {
		var steps sync.WaitGroup
		for i, c := range copiers {
			steps.Go(func() { done[i], errs[i] = c.step(ctx, fenced) })
		}
		steps.Wait()
		if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
			return errs[i]
		}
		if !slices.Contains(done, false) {
			return nil
		}
		if time.Since(measured) < backlogEvery {
			continue
		}
		now, err := backlogOf(ctx, copiers)
		if err != nil {
			return err
		}
		if backlog > 0 && now >= backlog {
			return errOutpaced
		}
		backlog, measured = now, time.Now()
	}
}

// backlogOf returns how many entries of the redo log the slowest target lacks. It is 0 if one step
// takes them all, and while a target has other work.
func backlogOf(ctx context.Context, copiers []*copier) (backlog uint64, err error) {
	logged, err := copiers[0].logLength(ctx)
	for _, c := range copiers {
		if stage := c.progress.GetStage(); stage != row.Copy_REPLAYING && stage != row.Copy_FOLLOWING {
			return 0, err
		}
		if lacks := logged - min(logged, c.progress.Replayed); lacks > uint64(c.page()) {
			backlog = max(backlog, lacks)
		}
	}
	return backlog, err
}
