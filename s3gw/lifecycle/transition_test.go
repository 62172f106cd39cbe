package lifecycle

import (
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
