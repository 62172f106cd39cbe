package lifecycle

import (
	"cmp"
	"slices"
	"time"
)

// Transition is an action of a rule: it moves versions to a storage class.
type Transition struct {
	Class string
	// Noncurrent makes it apply to versions that are not current, except for the Keep newest of them. Days
	// then count from when they ceased to be current.
	Noncurrent bool
	Keep       int
	// It is due from Date on if that is set, and otherwise after Days, which may be 0.
	Days int
	Date time.Time
}

// MinimumSizeVaries is the Config.MinimumSize with which only S3's classes for infrequent and
// instant access have a minimum size.
const MinimumSizeVaries = "varies_by_storage_class"

const (
	standard = "STANDARD"
	// transitionBytesMin is the size below which an object stays, unless its rule filters by size.
	transitionBytesMin = 128 << 10
)

// colder lists S3's classes from warm to cold. No transition goes back to a warmer one. The operator's own
// names have no order, and STANDARD may be the coldest of them.
var colder = []string{"STANDARD_IA", "INTELLIGENT_TIERING", "ONEZONE_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"}

// Move is what the transitions require of a version.
type Move struct {
	// To is the class that it should have now; empty if no transition is due.
	To string
	// Next is when another transition becomes due; zero if none will.
	Next time.Time
}

// Changes reports whether the version has another class than it should.
func (m Move) Changes(v *Version) bool { return m.To != "" && m.To != cmp.Or(v.Class, standard) }

// Transition returns where a current version belongs.
func (c *Config) Transition(v *Version, now time.Time, clock Clock) Move {
	return c.move(v, now, func(t *Transition) (time.Time, bool) {
		if !t.Date.IsZero() {
			return t.Date, !t.Noncurrent
		}
		return clock.After(v.Modified, t.Days), !t.Noncurrent
	})
}

// NoncurrentTransition returns where a noncurrent version belongs, given since when it is noncurrent and
// how many newer noncurrent versions there are.
func (c *Config) NoncurrentTransition(v *Version, since time.Time, newer int, now time.Time, clock Clock) Move {
	return c.move(v, now, func(t *Transition) (time.Time, bool) {
		return clock.After(since, t.Days), t.Noncurrent && newer >= t.Keep
	})
}

// dueClass is the class of a transition that is due, and since when.
type dueClass struct {
	class string
	since time.Time
}

// move chooses among the transitions that are due. A version that already has the class of a later transition stays.
func (c *Config) move(v *Version, now time.Time, due func(*Transition) (time.Time, bool)) (m Move) {
	if v.Marker {
		return m
	}
	var candidates []dueClass
	class, ahead := cmp.Or(v.Class, standard), false
	c.each(v, func(r *Rule) {
		for i := range r.Transitions {
			t := &r.Transitions[i]
			at, applies := due(t)
			switch {
			case !applies, c.tooSmall(r, t, v), warmer(t.Class, class):
			case at.After(now):
				ahead = ahead || t.Class == class
				if m.Next.IsZero() || at.Before(m.Next) {
					m.Next = at
				}
			default:
				candidates = append(candidates, dueClass{t.Class, at})
			}
		}
	})
	m.To = chooseClass(candidates)
	if ahead && m.To != class {
		m.To = ""
	}
	return m
}

// chooseClass returns the class that became due last. Among the classes of S3, only the coldest counts.
func chooseClass(candidates []dueClass) string {
	var last dueClass
	for _, c := range candidates {
		colderIsDue := slices.ContainsFunc(candidates, func(other dueClass) bool { return warmer(c.class, other.class) })
		if !colderIsDue && (last.class == "" || c.since.After(last.since)) {
			last = c
		}
	}
	return last.class
}

// warmer reports whether both are classes of S3, and a comes before b.
func warmer(a, b string) bool {
	i := slices.Index(colder, a)
	return i >= 0 && i < slices.Index(colder, b)
}

func (c *Config) tooSmall(r *Rule, t *Transition, v *Version) bool {
	if v.Bytes >= transitionBytesMin || r.Greater != nil || r.Less != nil {
		return false
	}
	return c.MinimumSize != MinimumSizeVaries || warmer(t.Class, "GLACIER")
}

// keeps reports whether an action of the rule spares a number of noncurrent versions.
func (r *Rule) keeps() bool {
	return r.NoncurrentKeep > 0 || slices.ContainsFunc(r.Transitions, func(t Transition) bool { return t.Keep > 0 })
}
