package sitesync

import (
	"context"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
)

// The log has no sizes, so a primary that is behind looks them up. Both sites show the result.

const (
	// countAfter is the lag from which the backlog is counted. A standby that keeps up costs no reads.
	countAfter = 3 * time.Second
	// After a count, the next one waits restFactor times as long as it took.
	restFactor = 10
	// totalsEvery is how often the totals of both sites are read during a scan, at most.
	totalsEvery = 30 * time.Second
	// backlogFor is how long a backlog is shown after its last update.
	backlogFor = time.Minute
)

// backlogReport is a backlog with its time.
type backlogReport struct {
	*replication.Backlog
	At time.Time
}

// backlog returns what waits to be sent, or nil if there is nothing or it is unknown.
func (st *state) backlog(now time.Time) *replication.Backlog {
	if now.Sub(st.Backlog.At) > backlogFor || st.Backlog.At.UnixMilli() < st.Term.Number {
		return nil
	}
	return st.Backlog.Backlog
}

// tally is the result of a count.
type tally struct {
	sitestore.Totals
	estimated bool
	// done is how many bytes had been sent at the time of the count. next is the earliest time for another count.
	done int64
	next time.Time
}

// left returns the bytes without those that were sent since the count.
func (t tally) left(done int64) int64 { return t.Bytes - max(done-t.done, 0) }

// counter counts a sender's backlog.
type counter struct {
	*sender
	lane *lane // of objects
	// logged counts the versions that the log names. unequal is the difference between the totals of the two sites,
	// which includes what a scan has yet to log.
	logged, unequal tally
	sizes           map[sizeKey]int64
}

// sizeKey names an entry as it was when its version was looked up.
type sizeKey struct {
	name    string
	version uint64
}

// watchBacklog keeps the state's backlog up to date until ctx ends.
func (s *sender) watchBacklog(ctx context.Context, objects *lane) {
	c := &counter{sender: s, lane: objects}
	for ashlar.Sleep(ctx, tickEvery) == nil {
		st, report := s.seen.Load(), backlogReport{}
		if complete, _, _ := objects.progress(); s.now().Sub(complete) > countAfter {
			report = c.measure(ctx, st)
		} else {
			c.logged, c.sizes = tally{}, nil
		}
		if report == st.Backlog {
			continue
		}
		if was := st.Backlog.Backlog; report.Backlog != nil && report.Stalled != "" && (was == nil || was.Stalled == "") {
			s.log.Warn("a transfer to the other site does not advance", "peer", st.Peer, "version", report.Stalled)
		}
		_, _ = s.own(ctx, func(st *state) error { // the next tick tries again
			st.Backlog = report
			return nil
		})
	}
}

func (c *counter) measure(ctx context.Context, st *state) backlogReport {
	meter := &c.routeOf(st).meter
	recount := func(t *tally, pauseMin time.Duration, count func(context.Context, *state) (tally, error)) {
		began := time.Now()
		if began.Before(t.next) {
			return
		}
		if fresh, err := count(ctx, st); err == nil {
			*t = fresh
			t.done = meter.Read().Done
			pauseMin = max(pauseMin, restFactor*time.Since(began))
		} else {
			t.estimated = true // the lanes report the cause
		}
		t.next = time.Now().Add(pauseMin)
	}
	recount(&c.logged, 0, c.countLog)
	if st.Scan == nil {
		c.unequal = tally{}
	} else {
		recount(&c.unequal, totalsEvery, c.compareTotals)
	}
	reading := meter.Read()
	changes := max(c.logged.Versions, c.unequal.Versions)
	bytes := max(c.logged.left(reading.Done), c.unequal.left(reading.Done))
	if b := reading.Backlog(changes, bytes, c.logged.estimated || st.Scan != nil); b != nil {
		return backlogReport{b, c.now()}
	}
	return backlogReport{}
}

// countLog looks up a page of new sizes, spread over the log, and assumes the average for the other entries.
func (c *counter) countLog(ctx context.Context, st *state) (t tally, err error) {
	sizes := map[sizeKey]int64{}
	stride := max((c.logged.Versions-int64(len(c.sizes)))/pageRows, 1)
	var known, knownBytes, unknown, lookups int64
	err = c.logOf(ctx, st, writegate.Objects, func(e *entry) (err error) {
		t.Versions++
		if sh := c.lane.shipmentOf(e); sh != nil {
			t.Bytes += max(sh.bytes-sh.Done(), 0)
			known, knownBytes = known+1, knownBytes+sh.bytes
			return nil
		}
		key := sizeKey{e.name(), e.Stored.Version}
		size, ok := c.sizes[key]
		if !ok && (lookups == pageRows || len(c.sizes) >= pendingMax || (unknown+lookups)%stride != 0) {
			unknown++
			return nil
		}
		if !ok {
			lookups++
			size, err = c.objects.StoredBytes(ctx, e.Object)
		}
		sizes[key] = size
		t.Bytes += size
		known, knownBytes = known+1, knownBytes+size
		return err
	})
	if err != nil {
		return t, err
	}
	c.sizes = sizes
	t.Bytes += unknown * (knownBytes / max(known, 1))
	t.estimated = unknown > 0
	return t, nil
}

func (c *counter) compareTotals(ctx context.Context, st *state) (t tally, err error) {
	there, err := c.ask(ctx, st, opTotals, request{})
	if err != nil {
		return t, err
	}
	here, err := c.objects.Totals(ctx)
	t.Versions, t.Bytes = here.Versions-there.Totals.Versions, here.Bytes-there.Totals.Bytes
	return t, err
}

// shipmentOf returns the last shipment for an entry as it is now, or nil.
func (l *lane) shipmentOf(e *entry) *shipment {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.offered[e.name()]; last.version == e.Stored.Version {
		return last.shipment
	}
	return nil
}

// offered is the content that the standby has asked for, and the version that the entry's row had then.
type offered struct {
	version  uint64
	shipment *shipment
}

func (l *lane) noteOffer(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.offered[e.name()] = offered{e.Stored.Version, e.shipment}
}
