package sitesync

import (
	"cmp"
	"context"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/standby/writegate"
)

// clockSkewMax is how far the sending gateway's clock may be ahead without CLOCK_SKEW.
const clockSkewMax = 10 * time.Second

// awaitBacklog waits until the standby has every write that the primary has acknowledged before the call. It
// pauses no writes: later ones would miss the standby anyway.
func (s *Service) awaitBacklog(ctx context.Context, st *state) error {
	began := s.now()
	rep, err := s.ask(ctx, st, opHello, request{})
	if err == nil && rep.From != nil && (rep.From.Pair != st.Pair || rep.From.Role == none) {
		return nil // it has left, and accepts nothing any more
	}
	for {
		if st, err = s.paired(ctx); err != nil {
			return err
		}
		if st.Role != primary {
			return operatorError("The sites have changed roles meanwhile. See `ashlar site status`.")
		}
		if complete := st.readableUpTo(); !complete.IsZero() && st.Scan == nil && !st.PeerReturning {
			if waits, err := s.hasRows(ctx, st, writegate.SortLog); err != nil || !waits || complete.After(began.Add(clockSkewMax)) {
				return err
			}
		}
		if now := s.now(); now.Sub(began) >= promoteWait {
			return operatorError("This site stays in its pair, because the standby lacks writes: %s. Repeat the command when `ashlar site status` shows that it keeps up. "+
				"With --accept-missing-writes this site leaves anyway, and at the standby %s.", cmp.Or(st.problem(now), st.activity(), "they are still being sent"), missing(st.readableUpTo()))
		}
		if err := ashlar.Sleep(ctx, pollEvery/4); err != nil {
			return err
		}
	}
}
