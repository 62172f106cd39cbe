package split

import (
	"context"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// How the gateway that copies a partition slows the writers on all gateways.

// PaceLease is how long writers stay slow after a copy has stopped.
const PaceLease = 15 * time.Second

// PaceKey is that of entry 0 of the redo log. No release replays it, and each deletes it with the log.
func PaceKey(pt metadb.Partition) []byte {
	return meta.SequenceKey(pt.Series(row.KindRedo, pt.GuardID), 0)
}

// readPace returns the zero Pace if there is none, or its lease has expired.
func readPace(ctx context.Context, db *metadb.DB, pt metadb.Partition) (Pace, error) {
	var m row.Pace
	r, err := db.Get(ctx, pt.Shard, PaceKey(pt))
	if r != nil {
		err = row.Decode(r.Key, r.Value, &m)
	}
	if err != nil || time.Now().UnixNano() > m.UntilNs {
		return Pace{}, err
	}
	return Pace{Delay: time.Duration(m.DelayNs), Drain: m.Drain}, nil
}

// AwaitTurn waits for as long as splits and moves ask. Call it before reading the rows that a write
// depends on, and leave after its commit.
func (s *Splitter) AwaitTurn(ctx context.Context, pt metadb.Partition) (leave func()) {
	if pt.Logged {
		s.Writers.Delay(ctx, Source{Bucket: pt.Bucket, Guard: pt.GuardID}, func(ctx context.Context) (Pace, error) {
			return readPace(ctx, s.DB, pt)
		})
	}
	return s.Writers.Enter(ctx, pt.Bucket, pt.Shard)
}

// pacer keeps the Pace row of a source. That is advice, so no call waits for the journal.
type pacer struct {
	Throttle
	db      *metadb.DB
	copiers []*copier
	logged  uint64 // the length of the redo log before the step
	stored  Pace
	renewed time.Time
}

// resume continues at the pace of the last attempt.
func (p *pacer) resume(ctx context.Context) (err error) {
	c := p.copiers[0]
	p.Pace, _ = readPace(ctx, p.db, c.from) // without it, the delay starts from zero
	p.stored = p.Pace
	p.logged, err = c.logLength(ctx, p.db)
	return err
}

// observe is told of each step, and reports whether the source should be fenced now.
func (p *pacer) observe(ctx context.Context, took time.Duration, caughtUp bool) (fence bool, err error) {
	c := p.copiers[0]
	logged, err := c.logLength(ctx, p.db)
	if err != nil {
		return false, err
	}
	step := Step{Written: int(logged - min(logged, p.logged)), Capacity: batchRows, Took: took, CaughtUp: caughtUp}
	for _, c := range p.copiers {
		step.Capacity = min(step.Capacity, c.capacity())
	}
	fence, p.logged = p.Observe(step), logged
	if p.Pace == p.stored && (p.Pace == Pace{} || time.Since(p.renewed) < PaceLease/3) {
		return fence, nil
	}
	value, err := row.Encode(&row.Pace{Format: row.Format, DelayNs: int64(p.Delay), Drain: p.Drain, UntilNs: time.Now().Add(PaceLease).UnixNano()})
	// A partition must be able to leave a shard that is too full for this row.
	if err == nil && p.db.CommitIn(ctx, c.from, &meta.Txn{Puts: []meta.Put{{Key: PaceKey(c.from), Value: value}}}) == nil {
		p.stored, p.renewed = p.Pace, time.Now()
	}
	return fence, err
}
