package recovery

import (
	"errors"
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
		c.failAfter("imported 1", beforeAdding) // the search for splits makes that call too
		c.mustFail(command{accept: true}, errInjected.Error())
		must(c.T, os.WriteFile(c.path(findingsFile), saved, 0o600)) // as a run leaves it that ends with its last order
		report := c.mustRun(command{})
		c.expectReport(report, want)
		expectLines(c.T, "losses", report.Losses, "shard 1: the journal is damaged")
	})
}

func TestWhatWasAcceptedOfAnUnchangedShardIsNotReported(t *testing.T) {
	for name, heals := range map[string]bool{"with its replicas": false, "with one replaced": true} {
		withCluster(t, name, func(c *cluster) {
			want := oneOfTwoIsDamaged(c)
			c.interruptAt("import 0")
			c.directory.serve()
			if heals {
				m := c.edit()
				m.Shards[0].Replicas[2].ID, m.Shards[0].Moved = m.NextReplica, m.Epoch
				m.NextReplica++
			}
			want.shards = want.shards[1:]
			report := c.mustRun(command{})
			c.expectReport(report, want)
			expectLines(c.T, "losses", report.Losses)
		})
	}
}

// The restore of all shards leaves their replicas as the map on the disks has them.
func TestTheLossesOfAnEntireClusterAreReportedOnceItIsRestored(t *testing.T) {
	for name, losses := range map[string][]string{"restored": {"shard 0: the journal is damaged"}, "returned by itself": nil} {
		withCluster(t, name, func(c *cluster) {
			oneOfTwoIsDamaged(c)
			f, err := Examine(c.Context(), c.set(), Options{})
			must(c.T, err)
			must(c.T, (&Run{WorkDir: c.workDir}).keepPlanned(f))
			if losses != nil {
				c.edit().Restore.Backup = f.ID
			}
			c.directory.serve()
			c.objects.serve()
			expectLines(c.T, "losses", c.mustRun(command{}).Losses, losses...)
		})
	}
}

// The first run has compared the only replica with the change of a user, which is lost before the second.
func TestTheLossOfAComparisonOutlastsItsReplica(t *testing.T) {
	for name, test := range map[string]struct{ forgottenRow, firstChange string }{
		"the forgotten history continues": {"b", "import 1"},
		"the own one does":                {"#1", "horizon"},
	} {
		withCluster(t, name, func(c *cluster) {
			forgotten, own := c.diverge()
			forgotten.put(test.forgottenRow)
			older := own.lead().snapshot()
			own.putUnjournaled("@ann").replicaOn(1)
			c.interruptAt("import 1")
			c.eraseReplicaOn(1)
			older.replicaOn(2)
			const loss = "of these is lost: users"
			c.mustReject(command{}, loss)
			c.interruptAt(test.firstChange)
			expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses, loss)
		})
	}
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

// A process that is killed saves nothing more, so the test puts back the file as it was at that moment.
func TestRepairedBucketsAreSavedBeforeObjectsAreAdded(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenJournal(c)
		var saved []byte
		c.on("get 1 o", func() (err error) {
			saved, err = os.ReadFile(c.path(unfinishedName))
			return errors.Join(err, errInjected)
		})
		c.mustFail(command{}, errInjected.Error())
		c.before = nil
		must(c.T, os.WriteFile(c.path(unfinishedName), saved, 0o600))
		expectLines(c.T, "repaired buckets", c.mustRun(command{}).Mended, "b")
	})
}

func TestRejectedRowsAreInTheFileThatTheLossNames(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b")
		own.lead().put("c", "gone/k").replicaOn(1)
		c.on("get 1 o", func() error { return obstruct(c.path(forkName)) })
		c.mustFail(command{}, c.path(forkName))
		c.before = nil
		must(c.T, os.RemoveAll(c.path(forkName)))
		must(c.T, writeJSON(c.path(forkName), &fork{HasRows: true}))
		losses, kept := c.mustRun(command{}).Losses, c.files("recovered-history-*")
		if len(kept) != 1 {
			c.Fatalf("it keeps %q", kept)
		}
		expectLines(c.T, "losses", losses, "Their rows are kept in "+kept[0])
	})
}
