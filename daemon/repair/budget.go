package repair

import (
	"cmp"
	"context"

	"golang.org/x/time/rate"

	"ashlar/daemon/internal/inflight"
)

// Spend waits until so many bytes may be read or written. The mover shares this budget with repair, because two
// budgets would slow clients twice. The rate drops while clients are active, unless the work is urgent: its
// stripe can lose no further piece.
func (q *Queue) Spend(ctx context.Context, bytes int, urgent bool) error {
	if q.unlimited.Load() {
		return ctx.Err()
	}
	if !urgent && q.cfg.Busy != nil && q.cfg.Busy() {
		bytes *= inflight.Yield
	}
	for bytes > 0 {
		n := min(bytes, q.limit.Burst())
		if err := q.limit.WaitN(ctx, n); err != nil {
			return err
		}
		bytes -= n
	}
	return nil
}

// SetRate changes the budget to so many bytes in a second; 0 means that of the configuration.
func (q *Queue) SetRate(bytesPerSecond uint64) {
	n := cmp.Or(int(min(bytesPerSecond, rateMax)), q.cfg.BytesPerSecond)
	if q.limit.Burst() != n {
		q.limit.SetBurst(n)
		q.limit.SetLimit(rate.Limit(n))
	}
}

// SetUnlimited turns the budget off or on. Without it, only disks, network and clients limit the work.
func (q *Queue) SetUnlimited(unlimited bool) { q.unlimited.Store(unlimited) }

// Yields reports whether work should pause for clients now. With a budget, Spend sees to that.
func (q *Queue) Yields() bool { return q.unlimited.Load() && q.cfg.Busy != nil && q.cfg.Busy() }

// rateMax is more than any host can move.
const rateMax = 1 << 40
