// Package buckets measures what many buckets and users cost, for `ashlar bench buckets`.
//
// It fills one cluster with ten buckets and users, and another with many. GETs read as many
// objects in both. Those are empty, so that reading data does not hide the cost of authorizing. Each
// operation then runs on both in alternating rounds, so that noise affects them alike. The caller
// starts and stops the clusters.
package buckets

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"ashlar"
	"ashlar/bench/measure"
)

// Few is the number of buckets and users to compare with.
const Few = 10

const (
	countMax = 10_000_000
	// roundRequests keeps the rounds short, because a machine's speed changes within seconds.
	roundRequests, roundsMin = 10_000, 4
	// The fill leaves compactions and audit records to process. They count as done once the large cluster
	// uses under settledShare more of a core than the small one for settleStep, or after settleSteps.
	settleStep, settleSteps, settledShare = 5 * time.Second, 60, 0.05
)

// Options describe a run.
type Options struct {
	Count, Requests int
	Idle            time.Duration
	Progress        func(string)
	// OneServer is for the caller, which starts the clusters.
	OneServer bool
}

// Check rejects options that cannot work.
func (o Options) Check() error {
	switch {
	case o.Count < Few || o.Count > countMax:
		return fmt.Errorf("--buckets %d: want %d to %d", o.Count, Few, countMax)
	case o.Requests < 100 || o.Requests > countMax:
		return fmt.Errorf("--requests %d: want 100 to %d", o.Requests, countMax)
	case o.Idle <= 0:
		return fmt.Errorf("--idle %v: want a positive duration", o.Idle)
	}
	return nil
}

type comparison struct {
	Options
	sites [2]*site
	table *tabwriter.Writer
}

// Run prints a table. After an error it has the rows that were measured until then.
func Run(ctx context.Context, o Options, few, many Cluster, out io.Writer) error {
	c := comparison{o, [2]*site{{few, make([]accessKey, Few), min(o.Count, o.Requests)}, {many, make([]accessKey, o.Count), o.Count}}, tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)}
	if err := c.fill(ctx); err != nil {
		return err
	}
	defer c.table.Flush()
	fmt.Fprintf(c.table, "buckets and users\t%d\t%d\tratio\n", Few, o.Count)
	if err := c.settle(ctx); err != nil {
		return err
	}
	c.Progress("idle")
	share, err := c.idle(ctx, o.Idle)
	if err != nil {
		return err
	}
	c.row("idle (ms of CPU a second)", [2]float64{1000 * share[0], 1000 * share[1]})
	for _, m := range []struct {
		what     string
		first, n int
		op       operation
	}{
		{"GET, ten active", 0, o.Requests, getAmong(Few)},
		{"GET, all active, first request", 0, o.Count, getAmong(o.Count)},
		{"GET, all active", 0, o.Requests, getAmong(o.Count)},
		{"list ten buckets", 0, o.Requests / 5, (*site).listBuckets},
		{"list ten users", 0, o.Requests / 5, (*site).listUsers},
		{"create a bucket", o.Count, o.Requests / 20, (*site).createBucket},
		{"create a user, policy and key", o.Count, o.Requests / 20, (*site).createUser},
	} {
		if err := c.measure(ctx, m.what, m.first, m.n, m.op); err != nil {
			return fmt.Errorf("%s: %w", m.what, err)
		}
	}
	u, err := c.usage()
	if err != nil {
		return err
	}
	c.row("resident memory (MiB)", [2]float64{float64(u[0].ResidentBytes) / ashlar.MiB, float64(u[1].ResidentBytes) / ashlar.MiB})
	return c.table.Flush()
}

func (c *comparison) fill(ctx context.Context) error {
	for _, s := range c.sites {
		for _, step := range []struct {
			what string
			n    int
			op   operation
		}{{"buckets", len(s.keys), (*site).createBucket}, {"users", len(s.keys), (*site).createUser}, {"objects", s.objects, (*site).put}} {
			c.Progress(fmt.Sprintf("creating %d %s", step.n, step.what))
			if err := s.run(ctx, 0, step.n, step.op); err != nil {
				return fmt.Errorf("creating %s: %w", step.what, err)
			}
		}
	}
	return nil
}

// settle waits for the background work that the fill has caused, and prints its cost.
func (c *comparison) settle(ctx context.Context) error {
	c.Progress("waiting for background work to end")
	step, state := min(c.Idle, settleStep), "unfinished background work"
	var seconds [2]float64
	for range settleSteps {
		share, err := c.idle(ctx, step)
		if err != nil {
			return err
		}
		for i := range share {
			seconds[i] += share[i] * step.Seconds()
		}
		if share[1]-share[0] < settledShare {
			state = "background work"
			break
		}
	}
	c.row(state+" after creation (s of CPU)", seconds)
	return nil
}

func (c *comparison) measure(ctx context.Context, what string, first, n int, op operation) error {
	c.Progress(what)
	rounds := max(n/roundRequests, roundsMin)
	count := func(s *site) int { return min(n, max(s.objects, c.Requests)) }
	each, err := c.cpuSeconds(func() error { // a collection may outlast its round
		for round := range rounds {
			for _, s := range c.sites {
				if err := s.run(ctx, first+count(s)*round/rounds, first+count(s)*(round+1)/rounds, op); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, s := range c.sites {
		each[i] *= 1e6 / float64(count(s))
	}
	c.row(what+" (µs of CPU)", each)
	return nil
}

// idle returns the share of a core that each cluster uses without requests.
func (c *comparison) idle(ctx context.Context, d time.Duration) ([2]float64, error) {
	used, err := c.cpuSeconds(func() error { return ashlar.Sleep(ctx, d) })
	return [2]float64{used[0] / d.Seconds(), used[1] / d.Seconds()}, err
}

// cpuSeconds returns what each cluster uses while work runs.
func (c *comparison) cpuSeconds(work func() error) (used [2]float64, err error) {
	before, err := c.usage()
	if err != nil {
		return used, err
	}
	if err := work(); err != nil {
		return used, err
	}
	after, err := c.usage()
	for i := range used {
		used[i] = (after[i].CPU - before[i].CPU).Seconds()
	}
	return used, err
}

func (c *comparison) usage() (both [2]measure.Usage, err error) {
	if both[0], err = c.sites[0].Usage(); err == nil {
		both[1], err = c.sites[1].Usage()
	}
	return both, err
}

func (c *comparison) row(what string, v [2]float64) {
	ratio := "-"
	if v[0] > 0 {
		ratio = fmt.Sprintf("%.2f", v[1]/v[0])
	}
	fmt.Fprintf(c.table, "%s\t%.1f\t%.1f\t%s\n", what, v[0], v[1], ratio)
}
