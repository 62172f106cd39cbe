package recovery

import (
	"errors"
	"fmt"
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

// The successor has taken writes for the keys of the source, which the record names again.
func TestAForgottenMergeIsRepaired(t *testing.T) {
	commits := record(t, ">1 +a +k range gather +b -k merge -a +m +n -n")
	for _, from := range ofSteps(t, commits, 0, "merge") {
		withCluster(t, fmt.Sprint(from), func(c *cluster) {
			c.serveWithOldDirectory(commits, from)
			report, err := c.run(command{accept: true})
			if errors.Is(err, errShardsServe) { // the directory has the switch, which a gateway completes
				report, err = &Report{}, nil
			}
			must(c.T, err)
			c.completeSplits()
			c.expectRepaired(movedDisaster{versions: "b m"}, report, nil)
		})
	}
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
		if !report.freesUnnamed {
			c.Errorf("the report promises to keep pieces")
		}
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
			c.expectRepaired(want, report, losses)
		})
	}
}

func TestATargetThatKeepsFailingIsGivenUpOnlyWithConsent(t *testing.T) {
	commits := record(t, ">1 +a +b split >1again +c +d")
	const loss = "not added completely"
	withCluster(t, "", func(c *cluster) {
		c.serveWithOldDirectory(commits, ofSteps(t, commits, 0, "split")[0])
		c.before = func(call string) error {
			if call == "get 1 o" {
				return errInjected
			}
			return nil
		}
		for _, cmd := range []command{{accept: true}, {}} {
			c.mustFail(cmd, loss)
			if c.m.Restore.Unfinished.ID.IsZero() {
				c.Error("the cluster map names no recovery")
			}
		}
		report := c.mustRun(command{accept: true})
		if !strings.Contains(strings.Join(report.Losses, "\n"), loss) || !c.m.Restore.Unfinished.ID.IsZero() {
			c.Errorf("the losses are %q, and the map names the recovery %+v", report.Losses, c.m.Restore.Unfinished)
		}
	})
}
