package recovery

import (
	"slices"
	"strings"
	"testing"
)

// serveWithOldDirectory lets both shards serve. The directory lacks its commits from an index on.
func (c *cluster) serveWithOldDirectory(commits []recordedCommit, from int) {
	later := slices.DeleteFunc(slices.Clone(commits[from:]), func(commit recordedCommit) bool { return commit.shard == 0 })
	c.replayLosing(0, slices.Concat(commits[:from], later), func(int) bool { return false })
	c.directory.serve()
}

// An opened partition serves, so only the work directory tells the next run that its objects are still missing.
func TestRepairOfMisplacedPartitionsCanBeRepeated(t *testing.T) {
	commits := record(t, ">1 +a +b split >1again +c +d")
	from := ofSteps(t, commits, 0, "split")[0]
	var calls, losses []string
	want := movedDisaster{versions: "a b c d"}
	withCluster(t, "undisturbed", func(c *cluster) {
		c.serveWithOldDirectory(commits, from)
		c.mustReject(command{}, "may be freed before it is added")
		c.mustFail(command{accept: true, dryRun: true}, ErrDryRun.Error())
		c.expectOrders("")
		c.calls = nil
		report := c.mustRun(command{accept: true})
		calls, losses = c.calls[:slices.Index(c.calls, "finish")], report.Losses[:1]
		c.expectRepaired(want, report, nil)
	})
	counts := map[string]int{}
	for _, call := range calls {
		counts[call]++
		withCluster(t, call, func(c *cluster) {
			c.serveWithOldDirectory(commits, from)
			c.failOccurrence(call, counts[call]-1)
			report, err := c.run(command{accept: true})
			c.before = nil
			if err != nil {
				report = c.mustRun(command{accept: true})
			}
			// A target whose rows fail does not stop a recovery, and is reported.
			if !slices.ContainsFunc(report.Losses, func(loss string) bool { return strings.Contains(loss, "not added completely") }) {
				c.expectRepaired(want, report, losses)
			}
		})
	}
}
