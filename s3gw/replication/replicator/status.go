package replicator

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/zeebo/xxh3"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// failuresShown bounds the failed versions that a status names.
const failuresShown = 20

const statusProbeTimeout = 3 * time.Second

// The states of a destination.
const (
	StateCurrent  = "up to date"
	StateSending  = "sending"
	StateFailing  = "failing"
	StateAway     = "away"
	StateDisabled = "disabled"
	// StateIncomplete says that the destination lacks versions that only a resync sends.
	StateIncomplete = "incomplete"
	// StateUnknown says that nothing waits, but the destination could not be checked.
	StateUnknown = "unknown"
)

// Status says how far a bucket has come to one destination.
type Status struct {
	Destination string `json:"destination"`
	State       string `json:"state"`
	// Error says why it is offline or unknown.
	Error string `json:"error,omitempty"`
	// Scanning says that the existing versions are being examined; the lag is an estimate then.
	Scanning   bool    `json:"scanning"`
	LagObjects int64   `json:"lag_objects"`
	LagBytes   int64   `json:"lag_bytes"`
	LagSeconds float64 `json:"lag_seconds"`
	// Failed versions are among the lag, and are tried again. Failures are the first of them.
	Failed   int64     `json:"failed"`
	Failures []Failure `json:"failures,omitempty"`
	// Lacking is at least how many versions only a resync sends. They are not among the lag.
	Lacking int64 `json:"lacking"`
	// Backlog is the lag without what running transfers have sent, and their rate. It is nil without a lag.
	Backlog *replication.Backlog `json:"backlog,omitempty"`
}

// Failure is a version that could not be sent.
type Failure struct {
	Key     string `json:"key"`
	Version string `json:"version"`
	Error   string `json:"error"`
}

func (s *Status) add(p *progress) {
	lag := p.lag()
	s.LagObjects, s.LagBytes, s.Failed = s.LagObjects+lag.Objects, s.LagBytes+lag.Bytes, s.Failed+p.Failed.Objects
	s.Error, s.Scanning = cmp.Or(s.Error, p.Error), s.Scanning || !p.Walk.Since.IsZero()
	if p.incomplete() {
		s.Lacking += p.Lacking.Objects
	}
	if !lag.Since.IsZero() {
		s.LagSeconds = max(s.LagSeconds, time.Since(lag.Since).Round(time.Millisecond).Seconds())
	}
}

// StatusOf reads what the workers of all gateways have saved. A destination is up to date only
// if every change that was acknowledged before the call has been dealt with.
func StatusOf(ctx context.Context, feed *store.Feed) ([]Status, error) {
	list, _, err := savedStatus(ctx, feed)
	return list, err
}

// savedStatus is StatusOf, with the witnesses of each destination.
func savedStatus(ctx context.Context, feed *store.Feed) ([]Status, [][]witnesses, error) {
	c, setting, err := configOf(feed)
	if c == nil || err != nil {
		return nil, nil, err
	}
	list, ofSlots := make([]Status, len(c.Remotes)), make([][]witnesses, len(c.Remotes))
	for i := range list {
		s := &list[i]
		s.Destination, s.State = c.Remotes[i].String(), StateDisabled
		if !c.Active(i) {
			continue
		}
		s.State = StateCurrent
		checked := true
		var flow transfer.Reading
		for slot := range feed.Slots() {
			p, err := s.read(ctx, feed, slot, &c.Remotes[i], xxh3.Hash(setting))
			if errors.Is(err, store.ErrNoFeed) {
				s.Error = "the configuration was half removed: put it again, or delete it again"
			} else if err != nil {
				return nil, nil, err
			}
			checked = checked && p.Checks
			if p.Witness != (witness{}) {
				ofSlots[i] = append(ofSlots[i], p.witnesses)
			}
			if time.Since(p.Flow.At) < flowFor {
				flow.Add(p.Flow.Reading)
			}
		}
		s.Backlog = flow.Backlog(s.LagObjects, s.LagBytes-flow.Done, s.Scanning)
		switch {
		case s.Error != "":
			s.State = StateAway
		case s.Failed > 0:
			s.State = StateFailing
		case s.Lacking > 0:
			s.State = StateIncomplete
		case s.Scanning:
			s.State = StateSending
		case s.State == StateCurrent && !checked:
			s.State, s.Error = StateUnknown, "a gateway of an older release sends this bucket, and does not check the destination: upgrade all gateways"
		}
	}
	return list, ofSlots, nil
}

// Status is StatusOf, after checking that the destinations that are up to date have not been
// replaced, and have not gone back to an older state.
func (r *Replicator) Status(ctx context.Context, feed *store.Feed) ([]Status, error) {
	list, ofSlots, err := savedStatus(ctx, feed)
	if r == nil || err != nil {
		return list, err
	}
	c, _, err := configOf(feed)
	ctx, cancel := context.WithTimeout(ctx, statusProbeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range list {
		s, to := &list[i], r.sender(feed, c, i)
		if s.State == StateCurrent {
			wg.Go(func() { s.confirm(ctx, &to, ofSlots[i]) })
		}
	}
	wg.Wait()
	return list, err
}

// confirm asks the destination itself whether it is up to date.
func (s *Status) confirm(ctx context.Context, to *sender, ofSlots []witnesses) {
	switch offline, err := to.check(ctx, false, 0); {
	case ctx.Err() != nil: // the target may only be busy
		s.State, s.Error = StateUnknown, "the destination did not respond within "+statusProbeTimeout.String()
		return
	case offline != nil:
		s.State, s.Error = StateAway, offline.Error()
		return
	case err != nil:
		s.State, s.Scanning = StateSending, true
		return
	}
	switch lost, err := to.firstLost(ctx, ofSlots); {
	case err != nil:
		s.State, s.Error = StateUnknown, "the versions that were sent last could not be looked up at the destination: "+err.Error()
	case lost != nil:
		s.State, s.Lacking = StateIncomplete, 1
		s.Failures = []Failure{*lost}
	}
}

// read adds the progress of one slot, and returns it.
func (s *Status) read(ctx context.Context, feed *store.Feed, slot int, to *replication.Remote, hash uint64) (p progress, err error) {
	head, err := feed.Head(ctx, slot)
	if err != nil {
		return p, err
	}
	sub, err := feed.Subscription(ctx, replication.Setting, slot)
	if err != nil {
		return p, err
	}
	p = stateOf(sub)[to.String()]
	s.add(&p)
	if p.Config != hash || p.Done.Epoch != head.Epoch {
		s.Scanning = true
	} else if p.Done.Seq < head.Seq || p.Lacking.Objects > 0 || p.Unrecorded {
		s.State = StateSending
	}
	if p.Failed.Objects == 0 && !p.incomplete() || len(s.Failures) == failuresShown {
		return p, nil
	}
	jobs, _, err := readFailed(ctx, sub, to.ID(), nil, failuresShown-len(s.Failures))
	for _, j := range jobs {
		s.Failures = append(s.Failures, Failure{j.Key, j.ID.String(), j.Error})
	}
	return p, err
}

func gauge(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("ashlar_replication_"+name, help, []string{"bucket", "destination"}, nil)
}

var gauges = map[*prometheus.Desc]func(*Status) float64{
	gauge("lag_objects", "Versions and changes to them that wait to be replicated by this gateway."): func(s *Status) float64 { return float64(s.LagObjects) },
	gauge("lag_bytes", "Bytes that wait to be replicated by this gateway."):                          func(s *Status) float64 { return float64(s.LagBytes) },
	gauge("lag_seconds", "Age of the oldest change that waits to be replicated by this gateway."):    func(s *Status) float64 { return s.LagSeconds },
	gauge("failed_objects", "Versions that this gateway could not replicate, and tries again."):      func(s *Status) float64 { return float64(s.Failed) },
	gauge("away", "1 while this gateway cannot send to the destination at all, else 0."):             func(s *Status) float64 { return float64(min(len(s.Error), 1)) },
}

// Describe implements prometheus.Collector.
func (r *Replicator) Describe(ch chan<- *prometheus.Desc) {
	for d := range gauges {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (r *Replicator) Collect(ch chan<- prometheus.Metric) {
	sums := map[[2]string]Status{}
	for key := range r.slots.Range {
		s := key.(*slot)
		for remote, p := range *s.state.Load() {
			labels := [2]string{s.bucket, remote}
			sum := sums[labels]
			sum.add(&p)
			sums[labels] = sum
		}
	}
	for labels, sum := range sums {
		for d, value := range gauges {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value(&sum), labels[:]...)
		}
	}
}
