package placement

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// The leader spends at most 1/statusShare of its time on computing the status. One computation takes
// half a second with 65,536 groups, and any client may ask for one.
const statusShare = 4

// A cluster with more than quickGroupsMax groups or quickDisksMax disks is large. There, a caller that
// only displays the status gets the last one at once, while the next is computed. The leader also
// renews it by itself when the map has changed, and at renewAge. No caller gets one that is older than
// servedAgeMax.
const (
	quickGroupsMax = 4096
	quickDisksMax  = 1000
	renewAge       = 20 * time.Second
	servedAgeMax   = time.Minute
)

func isLarge(m *topology.Map) bool {
	return len(m.Groups) > quickGroupsMax || len(m.Disks) > quickDisksMax
}

// verdict caches the leader's last health status. All callers share it until the next one may be computed.
type verdict struct {
	sync.Mutex // held while the next is computed
	until      time.Time
	walked     *health.WalkedMap
	last       atomic.Pointer[judged]
	next       singleflight.Group
}

// judged is a health status with the map and the facts that it was computed from. It is never changed.
type judged struct {
	view
	status health.Status
	reply  *wire.StatusReply
}

// judge computes the health status, or returns the last one if statusShare allows no new one yet.
func (s *scheduler) judge() (*judged, error) {
	s.verdict.Lock()
	defer s.verdict.Unlock()
	now := time.Now()
	if now.Before(s.verdict.until) {
		return s.verdict.last.Load(), nil
	}
	j := &judged{view: s.viewAt(now)}
	if !s.verdict.walked.Of(j.m) {
		s.verdict.walked = health.WalkMap(j.m)
	}
	j.status = s.m.worded(s.verdict.walked.Judge(j.facts))
	// A copy of a running store can lack any object, and only its first data check tells.
	if j.status.Verdict == health.Repairing && j.status.CheckPending && j.facts.Check.Counted.Before(s.m.uncheckedSince) {
		j.status.Verdict = health.Degraded
	}
	var err error
	if j.reply, err = encodeStatus(j.status); err != nil {
		return nil, err
	}
	end := time.Now()
	s.verdict.last.Store(j)
	s.verdict.until = end.Add((statusShare - 1) * end.Sub(now))
	return j, nil
}

// worded rewords the remedies of a status if this member runs in a container.
func (m *Member) worded(st health.Status) health.Status {
	if m.cfg.InContainer {
		return st.InContainers()
	}
	return st
}

// viewAt adds what the scheduler knows to the facts of the machine.
func (s *scheduler) viewAt(now time.Time) view {
	v := *s.view.Load()
	v.facts.Now = now
	v.facts.Members, v.facts.Leader = s.members(now), s.m.cfg.Name
	v.facts.Services = s.services(v.facts.Services)
	v.facts.Rejected = s.rejected()
	v.facts.Links = s.links(v.facts.Links)
	v.facts.Backups = s.past.backups()
	v.facts.Alerts = s.m.alerts.Facts()
	return v
}

// recent returns a status for display. In a large cluster that is the last one, unless it is too old,
// and evaluate runs in the background for the next caller. The old status loses its advice to remove a
// disk or a host, because that may no longer be safe.
func (v *verdict) recent(evaluate func() (*judged, error)) (*judged, error) {
	last := v.last.Load()
	if last == nil || !isLarge(last.m) || time.Since(last.facts.Now) > servedAgeMax {
		return evaluate()
	}
	v.next.DoChan("", func() (any, error) { return evaluate() })
	st, changed := last.status.WithoutRemovalAdvice()
	if !changed {
		return last, nil
	}
	reply, err := encodeStatus(st)
	return &judged{last.view, st, reply}, err
}

// renewFor waits for d, and meanwhile keeps the status of a large cluster recent.
func (v *verdict) renewFor(ctx context.Context, d time.Duration, current func() *topology.Map, evaluate func() (*judged, error)) error {
	end := time.Now().Add(d)
	for isLarge(current()) && time.Until(end) > time.Second {
		if last := v.last.Load(); last == nil || last.m.Epoch != current().Epoch || time.Since(last.facts.Now) >= renewAge {
			_, _ = evaluate() // a caller of Status gets the error
		}
		if err := ashlar.Sleep(ctx, ashlar.PollPause(ctx, time.Second)); err != nil {
			return err
		}
	}
	return ashlar.Sleep(ctx, time.Until(end))
}

// aged returns the encoded status, with its age if that is a second or more.
func (j *judged) aged() (*wire.StatusReply, error) {
	st := j.status
	if st.AgeSeconds = int64(time.Since(j.facts.Now) / time.Second); st.AgeSeconds == 0 {
		return j.reply, nil
	}
	return encodeStatus(st)
}
