package lifecycle

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestTransitionChoosesAClass(t *testing.T) {
	const large = transitionBytesMin
	clock := Clock{Day: time.Hour}
	own := []Transition{{Class: "COLD", Days: 9}, {Class: "WARM", Days: 3}}
	for name, c := range map[string]struct {
		list          []Transition
		minimum       string
		greater       *uint64
		class         string
		bytes         uint64
		age, nextDays int
		to            string
	}{
		"young":                    {list: own, bytes: large, age: 2, nextDays: 3},
		"first":                    {list: own, bytes: large, age: 3, nextDays: 9, to: "WARM"},
		"the last that is due":     {list: own, bytes: large, age: 10, to: "COLD"},
		"already further":          {list: own, class: "COLD", bytes: large, age: 4, nextDays: 9},
		"small":                    {list: own, bytes: large - 1, age: 10},
		"small, with a filter":     {list: own, greater: size(0), bytes: 1, age: 10, to: "COLD"},
		"small, by class":          {list: own, minimum: MinimumSizeVaries, bytes: 1, age: 10, to: "COLD"},
		"small, infrequent access": {list: []Transition{{Class: "GLACIER_IR"}}, minimum: MinimumSizeVaries, bytes: 1},
		"never to a warmer class":  {list: []Transition{{Class: "STANDARD_IA"}}, class: "GLACIER", bytes: large},
		"the colder of two":        {list: []Transition{{Class: "GLACIER", Days: 1}, {Class: "STANDARD_IA", Days: 2}}, bytes: large, age: 2, to: "GLACIER"},
		"an own class in between":  {list: []Transition{{Class: "WARM", Days: 2}, {Class: "STANDARD_IA", Days: 3}, {Class: "GLACIER", Days: 1}}, bytes: large, age: 3, to: "WARM"},
		"to STANDARD":              {list: []Transition{{Class: "STANDARD", Date: start}}, class: "FAST", bytes: large, to: "STANDARD"},
		"only noncurrent":          {list: []Transition{{Class: "COLD", Noncurrent: true}}, bytes: large, age: 1},
	} {
		config := Config{MinimumSize: c.minimum, Rules: []Rule{{Enabled: true, Greater: c.greater, Transitions: c.list}}}
		want := Move{To: c.to}
		if c.nextDays > 0 {
			want.Next = clock.After(start, c.nextDays)
		}
		if got := config.Transition(&Version{Bytes: c.bytes, Class: c.class, Modified: start}, clock.After(start, c.age), clock); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// The order in which a rule lists its transitions must not matter, and a version must not move back and forth.
func TestTransitionsSettleInAnyOrder(t *testing.T) {
	clock := Clock{Day: time.Hour}
	classes := []string{standard, "WARM", "STANDARD_IA", "GLACIER_IR", "GLACIER"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var list []Transition
		for _, days := range random.Perm(4) {
			list = append(list, Transition{Class: classes[random.IntN(len(classes))], Days: days})
		}
		byDays := slices.SortedFunc(slices.Values(list), func(a, b Transition) int { return a.Days - b.Days })
		v := Version{Bytes: transitionBytesMin, Class: classes[random.IntN(len(classes))], Modified: start}
		now := clock.After(start, random.IntN(4))
		evaluate := func(transitions []Transition) Move {
			config := Config{Rules: []Rule{{Enabled: true, Transitions: transitions}}}
			return config.Transition(&v, now, clock)
		}
		for moves := 0; ; moves++ {
			got := evaluate(list)
			if want := evaluate(byDays); got != want {
				t.Fatalf("%+v from %s: %+v, but %+v in the order of their days", list, v.Class, got, want)
			}
			if !got.Changes(&v) {
				break
			}
			if moves == 2 { // the first may leave a class that rules out a transition
				t.Fatalf("%+v: the version still moves, from %s to %s", list, v.Class, got.To)
			}
			v.Class = got.To
		}
	}
}
