package recovery

import (
	"os"
	"testing"
)

const baseStep = "Write shard 1 into new replicas, from the rows of its replica on h2 and the later changes in the journal."

func TestADamagedJournalGivesWhatIsLeft(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"a gap": func(c *cluster) outcome {
			h := c.objects.put("a")
			sh := damagedShard(h.inJournal())
			h.putUnjournaled("b").put("c")
			return outcome{shards: []Shard{sh}, plan: []string{writeStep}, orders: importOrders, rows: "a c",
				losses: []string{"between " + stamp(sh.Until) + " and " + stamp(h.changed) + " (the changes that follow are kept)"}}
		},
		"a damaged end": func(c *cluster) outcome {
			sh := damagedShard(c.objects.put("a").inJournal())
			c.objects.put("b").damageLast()
			return outcome{shards: []Shard{sh}, plan: []string{writeStep}, losses: []string{"between " + stamp(sh.Until) + " and its end"}, orders: importOrders, rows: "a"}
		},
		"a damaged checkpoint after an intact one": func(c *cluster) outcome {
			h := c.objects.put("a").checkpoint().damageLast().put("b")
			return outcome{shards: []Shard{h.inJournal()}, plan: []string{writeStep}, warnings: []string{"so an older one is used"}, orders: importOrders, rows: "a b"}
		},
		"a history that never had a checkpoint": func(c *cluster) outcome {
			sh := damagedShard(c.objects.put("a").inJournal())
			h := c.objects.reimport().loseCheckpoints()
			return outcome{shards: []Shard{sh}, plan: []string{writeStep}, orders: importOrders, rows: "a",
				losses: []string{"the journal since " + stamp(h.changed) + " has no usable checkpoint"}}
		},
		"more missing disks than the code tolerates": func(c *cluster) outcome {
			for i := range c.m.Disks {
				c.m.Disks[i].ID[1]++
			}
			return outcome{shards: []Shard{damagedShard(c.objects.put("a").inJournal())}, plan: []string{writeStep}, says: []string{"3 missing: d1, d2, d3"},
				losses: []string{"1 placement groups lack more disks"}, orders: importOrders, rows: "a"}
		},
		"only changes": func(c *cluster) outcome {
			c.objects.put("a").trim().put("b")
			return outcome{shards: []Shard{{Shard: 1, Source: fromJournal, Damaged: true}}, plan: []string{writeStep},
				losses: []string{"would have only the rows that its remaining changes wrote"}, orders: importOrders, rows: "b"}
		},
	})
}

// gapAndReplica has replicas from before, within and after a gap. The last has held an election since.
func gapAndReplica(c *cluster) outcome {
	h := c.objects.put("a")
	h.replicaOn(1)
	h.putUnjournaled("b").replicaOn(3)
	v := h.putUnjournaled("c").replicaOn(2)
	v.Applied.Term, v.Applied.Index, v.last = 1, h.index+1, h.index+1
	return outcome{shards: []Shard{h.put("d").inJournal()}, plan: []string{baseStep}, orders: importOrders, rows: "a b c d"}
}

func TestAnOldReplicaFillsInWhatTheJournalHasLost(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"a gap": gapAndReplica,
		"a gap, and a replaced replica": func(c *cluster) outcome {
			h := c.objects.put("a")
			h.putUnjournaled("b").unlistedOn(2, replacedID)
			return outcome{shards: []Shard{h.lead().put("c").inJournal()}, plan: []string{baseStep}, orders: importOrders, rows: "a b c"}
		},
		"a gap that begins where the replica ends": func(c *cluster) outcome {
			h := c.objects.put("a")
			sh := damagedShard(h.inJournal())
			h.replicaOn(2)
			h.putUnjournaled("b").put("c")
			return outcome{shards: []Shard{sh}, plan: []string{"The replica on h2 is older"}, losses: []string{"the journal is damaged"}, orders: importOrders, rows: "a c"}
		},
		"the checkpoint": func(c *cluster) outcome {
			h := c.objects.put("a").trim()
			h.replicaOn(2)
			return outcome{shards: []Shard{damagedShard(h.put("b").inJournal())}, plan: []string{baseStep}, orders: importOrders, rows: "a b",
				losses: []string{"the journal has no usable checkpoint, so changes after " + stamp(h.changed) + " may be missing"}}
		},
		"the first checkpoint of a history, whose log is shorter than the one before": func(c *cluster) outcome {
			h := c.objects.put("a", "b", "c").reimport().loseCheckpoints()
			h.replicaOn(2)
			return outcome{shards: []Shard{damagedShard(h.put("d").inJournal())}, plan: []string{baseStep},
				losses: []string{"the journal has no usable checkpoint, so changes after"}, orders: importOrders, rows: "a b c d"}
		},
		"the checkpoint, and the replica has all changes": func(c *cluster) outcome {
			h := c.objects.put("a").loseCheckpoints()
			h.replicaOn(3)
			h.put("b").replicaOn(2)
			return outcome{shards: []Shard{h.inReplica(2)}, plan: []string{continueStep(2)}, orders: "mark, continue 1 from 12, finish", rows: "a b"}
		},
	})
}

func TestTheRecoveryWithAnOldReplicaCanBeRepeated(t *testing.T) {
	testInterruptions(t, gapAndReplica, "pin|export|import|commit")
}

func TestAReplicaOfAnotherHistoryFillsNoGap(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		h := c.objects.put("a").putUnjournaled("b")
		ours := replicaAt(h.session, h.index)
		ours.Applied.Index = h.index
		foreign := ours
		foreign.Applied.Session++
		h.lead().put("c")
		f, e := c.examine()
		if e = (&Run{WorkDir: c.workDir}).withBase(c.Context(), f, c.set(), e, []replica{foreign, ours}, false); e.shard.base == nil || e.shard.base.Mark != ours.Applied {
			c.Errorf("the base is %+v", e.shard.base)
		}
	})
}

// The saved rows are all that is left of the replica, and nothing shows any more what it may lack.
func TestASavedReplicaReplacesALostCheckpoint(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a").trim().replicaOn(2)
		c.objects.put("b")
		c.interruptAt("commit 1")
		c.objects.damageLast()
		c.mustReject(command{}, "the journal is damaged")
		expectLines(c.T, "losses", c.mustRun(command{accept: true}).Losses, "the journal is damaged", "the journal has no usable checkpoint", acceptedEarlier)
		c.expectRows("a")
	})
}

func TestADamagedCopyOfAReplicaIsNamed(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		gapAndReplica(c)
		c.interruptAt("commit 1")
		path := c.path("recovered-replica-ID-1.rows")
		must(c.T, os.Truncate(path, 20))
		c.mustFail(command{accept: true}, "reading "+path)
		c.expectOrders("mark, import 1")
	})
}

// The rows of one replica under the mark of another would pass for a state that they are not.
func TestAFailureToSaveAReplicaLeavesNoEarlierOne(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		h := c.objects.put("a")
		h.putUnjournaled("b").replicaOn(3)
		newer := h.putUnjournaled("c").snapshot()
		h.put("d")
		c.interruptAt("import 1")
		expectLines(c.T, "files", c.files("recovered-replica-*"), ".json", ".rows")
		newer.replicaOn(2)
		c.on("export", func() error { return errInjected })
		c.mustFail(command{}, "the replica of shard 1 on h2 cannot be saved")
		expectLines(c.T, "files", c.files("recovered-replica-*"))
	})
}

func TestASavedReplicaThatCannotBeRemovedIsReported(t *testing.T) {
	const mark = "recovered-replica-ID-1.json"
	withCluster(t, "before another is saved", func(c *cluster) {
		gapAndReplica(c)
		must(c.T, obstruct(c.path(mark)))
		c.mustFail(command{}, c.path(mark))
		expectLines(c.T, "rows", c.files("*.rows"))
	})
	withCluster(t, "after the import", func(c *cluster) {
		gapAndReplica(c)
		c.on("imported 1", func() error { return obstruct(c.path(mark)) })
		c.mustFail(command{}, c.path(mark))
	})
}
