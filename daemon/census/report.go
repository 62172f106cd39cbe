package census

// The leader of shard 0 reports the last check in its heartbeats, and runs those that the
// placement leader asks for.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
)

const (
	// reloadEvery is how soon the result of a check on another host is reported.
	reloadEvery = 3 * time.Second
	// A check that is requested again without a new cause waits for repeatBackoff, and at least
	// repeatFactor times as long as the last one worked.
	repeatFactor = 4
	// These generously bound the work of a check. The rest of its time went into timeouts, which are no load.
	workPerCheck  = time.Second
	workPerItem   = 100 * time.Microsecond
	workPerLookup = 2 * time.Millisecond
)

var repeatBackoff = ashlar.Backoff{Min: 3 * time.Second, Max: 30 * time.Second}

// Report returns what the heartbeat says of the data check, nil if this host cannot read
// rows. Wanted is the check that the placement leader last asked for, or nil. It does not block.
func (c *Census) Report(wanted *health.CheckRequest) *health.Check {
	if c.cfg.Rows == nil {
		return nil
	}
	m := c.cfg.Maps()
	leads := m.Formed() && c.cfg.Leads()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !leads {
		c.mu.report, c.mu.unstored = nil, health.Check{}
		return &health.Check{Steps: c.steps.Load()}
	}
	select {
	case c.beat <- wanted:
	default:
	}
	if c.mu.report == nil {
		return &health.Check{Steps: c.steps.Load()}
	}
	r := *c.mu.report
	r.Leads, r.Steps = true, c.steps.Load()
	r.Running = c.mu.led != nil && c.mu.led.ended.IsZero()
	if unstored := c.mu.unstored; unstored.Error != "" {
		r.Error, r.Failed = unstored.Error, unstored.Failed
	}
	r.Filled = slices.DeleteFunc(slices.Clone(r.Filled), func(f health.Filled) bool {
		return int(f.Group) >= len(m.Groups) || m.Groups[f.Group].Fill(int(f.Position)) == nil
	})
	return &r
}

// lead runs the checks that the placement leader asks for, one at a time, and keeps the stored result
// loaded for Report. The heartbeats drive it, which reach it only while this host leads shard 0.
func (c *Census) lead(ctx context.Context) {
	var (
		loaded  time.Time
		running *tally
		last    health.CheckRequest // what the last check was run for
		ended   time.Time
		took    time.Duration // the work of the last check, without timeouts
		repeats int           // checks in a row that had no new cause
	)
	for {
		var wanted *health.CheckRequest
		var done <-chan struct{}
		if running != nil {
			done = running.done
		}
		select {
		case <-ctx.Done():
			return
		case wanted = <-c.beat:
		case <-done:
			count := running.count()
			ended = time.Now()
			took = min(time.Since(running.began)-running.kept, running.sorting+workMax(count))
			if count.Began.Before(running.began) { // it was continued, so it may be too old for the request
				last = health.CheckRequest{}
			}
			running, loaded = nil, time.Time{}
		}
		c.mu.Lock()
		elected := c.mu.report == nil
		c.mu.Unlock()
		if time.Since(loaded) >= reloadEvery && c.load(ctx) {
			loaded = time.Now()
			if elected && wanted == nil && c.cfg.Leads() && !c.loadPosition(ctx, c.cfg.Maps()).Saved.IsZero() {
				wanted = &health.CheckRequest{} // the previous leader did not finish
			}
		}
		if wanted == nil || running != nil || c.cfg.Maps().Epoch < wanted.Epoch {
			continue
		}
		// The pause is at least as long as the last check, so that checks never take more than half the time.
		again := !ended.IsZero() && covers(last, *wanted)
		if pause := time.Since(ended); pause < took || again && pause < max(repeatBackoff.Pause(repeats), repeatFactor*took) {
			c.steps.Add(1) // a pause is no stall
			continue
		}
		running, _ = c.begin(wire.CountRequest{ID: ashlar.NewID()}, nil, wanted)
		if running == nil {
			continue // the next heartbeat tries again
		}
		if again {
			repeats++
		} else {
			repeats = 0
		}
		last = *wanted
	}
}

// workMax bounds the time that a check with this count can have spent working.
func workMax(c wire.Count) time.Duration {
	return workPerCheck + time.Duration(c.Stripes+c.Pieces)*workPerItem + time.Duration(c.Lost+c.AtRisk+c.Unknown+c.Leftover)*workPerLookup
}

// covers reports whether a request asks for nothing beyond an earlier one.
func covers(was, is health.CheckRequest) bool {
	asked := make(map[health.Filled]bool, len(was.Filled))
	for _, f := range was.Filled {
		asked[f] = true
	}
	return is.Epoch <= was.Epoch && !slices.ContainsFunc(is.Filled, func(f health.Filled) bool { return !asked[f] })
}

// load reads the result of the last check. A row that cannot be decoded is reported as an
// incomplete check, so that a new one replaces it.
func (c *Census) load(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, storeMax)
	defer cancel()
	var row checkRow
	_, err := readRow(ctx, c.cfg.Store, checkKey(), &row, &row.Version)
	if ashlar.Is(err, ashlar.Corrupt) || ashlar.Is(err, ashlar.Invalid) {
		row, err = checkRow{Check: health.Check{Error: err.Error()}}, nil
	}
	row.Check.Failed = row.FailedSince
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.report = &row.Check
	if err != nil {
		c.mu.report = nil
	}
	return err == nil
}
