package simulation

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// Counts says what happened in a run.
type Counts struct {
	// Simulated is all virtual time, Slowed and Suspended its parts at those paces.
	Simulated, Slowed, Suspended time.Duration
	Events                       map[Kind]int
	// Overlaps counts the events that began while the effects of another lasted, by pair of kinds.
	Overlaps map[string]int
	Requests map[string]int
	// Skipped events were not possible, or rejected by the cluster.
	Skipped int
	Checks  int
	// Lost counts the objects that failures beyond the tolerance destroyed, ShardsLost the runs in
	// which they destroyed a metadata shard.
	Lost, ShardsLost int
}

func newCounts() Counts {
	return Counts{Events: map[Kind]int{}, Overlaps: map[string]int{}, Requests: map[string]int{}}
}

func pair(a, b Kind) string { return string(min(a, b) + " + " + max(a, b)) }

// Totals adds up the runs of a campaign.
type Totals struct {
	Seeds, Failed int
	// stopped has the seeds that were not checked to their end.
	stopped map[StopReason][]uint64
	// Days are kept apart from Counts: a campaign outlasts a time.Duration.
	days, slowedDays, suspendedDays float64
	counts                          Counts
	// reached counts the seeds by hard path.
	reached map[string]int
}

// Add counts a run.
func (t *Totals) Add(r Result) {
	t.Seeds++
	if t.Seeds == 1 {
		t.counts, t.stopped = newCounts(), map[StopReason][]uint64{}
	}
	if r.Failure != nil {
		t.Failed++
	}
	if r.Stopped != "" {
		t.stopped[r.Stopped] = append(t.stopped[r.Stopped], r.Seed)
	}
	c, sum := r.Counts, &t.counts
	t.days += c.Simulated.Hours() / 24
	t.slowedDays += c.Slowed.Hours() / 24
	t.suspendedDays += c.Suspended.Hours() / 24
	addAll(sum.Events, c.Events)
	addAll(sum.Overlaps, c.Overlaps)
	addAll(sum.Requests, c.Requests)
	t.addPaths(c)
	sum.Skipped += c.Skipped
	sum.Checks += c.Checks
	sum.Lost += c.Lost
	sum.ShardsLost += c.ShardsLost
}

func addAll[K comparable](sum, more map[K]int) {
	for k, n := range more {
		sum[k] += n
	}
}

// Stopped is the number of seeds that were not checked to their end.
func (t *Totals) Stopped() (n int) {
	for _, seeds := range t.stopped {
		n += len(seeds)
	}
	return n
}

func (t *Totals) printStopped(out io.Writer) {
	const examples = 10
	fmt.Fprintf(out, "not checked to the end: %d seeds (%.1f %%)\n", t.Stopped(), 100*float64(t.Stopped())/float64(max(1, t.Seeds)))
	for _, why := range slices.Sorted(maps.Keys(t.stopped)) {
		seeds := slices.Sorted(slices.Values(t.stopped[why]))
		fmt.Fprintf(out, "  %s: %d, such as %v\n", why, len(seeds), seeds[:min(len(seeds), examples)])
	}
}

// Print writes the totals, with a table of the overlaps.
func (t *Totals) Print(out io.Writer) {
	c := &t.counts
	fmt.Fprintf(out, "%d seeds, %d failed\n", t.Seeds, t.Failed)
	t.printStopped(out)
	fmt.Fprintf(out, "simulated: %.1f days: %.1f hours at full pace, %.1f hours with slowed polls, the rest suspended\n",
		t.days, 24*(t.days-t.slowedDays-t.suspendedDays), 24*t.slowedDays)
	fmt.Fprintf(out, "status checks: %d\n", c.Checks)
	fmt.Fprintf(out, "beyond the tolerance: %d objects lost, %d runs with a lost shard\n", c.Lost, c.ShardsLost)
	for _, name := range slices.Sorted(maps.Keys(c.Requests)) {
		if !slices.Contains(hardPaths, name) {
			fmt.Fprintf(out, "%s: %d\n", name, c.Requests[name])
		}
	}
	t.PrintPaths(out)
	fmt.Fprintf(out, "events that were not possible or were rejected: %d\n\n", c.Skipped)
	fmt.Fprintf(out, "%-17s %6s  overlaps with kind number\n%24s ", "kind of event", "count", "")
	for i := range kinds {
		fmt.Fprintf(out, " %4d", i+1)
	}
	never := 0
	for i, a := range kinds {
		fmt.Fprintf(out, "\n%2d %-14s %6d ", i+1, a.kind, c.Events[a.kind])
		for _, b := range kinds[:i+1] {
			n := c.Overlaps[pair(a.kind, b.kind)]
			fmt.Fprintf(out, " %4d", n)
			if n == 0 {
				never++
			}
		}
	}
	fmt.Fprintf(out, "\npairs that never overlapped: %d of %d\n", never, len(kinds)*(len(kinds)+1)/2)
}
