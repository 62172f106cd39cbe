package simulation

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// eventPace and mapPace are how long the cluster runs at full pace after an event, and
	// after a change of the map.
	eventPace = 4 * time.Second
	mapPace   = time.Second
	// step is how often the director looks, checkEvery how often it checks when nothing is in doubt.
	step       = time.Second
	slowStep   = 2500 * time.Millisecond
	checkEvery = 20 * time.Second
	// quietAfter the last event every grace but those of garbage has run out, and longer waits
	// pass suspended, in naps of at most napMax.
	quietAfter   = 11 * time.Minute
	settledAfter = time.Minute // enough where no grace period runs
	napMax       = 13 * time.Hour
	// afterNap is the time for the work that became due during one.
	afterNap = 20 * time.Second
)

// director is the state of the goroutine that applies the events.
type director struct {
	clients sync.WaitGroup
	pending []action // by time
	// active has the events whose effects last: they have not ended, or the cluster has not been
	// HEALTHY since.
	active []*occurrence

	disturbed time.Time // the last event, or end of one
	fullUntil time.Time
	woke      time.Time
	epoch     ashlar.Epoch
	checked   time.Time
	read      bool // objects were read since the last disturbance
	doubts    map[doubtKey]*doubtAge
	status    health.Status
	summary   string
	// pulls are the drained disks that the operator pulls when that is called safe.
	pulls []*disk
	// plan is the last one that was applied, until it has been compared with the map.
	plan *appliedPlan
	// snapshots have been taken and not yet restored.
	snapshots []*snapshot
	restored  time.Time // when the last one was, or a disk returned that may know of it
	// shardAtRisk: enough replicas of a shard were destroyed that it may be lost.
	shardAtRisk bool
	recovering  bool // the faults have ended
	// ruined: the model knows nothing any more, so only the invariants are checked. See stopChecking.
	ruined bool
	// configured is when the bucket had all its settings.
	configured time.Time
	setbacks   setbacks
}

type action struct {
	at time.Time
	do func()
}

type occurrence struct {
	kind Kind
	open int // actions of it that are pending
}

type doubtKey struct {
	property Property
	subject  any
}

// doubtAge is since when a statement is false, and since when that is watched at full pace.
type doubtAge struct{ since, watched time.Time }

func (w *world) over() bool { return w.ruined || w.failed() }

// after schedules a later part of the newest event.
func (w *world) after(d time.Duration, do func()) {
	o := w.active[len(w.active)-1]
	o.open++
	w.pending = append(w.pending, action{time.Now().Add(d), func() { o.open--; do() }})
	slices.SortStableFunc(w.pending, func(a, b action) int { return a.at.Compare(b.at) })
}

// disturb restarts the lags.
func (w *world) disturb() {
	w.disturbed, w.read = time.Now(), false
	w.hurry(eventPace)
	clear(w.doubts)
	w.wakeSites()
}

// hurry keeps the cluster at full pace for d.
func (w *world) hurry(d time.Duration) {
	if until := time.Now().Add(d); until.After(w.fullUntil) {
		w.fullUntil = until
	}
	w.setPace(fullPace, time.Time{})
}

// pass lets d go by, with the pending actions and the checks.
func (w *world) pass(d time.Duration) { w.passUntil(d, func() bool { return false }) }

func (w *world) passUntil(d time.Duration, enough func() bool) {
	for end := time.Now().Add(d); !w.over(); {
		for len(w.pending) > 0 && !w.over() && !w.pending[0].at.After(time.Now()) {
			w.runPending()
		}
		left := time.Until(end)
		if left <= 0 || enough() || w.over() {
			return
		}
		if len(w.pending) > 0 {
			left = min(left, time.Until(w.pending[0].at))
		}
		w.advance(left)
		w.observe()
	}
}

func (w *world) runPending() {
	next := w.pending[0]
	w.pending = w.pending[1:]
	w.disturb()
	next.do()
	w.disturb()
}

// advance sleeps for one step, at the slowest pace that the situation allows.
func (w *world) advance(most time.Duration) {
	switch {
	case time.Now().Before(w.fullUntil):
		time.Sleep(min(most, step))
	case w.quiet() && len(w.doubts) == 0 && most > 2*afterNap && time.Since(w.woke) >= afterNap:
		w.nap(min(most-afterNap, napMax))
	default:
		w.setPace(slowPace, time.Time{})
		time.Sleep(min(most, slowStep))
		w.result.Counts.Slowed += min(most, slowStep)
	}
}

// quiet reports whether nothing is likely to happen for a long time. A grace period restarts
// when the leader has slept, so those have to run out first.
func (w *world) quiet() bool {
	m, seen := w.operator.Map(), w.checked.Sub(w.disturbed)
	grace := slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.State == topology.HostDown }) && !w.raised(health.PartitionSuspected) ||
		slices.ContainsFunc(m.Disks, func(d topology.Disk) bool { return d.State == topology.DiskFailed })
	return !w.recovering && (seen > quietAfter || w.status.Verdict == health.Healthy && seen > reportLag || !grace && seen > settledAfter)
}

func (w *world) nap(d time.Duration) {
	w.suspend(d)
	w.result.Counts.Suspended += d
	w.woke, w.checked = time.Now(), time.Now()
	w.hurry(mapPace)
}

// observe follows the map, and checks the cluster when that is due.
func (w *world) observe() {
	if m := w.operator.Map(); m.Epoch != w.epoch {
		w.countPortions(m, w.epoch)
		w.checkLastPlan(m)
		w.epoch = m.Epoch
		w.hurry(mapPace)
		w.logMap(m)
	}
	every := checkEvery
	if len(w.doubts) > 0 || time.Since(w.disturbed) < checkEvery {
		every = eventPace
	}
	if time.Since(w.checked) >= every {
		w.check()
	}
	if !w.read && time.Since(w.disturbed) > reportLag {
		w.read = true
		w.checkReads(3)
	}
}

// check compares what the cluster reports with what is true.
func (w *world) check() {
	w.checked = time.Now()
	st, err := w.operator.Status(w.ctx)
	if err != nil {
		w.status = health.Status{}
		clear(w.doubts)
		return
	}
	m, drained := w.operator.Map(), w.drained()
	w.status = st
	var codes []string
	for _, c := range st.Codes {
		codes = append(codes, c.Code)
	}
	if s := strings.TrimSpace(string(st.Verdict) + " " + strings.Join(slices.Compact(codes), " ")); s != w.summary {
		w.summary = s
		w.note("  status: %s", s)
	}
	if st.Verdict == health.Healthy && time.Since(w.disturbed) > eventPace {
		w.active = slices.DeleteFunc(w.active, func(o *occurrence) bool { return o.open == 0 })
	}
	w.mu.Lock()
	w.result.Counts.Checks++
	w.doubtHosts()
	if st.Verdict == health.Healthy && time.Since(w.restored) > reportLag {
		w.trustHosts()
	}
	safe := w.safeDisks(m, &st, drained)
	pull := w.doubtPull(safe)
	doubts := slices.Concat(w.doubtStatus(m, &st), w.doubtFreeSpace(m, &st), pull)
	w.mu.Unlock()
	w.age(doubts)
	for _, d := range safe {
		if len(pull) == 0 && slices.Contains(w.pulls, d) {
			w.note("%s is pulled", d.name)
			w.destroyDisk(d)
			w.disturb()
		}
	}
}

// drained returns the disks that the list of moves calls safe to pull.
func (w *world) drained() (safe []topology.DiskNum) {
	if !slices.ContainsFunc(w.operator.Map().Disks, func(d topology.Disk) bool { return d.Drain }) {
		return nil
	}
	moves, _ := w.operator.Moves(w.ctx) // without a response nothing is called safe
	for _, r := range moves.Drained {
		if r.Safe {
			safe = append(safe, r.Num)
		}
	}
	return safe
}

// age fails the run if a false statement has outlasted its lag at full pace: slowed polls are
// never the reason.
func (w *world) age(doubts []doubt) {
	now, still := time.Now(), map[doubtKey]*doubtAge{}
	for _, d := range doubts {
		key := doubtKey{d.property, d.subject}
		age := cmp.Or(w.doubts[key], &doubtAge{since: now})
		still[key] = age
		if age.watched.IsZero() {
			if d.lag != reportLag && now.Sub(age.since) < d.lag {
				continue
			}
			age.watched = now
		}
		w.hurry(eventPace + step)
		if now.Sub(age.watched) >= d.lag {
			w.fail(d.property, "for %v, %s", now.Sub(age.since).Round(time.Second), d.text())
		}
	}
	w.doubts = still
}

func (w *world) logMap(m *topology.Map) {
	if w.trace == nil {
		return
	}
	var disks []string
	for n, d := range m.Disks {
		if !m.Live(topology.DiskNum(n)) {
			d.Name += "(down)"
		}
		disks = append(disks, d.Name)
	}
	w.trace.Debug("SIMULATION: map", "epoch", m.Epoch, "disks", disks, "groups", m.Groups, "shards", m.Shards)
}
