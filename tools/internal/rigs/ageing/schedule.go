package ageing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	day = 24 * time.Hour
	// A schedule has periods in which faults overlap, with quiet months before each.
	periods        = 4
	stepsPerPeriod = 3
)

// Schedule is everything that a seed decides.
type Schedule struct {
	Seed uint64
	// Servers have Drives each. They use the erasure code 4+2, and 1+2 for small objects.
	Servers, Drives int
	Wiring          Wiring
	// Large drives have 4 GiB.
	Large bool
	Steps []Step
	// Trial, if set, is measured instead of the steps.
	Trial Trial
}

// Step is one fault. Its targets are chosen when it happens.
type Step struct {
	Fault string
	// After is the quiet time before it. If that is zero, nobody has attended to the earlier faults.
	After time.Duration
	// Latent damage appears before the quiet time, so that the scrub meets it before a client does.
	Latent bool
	// WhileOff: it happens while the server is switched off. Restart: the server restarts afterwards.
	WhileOff, Restart bool
	Pick              uint64
}

// Generate returns the schedule of a seed. Odd seeds have one server.
func Generate(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Schedule{Seed: seed, Servers: 1, Drives: 6, Wiring: wiringOf(seed)}
	if seed%2 == 0 {
		s.Servers, s.Drives = 3, 2+r.IntN(2)
	}
	var lots []fault
	for _, f := range faults {
		for range f.weight {
			lots = append(lots, f)
		}
	}
	for i := range periods * stepsPerPeriod {
		f := oneOf(r, lots...)
		step := Step{Fault: f.name, WhileOff: r.IntN(6) == 0, Restart: r.IntN(4) == 0, Pick: r.Uint64()}
		if i%stepsPerPeriod == 0 {
			step.After = time.Duration(183+r.IntN(120)) * day
			step.Latent = f.local && r.IntN(2) == 0
		}
		s.Steps = append(s.Steps, step)
	}
	s.Large, s.Steps[r.IntN(len(s.Steps))].Fault = seed%5 == 3, badAreaFault
	return s
}

// noFault is the step of a healthy schedule.
const noFault = "planned restarts"

// Healthy returns a year on the same servers without any fault, in which all are restarted every quarter.
func (s Schedule) Healthy() Schedule {
	s.Steps = slices.Repeat([]Step{{Fault: noFault, After: 92 * day}}, 4)
	return s
}

func (s Schedule) healthy() bool {
	return !slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Fault != noFault })
}

func (s Schedule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d × %d drives, %+v\n", s.Seed, s.Servers, s.Drives, s.Wiring)
	for _, step := range s.Steps {
		fmt.Fprintf(&b, "  %v\n", step)
	}
	return b.String()
}

func (s Step) String() string {
	text := s.Fault
	if s.WhileOff {
		text += " while the server is off"
	}
	switch {
	case s.Latent:
		text += fmt.Sprintf(", unread for %d days", s.After/day)
	case s.After > 0:
		text += fmt.Sprintf(", after %d days", s.After/day)
	}
	if s.Restart {
		text += ", then a restart"
	}
	return text
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func shuffled[T any](r *rand.Rand, all []T) []T {
	mixed := make([]T, len(all))
	for i, from := range r.Perm(len(all)) {
		mixed[i] = all[from]
	}
	return mixed
}
