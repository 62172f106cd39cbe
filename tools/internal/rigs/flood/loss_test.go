//go:build integration

package flood

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"
)

// shareMin is the part of its rate that a busy client must keep beside the quiet account, and that two must keep together.
const shareMin = 1.0 / 3

// forgotten is how long a gateway needs to forget the quiet account.
const forgotten = 11 * time.Second

// measureLosses adds rows for what fairness costs ordinary busy clients. Each figure takes the campaign's duration.
func (s server) measureLosses(t *testing.T, table io.Writer) {
	var loads []order
	add := func(name string, clients int) {
		loads = append(loads, order{target: s.target, Kind: slices.IndexFunc(kinds(), func(k kind) bool { return k.name == name }), Clients: clients})
	}
	add("small GETs", 64)
	add("small PUTs", 256)
	add("PUTs of 8 MiB", 10)
	sleep := func() { time.Sleep(*duration) }
	time.Sleep(forgotten)
	var alone []float64
	for _, load := range loads {
		alone = append(alone, rateOf(t, sleep, load))
	}
	fmt.Fprintln(table, "\nbusy client\tsuccesses a second alone\tbeside the quiet account\tas two accounts")
	for i, load := range loads {
		half, otherHalf := load, load
		half.Clients, otherHalf.Clients, otherHalf.Account = load.Clients/2, load.Clients/2, quiet
		equals := rateOf(t, sleep, half, otherHalf) / alone[i]
		beside := rateOf(t, func() {
			end := time.Now().Add(*duration)
			s.beQuiet(t.Context(), func() bool { return time.Now().After(end) })
		}, load) / alone[i]
		name := fmt.Sprint(load.Clients, " ", kinds()[load.Kind].name)
		fmt.Fprintf(table, "%s\t%.0f\t%.0f %%\t%.0f %%\n", name, alone[i], 100*beside, 100*equals)
		if !(min(beside, equals) >= shareMin) {
			t.Errorf("%s: less than %.0f %% of the rate is left", name, 100*shareMin)
		}
	}
}

// rateOf returns the successes per second of floods that last as long as a function.
func rateOf(t *testing.T, meanwhile func(), orders ...order) float64 {
	time.Sleep(2 * time.Second) // for the gateway to forget earlier floods
	var ends []func() map[string]int
	began := time.Now()
	for _, o := range orders {
		_, end := startFlood(t, o)
		ends = append(ends, end)
	}
	meanwhile()
	successes := 0
	for _, end := range ends {
		successes += end()["200"]
	}
	return float64(successes) / time.Since(began).Seconds()
}
