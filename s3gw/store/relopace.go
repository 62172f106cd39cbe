package store

import (
	"context"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/store/row"
)

// How the gateway that copies a partition slows the writers on all gateways.

// paceLease is how long writers stay slow after a copy has stopped.
const paceLease = 15 * time.Second

// paceKey is that of entry 0 of the redo log. No release replays it, and each deletes it with the log.
func paceKey(sl slot) []byte { return meta.SequenceKey(sl.Series(row.KindRedo, sl.guard), 0) }

func (s *Store) readPace(ctx context.Context, sl slot) (split.Pace, error) {
	var m row.Pace
	r, err := s.get(ctx, sl.shard, paceKey(sl))
	if r != nil {
		err = row.Decode(r.Key, r.Value, &m)
	}
	if err != nil || time.Now().UnixNano() > m.UntilNs {
		return split.Pace{}, err
	}
	return split.Pace{Delay: time.Duration(m.DelayNs), Drain: m.Drain}, nil
}

// awaitTurn waits for as long as splits and moves ask. Call it before reading the rows that a write
// depends on, and leave after its commit.
func (s *Store) awaitTurn(ctx context.Context, sl slot) (leave func()) {
	if sl.logged {
		s.writers.Delay(ctx, split.Source{Bucket: sl.Bucket, Guard: sl.guard}, func(ctx context.Context) (split.Pace, error) {
			return s.readPace(ctx, sl)
		})
	}
	return s.writers.Enter(ctx, sl.Bucket, sl.shard)
}

// pacer keeps the Pace row of a source. That is advice, so no call waits for the journal.
type pacer struct {
	split.Throttle
	copiers []*copier
	logged  uint64 // the length of the redo log before the step
	stored  split.Pace
	renewed time.Time
}

// resume continues at the pace of the last attempt.
func (p *pacer) resume(ctx context.Context) (err error) {
	ctx, c := meta.WithJournaled(ctx, false), p.copiers[0]
	p.Pace, _ = c.s.readPace(ctx, c.from) // without it, the delay starts from zero
	p.stored = p.Pace
	p.logged, err = c.logLength(ctx)
	return err
}

// observe is told of each step, and reports whether the source should be fenced now.
func (p *pacer) observe(ctx context.Context, took time.Duration, caughtUp bool) (fence bool, err error) {
	ctx, c := meta.WithJournaled(ctx, false), p.copiers[0]
	logged, err := c.logLength(ctx)
	if err != nil {
		return false, err
	}
	step := split.Step{Written: int(logged - min(logged, p.logged)), Capacity: batchRows, Took: took, CaughtUp: caughtUp}
	for _, c := range p.copiers {
		step.Capacity = min(step.Capacity, c.capacity())
	}
	fence, p.logged = p.Observe(step), logged
	if p.Pace == p.stored && (p.Pace == split.Pace{} || time.Since(p.renewed) < paceLease/3) {
		return fence, nil
	}
	value, err := row.Encode(&row.Pace{Format: row.Format, DelayNs: int64(p.Delay), Drain: p.Drain, UntilNs: time.Now().Add(paceLease).UnixNano()})
	// A partition must be able to leave a shard that is too full for this row.
	if err == nil && c.s.commitIn(ctx, c.from, &meta.Txn{Puts: []meta.Put{{Key: paceKey(c.from), Value: value}}}) == nil {
		p.stored, p.renewed = p.Pace, time.Now()
	}
	return fence, err
}
