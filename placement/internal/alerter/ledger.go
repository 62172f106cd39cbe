package alerter

import (
	"maps"
	"slices"
	"time"

	"ashlar/placement/alert"
	"ashlar/placement/health"
)

// ledger is what a sender hands on to the next one. It has no secret.
type ledger struct {
	// Messages counts the deliveries of all members.
	Messages uint64 `json:"messages"`
	// Watched has the problems that are not resolved, by key.
	Watched map[string]watch `json:"watched"`
	// Reports are by the id of their destination.
	Reports map[string]report `json:"reports"`
	// Gateways should be online.
	Gateways []string `json:"gateways,omitempty"`
	// Muted is health.Alerts.Muted.
	Muted map[string][]string `json:"muted,omitempty"`
}

// ranked is the gravest problem of a key.
type ranked struct {
	alert.Problem
	Rank int `json:"rank"`
}

// watch follows a key. Its Rank has lasted for the delay.
type watch struct {
	ranked
	// Worse is how long a higher rank was observed, Better a lower one than was reported, and Absent none.
	Better time.Duration `json:"better_ns,omitempty"`
	Worse  time.Duration `json:"worse_ns,omitempty"`
	Absent time.Duration `json:"absent_ns,omitempty"`
	// Intermittent is set once it has returned after an absence.
	Intermittent bool `json:"intermittent,omitempty"`
}

// report is what a destination knows.
type report struct {
	Told    map[string]ranked `json:"told,omitempty"`
	Sent    time.Time         `json:"sent,omitzero"`
	Failure failure           `json:"failure,omitzero"`
}

// failure is health.AlertFailure as it is stored.
type failure struct {
	Destination string    `json:"destination"`
	Member      string    `json:"member"`
	Why         string    `json:"why"`
	Since       time.Time `json:"since"`
	Next        string    `json:"next,omitempty"`
}

func (r report) fails() bool { return r.Failure.Why != "" }

func newLedger() ledger { return ledger{Watched: map[string]watch{}, Reports: map[string]report{}} }

func (l *ledger) valid() bool { return l.Watched != nil && l.Reports != nil }

// observe counts the elapsed time toward the delays.
func (l *ledger) observe(s *survey, elapsed time.Duration) {
	present, mayBeReboot := s.ranks(), l.mayBeReboot(s)
	for key, p := range present {
		w := l.Watched[key]
		w.Intermittent = w.Intermittent || w.Absent > 0
		w.Problem, w.Absent = p.Problem, 0
		w.Worse += elapsed
		if mayBeReboot && s.followsOutage(p.Code) { // it joins the host's message, if there is one
			w.Worse = 0
		}
		w.Better += elapsed
		if !l.improve(p, w.Better >= s.delay) {
			w.Better = 0
		}
		if p.rank <= w.Rank || w.Worse >= p.delay {
			w.Rank, w.Worse = p.rank, 0
		}
		l.Watched[key] = w
		if p.muted {
			for _, r := range l.Reports {
				delete(r.Told, key)
			}
		}
	}
	for key, w := range l.Watched {
		if _, found := present[key]; found {
			continue
		}
		if s.hides(w.Problem) {
			w.Absent = 0
		} else {
			w.Absent += elapsed
			w.Worse = max(0, w.Worse-elapsed/4) // what keeps returning still becomes due
		}
		l.Watched[key] = w
		if w.Absent >= s.resolveDelay(w.Code) {
			delete(l.Watched, key)
		}
	}
	if s.complete() {
		l.Muted = s.mutedSubjects()
	}
}

// improve reports whether a destination was told of a graver state than p. If p has lasted, it takes the place of
// that, so that a relapse has a message. A disk that awaits its replacement has not improved.
func (l *ledger) improve(p problem, lasted bool) (improved bool) {
	if p.quiet || p.Code == health.DiskReplace {
		return false
	}
	for _, r := range l.Reports {
		if p.rank/rankWarning < r.Told[p.key].Rank/rankWarning { // without the steps, around which a count may hover
			improved = true
			if lasted {
				r.Told[p.key] = ranked{p.Problem, p.rank}
			}
		}
	}
	return improved
}

// news is the difference between what a destination knows and the present.
type news struct {
	// before and after are its report's Told.
	before, after map[string]ranked
	resolved      []string // keys
	worse         bool
	reminder      bool
	failure       failure
}

// newsFor returns nil if no message is due.
func (l *ledger) newsFor(d destination, s *survey) *news {
	r, present := l.Reports[d.id], s.ranks()
	delete(present, s.keyOf(health.Code{Code: health.AlertFailed, Subject: d.name})) // it ends with this message
	n := &news{before: r.Told, after: map[string]ranked{}, failure: r.Failure}
	resolving := false // another problem is about to be resolved, and can share the message
	for _, key := range slices.Sorted(maps.Keys(r.Told)) {
		w, open := l.Watched[key]
		if !open {
			n.resolved = append(n.resolved, key)
			continue
		}
		n.after[key] = r.Told[key]
		resolving = resolving || w.Absent > 0 && !w.Intermittent
		n.reminder = n.reminder || present[key].rank > 0 && s.now.Sub(r.Sent).Abs() >= day
	}
	slices.SortStableFunc(n.resolved, func(a, b string) int { return causesFirst(r.Told[a].Code, r.Told[b].Code) })
	due := func(key string) bool { return l.Watched[key].Rank > r.Told[key].Rank }
	for key := range present {
		n.worse = n.worse || due(key)
	}
	if !n.worse && !n.reminder && !r.fails() && (len(n.resolved) == 0 || resolving) {
		return nil
	}
	for key, p := range present {
		joins := n.worse && !p.planned && p.rank > r.Told[key].Rank
		if due(key) || joins {
			n.after[key] = ranked{p.Problem, p.rank}
		}
	}
	return n
}

// record notes the outcome of a delivery. The news are nil for a test or a ping.
func (l *ledger) record(d destination, member string, n *news, err error) {
	r := l.Reports[d.id]
	switch {
	case err != nil && r.fails():
		r.Failure.Member, r.Failure.Why = member, err.Error()
	case err != nil:
		r.Failure = failure{Destination: d.name, Member: member, Why: err.Error(), Since: time.Now()}
	case n == nil:
		r.Failure = failure{}
	default:
		r = report{Told: n.after, Sent: time.Now()}
		l.Messages++
	}
	l.Reports[d.id] = r
}

// durable returns a copy without the counters, which would cost a write in every round.
func (l *ledger) durable() ledger {
	stored := *l
	stored.Watched = map[string]watch{}
	for key, w := range l.Watched {
		stored.Watched[key] = watch{ranked: w.ranked, Worse: w.Worse.Truncate(time.Hour)}
	}
	return stored
}
