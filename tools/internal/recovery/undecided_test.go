package recovery

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	leftOutLoss = "shard 2 is not in the cluster map, and is left out because its journal, which ends at"
	revivedLoss = "shard 1: its journal, which ends at"
)

// restoredByVersion5 leaves only the latest time at which a backup with some shards can have been restored.
func (c *cluster) restoredByVersion5(shards uint32, latest time.Time) {
	m := c.edit()
	m.Restore, m.Generation = topology.Restore{Run: ashlar.NewID(), Shards: shards}, uint64(latest.UnixMicro())
	c.directory.saveMap(m)
}

func TestAnUndecidedJournalIsUsedOnlyWithConsent(t *testing.T) {
	for name, test := range map[string]struct {
		shardsInBackup uint32
		latest         time.Time
		consent        bool
	}{
		"it may precede the restore": {1, time.Unix(1e6, 0), true},
		"it follows the restore":     {1, time.Unix(1, 0), false},
		"the backup has the shard":   {2, time.Unix(1e6, 0), false},
	} {
		withCluster(t, name, func(c *cluster) {
			c.restoredByVersion5(test.shardsInBackup, test.latest)
			losses := c.examineDisks().Losses
			if slices.ContainsFunc(losses, func(l string) bool { return strings.HasPrefix(l, revivedLoss) }) != test.consent {
				c.Errorf("the losses of a recovery from the disks are %q", losses)
			}
			delete(c.stores, 1)
			if test.consent {
				c.mustReject(command{}, revivedLoss)
			}
			c.mustRun(command{accept: test.consent})
		})
	}
}

func TestAnUndecidedJournalIsLeftOutOnlyWithConsent(t *testing.T) {
	run := func(name string, test func(*cluster)) {
		withCluster(t, name, func(c *cluster) {
			c.newHistory(2).put("b")
			c.restoredByVersion5(2, time.Unix(1e6, 0))
			test(c)
		})
	}
	run("all shards are recovered", func(c *cluster) {
		if f := c.examineDisks(); len(f.Shards) != 2 || len(f.Losses) != 1 || !strings.HasPrefix(f.Losses[0], leftOutLoss) {
			c.Errorf("%d shards, and the losses %q", len(f.Shards), f.Losses)
		}
	})
	run("another shard is recovered", func(c *cluster) {
		delete(c.stores, 1)
		c.mustReject(command{}, leftOutLoss)
		if report := c.mustRun(command{accept: true}); len(c.m.Shards) != 2 || len(report.Losses) != 1 {
			c.Errorf("%d shards, and the losses %q", len(c.m.Shards), report.Losses)
		}
	})
	run("a bucket needs the shard", func(c *cluster) {
		c.outdate(health.ShardsMissing)
		c.mustReject(command{accept: true}, "run `ashlar shard add --total 3`")
		if err := c.mustFail(command{}, leftOutLoss); strings.Contains(err.Error(), "accept-rollback 0") {
			c.Errorf("the advice does not help: %v", err)
		}
	})
	run("the next step names every shard", func(c *cluster) {
		c.newHistory(3).put("c")
		c.outdate(health.ShardsMissing)
		next := (&Run{}).Explain(c.mustFail(command{}, leftOutLoss)).Next
		if !strings.Contains(next, "--total 3") || !strings.Contains(next, "--total 4") {
			c.Errorf("the next step is %q", next)
		}
	})
	run("the quorum is outdated too", func(c *cluster) {
		c.outdate(health.ShardsMissing)
		c.codes = append(c.codes, health.Code{Code: health.QuorumOutdated})
		c.mustReject(command{accept: true}, errNoNewerMap.Error())
		c.expectOutput(leftOutLoss)
	})
}
