package peers

import (
	"fmt"
	"slices"
	"time"

	"ashlar/bench/measure"
	"ashlar/bench/report"
	"ashlar/bench/s3"
)

// watchOthers returns a function that gives the cores which all servers but one have used since,
// or nil if their processes are unknown.
func watchOthers(servers []Server, running int) func() *float64 {
	var pids []int
	for j, s := range servers {
		if j != running {
			pids = append(pids, s.PIDs...)
		}
	}
	began := time.Now()
	before, errBefore := measure.FamiliesUsage(pids)
	return func() *float64 {
		after, err := measure.FamiliesUsage(pids)
		if len(pids) == 0 || errBefore != nil || err != nil {
			return nil
		}
		return new((after.CPU - before.CPU).Seconds() / time.Since(began).Seconds())
	}
}

// notes say what the figures of a row mean, where its title does not.
func (c *Comparison) notes(row Row) (all []string) {
	turns := slices.Concat(row.Turns...)
	if i := slices.IndexFunc(turns, func(t Turn) bool { return t.Report != nil }); i >= 0 {
		switch setup := turns[i].Report.Setup; row.Operation {
		case s3.List:
			all = append(all, fmt.Sprintf("Each operation lists %d objects.", setup.Objects))
		case s3.Delete:
			all = append(all, fmt.Sprintf("Each turn deletes %d objects. Space that a server frees later is not counted.", setup.Count))
		}
	}
	for j, turns := range row.Turns {
		if note := rebuildNote(turns); note != "" {
			all = append(all, c.Servers[j].Name+": "+note+".")
		}
	}
	return all
}

// remarks say what the figures depend on besides the servers' speed.
func (c *Comparison) remarks() []string {
	var waiting, client []float64
	for _, row := range c.Rows {
		for _, t := range slices.Concat(row.Turns...) {
			if t.Report != nil && t.WaitingCores != nil {
				round := &t.Report.Rounds[0]
				waiting, client = append(waiting, *t.WaitingCores), append(client, round.ClientCPU/max(round.Seconds, 1e-9))
			}
		}
	}
	if len(waiting) == 0 {
		return c.Differences
	}
	return append(slices.Clip(c.Differences), fmt.Sprintf(
		"Cores used during a turn: %.2f by the load generator (at most %.2f), %.2f by the waiting servers (at most %.2f).",
		report.FigureOf(client).Median, slices.Max(client), report.FigureOf(waiting).Median, slices.Max(waiting)))
}
