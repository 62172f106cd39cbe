package recovery

import (
	"os"
	"slices"
	"testing"

	"ashlar/placement/topology"
)

// oneOfTwoIsDamaged has a gap in shard 0, which may serve again while shard 1 does not.
func oneOfTwoIsDamaged(c *cluster) outcome {
	delete(c.stores, 0)
	first := damagedShard(c.directory.inJournal())
	c.directory.putUnjournaled("@ann").put("@bob")
	return outcome{shards: []Shard{first, c.objects.put("a").inJournal()}, losses: []string{"shard 0: the journal is damaged"}, rows: "@bob a"}
}

func offlineBesideSurvivor(c *cluster) outcome {
	c.m.Host(3).State = topology.HostDown
	c.objects.put("a").replicaOn(2)
	return outcome{shards: []Shard{c.objects.inBoth(2)}, losses: []string{"h3, which is offline"}, rows: "a"}
}

func TestTheLastReportHasTheLossesOfAllRuns(t *testing.T) {
	for name, test := range map[string]struct {
		prepare disaster
		calls   string
	}{
		"of a comparison":         {ownDelete, "import|scan 0 b"},
		"of a shard that serves":  {oneOfTwoIsDamaged, "import"},
		"from before a newer map": {forgottenShardInReplica, "adopt|continue"},
		"of a survivor":           {offlineBesideSurvivor, "continue"},
	} {
		t.Run(name, func(t *testing.T) { testInterruptions(t, test.prepare, test.calls) })
	}
}

func TestAnEarlierRecoveryIsNotReportedForAnInterruptedOne(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := oneOfTwoIsDamaged(c)
		c.mustRun(command{accept: true})
		delete(c.stores, 1)
		want.shards = []Shard{damagedShard(c.objects.inJournal())}
		c.objects.put("b").damageLast()
		saved, err := os.ReadFile(c.path(findingsFile))
		must(c.T, err)
		c.interruptAt(beforeAdding)
		must(c.T, os.WriteFile(c.path(findingsFile), saved, 0o600)) // as a run leaves it that ends with its last order
		report := c.mustRun(command{})
		c.expectReport(report, want)
		expectLines(c.T, "losses", report.Losses, "shard 1: the journal is damaged")
	})
}

func TestWhatWasAcceptedOfAnUnchangedShardIsNotReported(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := oneOfTwoIsDamaged(c)
		c.interruptAt("import 0")
		c.directory.serve()
		want.shards = want.shards[1:]
		report := c.mustRun(command{})
		c.expectReport(report, want)
		expectLines(c.T, "losses", report.Losses)
	})
}

func TestWhatTheLastStepsFindOutlastsAnInterruption(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b")
		own.lead().put("gone/k").replicaOn(1)
		c.interruptAt("finish")
		report := c.mustRun(command{})
		if !slices.Equal(report.Mended, []string{"b"}) {
			c.Errorf("it reports the repaired buckets %q", report.Mended)
		}
		expectLines(c.T, "losses", report.Losses, "do not fit their bucket")
		expectLines(c.T, "losses of a further run", c.mustRun(command{}).Losses, "do not fit their bucket")
	})
}
