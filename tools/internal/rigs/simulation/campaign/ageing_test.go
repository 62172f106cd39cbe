package campaign

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/tools/internal/rigs/ageing"
	"ashlar/tools/internal/rigs/seeded"
	"ashlar/tools/internal/rigs/simulation"
)

// ageingSample is the number of seeds that run without -seeds. Others follow until every hard path is
// reached, up to ageingSeedMax.
const ageingSample, ageingSeedMax = 5, 30

// TestAgeing plays the schedules of package ageing in virtual time.
func TestAgeing(t *testing.T) {
	integrationtest.Slow(t, "plays years")
	if !seeded.Linked() {
		t.Skip("the runtime is not seeded")
	}
	besideOthers(t)
	first, last := uint64(1), uint64(ageingSample)
	if *seeds != "" {
		first, last = seedRange(t)
	}
	var (
		failed  int
		years   float64
		reached = map[string]int{}
	)
	add := func(r simulation.Result) {
		years += r.Counts.Simulated.Hours() / 24 / 365
		for path := range r.Counts.Requests {
			reached[path]++
		}
		if r.Failure != nil {
			failed++
			t.Fail()
			fmt.Print(report(nil, simulation.GenerateAgeing(r.Seed), r, false))
		}
	}
	for r := range playAgeing(t, first, last) {
		add(r)
	}
	needsAll := *seeds == "" && *allPaths
	unreached := func(path string) bool { return reached[path] == 0 }
	for needsAll && failed == 0 && last < ageingSeedMax && slices.ContainsFunc(ageing.HardPaths(), unreached) {
		last++
		for r := range playAgeing(t, last, last) {
			add(r)
		}
	}
	fmt.Printf("%d seeds, %d failed, %.0f years. Seeds by hard path:\n", last-first+1, failed, years)
	for _, path := range ageing.HardPaths() {
		fmt.Printf("%6d  %s\n", reached[path], path)
		if needsAll && unreached(path) {
			t.Errorf("no seed has reached the hard path %q", path)
		}
	}
}

// TestAgeingWithoutFaults requires that a year with planned restarts causes no alert. It has one server, and
// with -seeds also three.
func TestAgeingWithoutFaults(t *testing.T) {
	integrationtest.Slow(t, "plays years")
	if !seeded.Linked() {
		t.Skip("the runtime is not seeded")
	}
	w, last := longTest(t), uint64(1)
	if *seeds != "" {
		last = 2
	}
	for seed := uint64(1); seed <= last; seed++ {
		s := simulation.GenerateAgeing(seed)
		*s.Ageing = s.Ageing.Healthy()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(nil, s, r, false))
		}
	}
}

// TestBadAreasCostLittle measures one server whose drives take 7 seconds for a failed read.
func TestBadAreasCostLittle(t *testing.T) {
	integrationtest.Slow(t, "fills three stores")
	if !seeded.Linked() {
		t.Skip("the runtime is not seeded")
	}
	w := longTest(t)
	measure := func(trial ageing.Trial) ageing.Figures {
		s := simulation.GenerateAgeing(1)
		s.Ageing.Steps, s.Ageing.Trial = nil, trial
		r := w.play(s)
		if r.Failure != nil {
			t.Fatal(report(nil, s, r, false))
		}
		return r.Figures
	}
	f := measure(ageing.Serving)
	t.Logf("median GET %v, with bad areas %v; median PUT %v, with bad areas %v", f.GetBefore, f.GetAfter, f.PutBefore, f.PutAfter)
	if f.GetAfter > 2*f.GetBefore || f.PutAfter > 2*f.PutBefore {
		t.Error("bad areas on two drives more than double the latency")
	}
	replaced, pulled := measure(ageing.Replacing).Healed, measure(ageing.Pulling).Healed
	t.Logf("a replacement takes %v, and %v if the old drive is pulled", replaced, pulled)
	if replaced > pulled*3/2 {
		t.Error("keeping the old drive makes its replacement more than 1.5 times as long")
	}
}

// playAgeing shares the seeds among the workers, and closes the channel after the last result.
func playAgeing(t *testing.T, first, last uint64) <-chan simulation.Result {
	queue, results := make(chan uint64), make(chan simulation.Result)
	var wg sync.WaitGroup
	for range max(1, *workers) {
		wg.Go(func() {
			w := &worker{t: t}
			defer w.stop()
			for seed := range queue {
				results <- w.play(simulation.GenerateAgeing(seed))
			}
		})
	}
	go func() {
		for seed := first; seed <= last; seed++ {
			queue <- seed
		}
		close(queue)
		wg.Wait()
		close(results)
	}()
	return results
}
