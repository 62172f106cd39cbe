package census

// Checks overlap, so the stored result combines each with those before it.

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
)

type checkRow struct {
	Version int          `json:"version"`
	Check   health.Check `json:"check"`
	// LossSeen is when the last check ended that found unreadable stripes, FailedSince when the one
	// of Check.Error began. A check that began earlier does not clear them.
	LossSeen    time.Time `json:"loss_seen,omitzero"`
	FailedSince time.Time `json:"failed_since,omitzero"`
}

func checkKey() []byte { return []byte{KindCount, 'c'} }

// with returns the row after a check that has ended. It keeps the stored unreadable stripes if the check is
// incomplete or began before they were found, and the stored error if that is of a check that began later.
func (was checkRow) with(r health.Check, ended time.Time) checkRow {
	// A time from a clock that was ahead must not outlast the next check.
	past := func(t time.Time) time.Time {
		if ended.Before(t) {
			return ended
		}
		return t
	}
	next := checkRow{Version: rowVersion, LossSeen: past(was.LossSeen)}
	if r.Unreadable > 0 {
		next.LossSeen = ended
	}
	overtaken := was.LossSeen.After(r.Began) || was.Check.Began.After(r.Began) // version 3 stores no LossSeen
	if (r.Error != "" || overtaken) && was.Check.Unreadable > r.Unreadable {
		r.Unreadable, r.Objects = was.Check.Unreadable, was.Check.Objects
	}
	began := r.Began
	if r.Error != "" { // epoch, counts and times stay those of the last complete check
		next.FailedSince = began
		r.Epoch = was.Check.Epoch
		r.Stored = was.Check.Stored
		r.Began = was.Check.Began
		r.Took = was.Check.Took
	}
	if was.FailedSince.After(began) {
		r.Error, next.FailedSince = was.Check.Error, past(was.FailedSince)
	}
	next.Check = r
	return next
}

// storeResult adds a check to the stored result, also if another one ends at the same time.
func (c *Census) storeResult(ctx context.Context, r health.Check, ended time.Time) error {
	for {
		var was checkRow
		unchanged := meta.Cond{Key: checkKey(), Kind: meta.CondAbsent}
		switch old, err := c.cfg.Store.Get(ctx, 0, checkKey()); {
		case ashlar.Is(err, ashlar.NotFound):
		case err != nil:
			return err
		default:
			unchanged.Kind, unchanged.Version = meta.CondVersion, old.Version
			if err := decodeRow(checkKey(), old.Value, &was, &was.Version); err != nil && r.Error != "" {
				return err
			} else if err != nil {
				was = checkRow{} // a complete check replaces it
			}
		}
		err := writeRow(ctx, c.cfg.Store, checkKey(), was.with(r, ended), unchanged)
		if _, changed := errors.AsType[*meta.ConditionError](err); !changed || ctx.Err() != nil {
			return err
		}
	}
}
