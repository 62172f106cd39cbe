package expiry

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// pageRows entries are read at once, and entriesAtOnce are worked on at the same time.
const pageRows, entriesAtOnce = 256, 8

// errLater says that an entry stays for now, and must not hold up those behind it.
var errLater = errors.New("the entry cannot be examined yet")

// agenda is the agendas of all shards.
type agenda struct {
	*job.Runner
	// Attend does what an entry asks for, and reports whether the agenda has changed.
	Attend func(context.Context, ashlar.ShardID, *meta.Row) (changed bool, err error)
	// Behind is set to the delay of the latest entry, in nanoseconds.
	Behind *atomic.Int64
}

// Job returns the job.
func (a agenda) Job(every, lease time.Duration) job.Job {
	return job.Job{Name: "lifecycle", Every: every, Rotate: true, Lease: lease, AtOnce: 1, Turn: func(ctx context.Context, t *job.Turn) error {
		// Versions 1 and 2 stored negative due times, which sort last and would never be reached.
		overflowed := a.walk(ctx, t, row.AgendaEnd(math.MaxInt64), func(time.Time) []byte { return []byte{row.KindAgenda + 1} })
		return errors.Join(overflowed, a.walk(ctx, t, []byte{row.KindAgenda}, func(now time.Time) []byte { return row.AgendaEnd(now.UnixNano()) }))
	}}
}

// walk attends to the first entries of a range until that changes nothing.
func (a agenda) walk(ctx context.Context, t *job.Turn, start []byte, end func(now time.Time) []byte) error {
	for ctx.Err() == nil {
		now := a.Now()
		page, err := a.Scan(ctx, t.Shard, meta.ScanRequest{Start: start, End: end(now), Limit: pageRows})
		if err != nil || len(page.Rows) == 0 {
			return err
		}
		if mine, err := t.Hold(ctx); !mine {
			return err
		}
		if first, ok := row.ParseAgenda(page.Rows[0].Key); ok && first.Due > 0 {
			a.Behind.Store(now.UnixNano() - first.Due)
		}
		var group errgroup.Group
		var more, later atomic.Bool
		group.SetLimit(entriesAtOnce)
		for i := range page.Rows {
			group.Go(func() error {
				changed, err := a.Attend(ctx, t.Shard, &page.Rows[i])
				if changed {
					more.Store(true)
				}
				if err == errLater {
					later.Store(true)
					return nil
				}
				return err
			})
		}
		switch err := group.Wait(); {
		case err == nil && later.Load() && page.Next != nil:
			start = page.Next
		case err != nil || !more.Load():
			return err
		}
	}
	return ctx.Err()
}
