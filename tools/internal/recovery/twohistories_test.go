package recovery

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/integrationtest"
)

const (
	ownOrders   = "mark, horizon on h1, continue 1 from 11, finish"
	otherDoubt  = "changes of its other history"
	secondLoss  = "the disks hold a second history of it"
	retiredLoss = "only a replaced replica on h3 has the newer ones"
	unreadLoss  = "changes of its other history cannot be read"
)

// diverge writes the object "a", and returns two histories that have it. The shard's own has not begun yet.
func (c *cluster) diverge() (forgotten, own *history) {
	return c.objects, c.objects.put("a").snapshot()
}

func inDoubt(sh Shard) Shard {
	sh.Doubt = otherDoubt
	return sh
}

func forgottenJournal(c *cluster) outcome {
	forgotten, own := c.diverge()
	forgotten.put("b")
	own.lead().put("c").replicaOn(1)
	return outcome{shards: []Shard{forgotten.inJournal()}, plan: []string{writeStep, addStep}, orders: importOrders, rows: "a b c"}
}

// saveNewerMap puts a map on the disks that has replaced the replica of shard 1 on h1.
func (c *cluster) saveNewerMap() {
	newer := c.m.Clone()
	newer.Epoch, newer.NextReplica, newer.Shards[1].Replicas[0].ID = 11, 21, 20
	c.directory.saveMap(newer)
}

// forgottenRival has a quorum that has gone back with the shard. The newer map has replaced the own replica.
func forgottenRival(c *cluster) outcome {
	forgotten, own := c.diverge()
	v, sh := forgotten.put("b").replicaOn(2), forgotten.inBoth(2)
	v.log(forgotten.putUnjournaled("c"))
	sh.Index = forgotten.index
	own.lead().replicaOn(1).log(own.putUnjournaled("d"))
	c.saveNewerMap()
	return outcome{shards: []Shard{sh}, plan: []string{adoptStep, continueStep(2), addStep},
		orders: "mark, adopt, mark, horizon on h2, continue 1 from 12, finish", rows: "a b c d"}
}

func TestAShardContinuesWithItsForgottenHistory(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"in the journal":                 forgottenJournal,
		"in a replica, with a newer map": forgottenRival,
		"in a replica": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("b").unlistedOn(3, replacedID)
			forgotten.replicaOn(2)
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inBoth(2)}, plan: []string{continueStep(2), addStep},
				orders: "mark, horizon on h2, continue 1 from 12, finish", rows: "a b c"}
		},
		"in a replica that the map has forgotten, and less of it in a replaced one": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			sh := forgotten.inBoth(2)
			forgotten.putUnjournaled("b").unlistedOn(3, replacedID)
			forgotten.putUnjournaled("c").unlistedOn(2, forgottenID)
			sh.Index = forgotten.index
			own.lead().put("d").replicaOn(1)
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(2), addStep},
				orders: "mark, horizon on h2, continue 1 from 20 on h2, finish", rows: "a b c d"}
		},
		"in a replica and a journal with a gap": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.putUnjournaled("b").replicaOn(2)
			forgotten.put("c")
			own.lead().put("d").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inJournal()}, plan: []string{baseStep, addStep}, orders: importOrders, rows: "a b c d"}
		},
		"in a journal with a gap after a checkpoint of its own": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			sh := damagedShard(forgotten.put("#1").checkpoint().inJournal())
			forgotten.put("b").damageLast()
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{sh}, plan: []string{writeStep, addStep}, losses: []string{"the journal is damaged"}, orders: importOrders, rows: "#1 a c"}
		},
		"when its own has only deleted": ownDelete,
		"when its own is exact": func(c *cluster) outcome {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			forgotten, own := c.diverge()
			sh := forgotten.keepWitness().put("b").inJournal()
			sh.Exact = true
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{sh}, plan: []string{writeStep, addStep}, orders: importOrders, rows: "a b c"}
		},
		"with users, and a bucket whose objects are in another shard": twoShardsDiverge,
	})
}

// ownDelete has a journal that would be exact without the fork.
func ownDelete(c *cluster) outcome {
	c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
	forgotten, own := c.diverge()
	forgotten.keepWitness().put("b")
	own.lead().remove("a").replicaOn(1)
	return outcome{shards: []Shard{inDoubt(forgotten.inJournal())}, plan: []string{writeStep}, orders: importOrders, rows: "a b",
		losses: []string{`1 objects that it has deleted meanwhile come back, and may be unreadable: "a"`}}
}

func twoShardsDiverge(c *cluster) outcome {
	delete(c.stores, 0)
	ownDirectory := c.directory.put("@ann").snapshot()
	c.directory.put("@bob")
	forgotten, own := c.diverge()
	forgotten.put("b")
	ownDirectory.lead().remove("@ann").put("@eve", "m/", "n/").replicaOn(1)
	own.lead().put("n/x").replicaOn(1)
	return outcome{shards: []Shard{c.directory.inJournal(), forgotten.inJournal()},
		plan:   []string{"Write shard 0 from the journal", "other history of shard 0", writeStep, addStep},
		losses: []string{"what it changed meanwhile of these is lost: users, policies and access keys", `that you had deleted: "ann"`},
		orders: "mark, import 0, imported 0, import 1, imported 1, finish", rows: "@ann @bob a b m/ n/ n/x"}
}

func twoJournals(c *cluster) outcome {
	forgotten, own := c.diverge()
	forked := own.changed
	forgotten.put("b", "#1")
	sh := inDoubt(own.lead().put("c").inJournal())
	sh.Until = forked
	return outcome{shards: []Shard{sh}, plan: []string{writeStep}, losses: []string{secondLoss}, orders: importOrders, rows: "a b c"}
}

func TestAShardKeepsItsOwnHistoryIfTheOtherIsNoSource(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"no replica is left": twoJournals,
		"the other has no change of a client": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("#1")
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{own.inReplica(1)}, plan: []string{continueStep(1)}, orders: ownOrders, rows: "a c"}
		},
		"a replaced replica of the other has no change at all": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.session = c.newSession()
			forgotten.unlistedOn(3, replacedID)
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{own.inReplica(1)}, plan: []string{continueStep(1)}, orders: ownOrders, rows: "a c"}
		},
		"the other has only a session without an entry": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.session = c.newSession()
			forgotten.write(journal.Stream{Shard: 1}, 0, forgotten.index, nil)
			own.lead().remove("a").put("@ann").replicaOn(1)
			return outcome{shards: []Shard{own.inReplica(1)}, plan: []string{continueStep(1)}, orders: ownOrders, rows: "@ann"}
		},
		"the other cannot be read now": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.putUnjournaled("b")
			own.lead().put("c").replicaOn(1).Forked = true
			return outcome{shards: []Shard{own.inBoth(1)}, plan: []string{continueStep(1)},
				losses: []string{"its other history cannot be read now"}, orders: ownOrders, rows: "a c"}
		},
		"only a replaced replica has the other": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.putUnjournaled("b", "#1").unlistedOn(3, replacedID).log(forgotten.putUnjournaled("c"))
			own.lead().remove("a").put("d").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss}, orders: ownOrders, rows: "b c d"}
		},
		"the other has lost its checkpoint": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("b", "#1").loseCheckpoints()
			own.lead().remove("a").put("c").checkpoint().replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep},
				losses: []string{"the newer journal has lost its checkpoint"}, orders: ownOrders, rows: "b c"}
		},
		"the other has a gap, and no checkpoint of its own": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.checkpoint().put("b").putUnjournaled("c").put("d")
			own.lead().put("e").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep},
				losses: []string{"The buckets and objects in its changes are added", unreadLoss}, orders: ownOrders, rows: "a b d e"}
		},
	})
}

func TestUnreadableChangesOfAForgottenJournalAreALoss(t *testing.T) {
	after := func(damage func(forgotten *history)) disaster {
		return func(c *cluster) outcome {
			forgotten, own := c.diverge()
			damage(forgotten)
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1)}, losses: []string{unreadLoss}, orders: ownOrders, rows: "a c"}
		}
	}
	testDisasters(t, map[string]disaster{
		"all changes":                      after(func(h *history) { h.lead().damageLast().put("b").damageLast() }),
		"all changes and the checkpoint":   after(func(h *history) { h.loseCheckpoints().lead().damageLast().put("b").damageLast() }),
		"the checkpoint that replaced all": after(func(h *history) { h.lead().put("b").trim().checkpoint().damageLast() }),
		"some changes, and no replica is left": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forked := own.changed
			forgotten.put("b").put("x").damageLast().put("d")
			sh := inDoubt(own.lead().put("c").inJournal())
			sh.Until = forked
			return outcome{shards: []Shard{sh}, plan: []string{writeStep}, losses: []string{secondLoss, unreadLoss}, orders: importOrders, rows: "a b c d"}
		},
	})
}

func TestAReplacedReplicaIsComparedWithTheOtherSources(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"it fills a gap in the journal": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.putUnjournaled("b").unlistedOn(3, replacedID)
			forgotten.put("c")
			own.lead().put("d").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inJournal()}, plan: []string{"from the rows of its replica on h3", addStep}, orders: importOrders, rows: "a b c d"}
		},
		"elections have made the log of an older replica longer": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("b").replicaOn(2).last += 3
			forgotten.putUnjournaled("c").unlistedOn(3, replacedID)
			own.lead().put("d").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss}, orders: ownOrders, rows: "a b c d"}
		},
	})
}

// importedFork has a journal of the own history that is further than its replica.
func importedFork(c *cluster) outcome {
	forgotten, own := c.diverge()
	forked := own.changed
	forgotten.put("b").replicaOn(3)
	forgotten.put("c")
	own.reimport().replicaOn(1)
	sh := inDoubt(own.put("d").inJournal())
	sh.Until = forked
	return outcome{shards: []Shard{sh}, plan: []string{"The replica on h1 is older", addStep}, losses: []string{secondLoss}, orders: importOrders, rows: "a b c d"}
}

func TestAnImportedShardKeepsItsOwnHistory(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"both are in the journal": importedFork,
		"both are in replicas": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forked := own.changed
			forgotten.put("b").replicaOn(2)
			forgotten.putUnjournaled("c").unlistedOn(3, replacedID)
			own.reimport().remove("a").put("d").replicaOn(1)
			sh := inDoubt(own.inReplica(1))
			sh.Until = forked
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss}, orders: ownOrders, rows: "b c d"}
		},
		"its own has lost its checkpoint": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forked := own.changed
			forgotten.put("b")
			own.reimport().put("c").trim().replicaOn(2)
			sh := damagedShard(inDoubt(own.put("d").inJournal()))
			sh.Until = forked
			return outcome{shards: []Shard{sh}, plan: []string{baseStep, addStep},
				losses: []string{"the journal has no usable checkpoint", secondLoss}, orders: importOrders, rows: "a b c d"}
		},
	})
}

// Only a record that the other history has created is no loss. An import hides which those are.
func TestRecordsThatOnlyTheOtherHistoryHas(t *testing.T) {
	for name, test := range map[string]struct {
		forgotten  func(*history)
		ownJournal bool
		named      string
	}{
		"created":  {func(h *history) { h.put("@bob") }, false, `"ann"`},
		"changed":  {func(h *history) { h.put("@ann", "@bob") }, true, `"ann"`},
		"imported": {func(h *history) { h.reimport().put("@ann", "@bob") }, false, `"ann", "bob"`},
	} {
		withCluster(t, name, func(c *cluster) {
			own := c.objects.put("@ann").snapshot()
			test.forgotten(c.objects)
			c.objects.replicaOn(2)
			own.lead().remove("@ann").replicaOn(1)
			if !test.ownJournal {
				own.damageLast()
			}
			c.mustReject(command{}, "delete only those that you had deleted: "+test.named+"\n")
		})
	}
}

// An import begins another log, whose indexes say nothing about the fork.
func TestAForgottenHistoryThatWasImportedIsJoined(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"from a journal that is shorter than the common log": func(c *cluster) outcome {
			c.objects.put("#1", "#2", "#3")
			forgotten, own := c.diverge()
			forgotten.reimport().put("b")
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inJournal()}, plan: []string{writeStep, addStep}, orders: importOrders, rows: "#1 #2 #3 a b c"}
		},
		"from a journal that is shorter than a replaced replica of the log before": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("b", "c", "d").unlistedOn(3, replacedID)
			forgotten.reimport().put("e")
			own.lead().put("f").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inJournal()}, plan: []string{writeStep, addStep}, orders: importOrders, rows: "a b c d e f"}
		},
		"from a replaced replica": func(c *cluster) outcome {
			c.objects.put("#1")
			forgotten, own := c.diverge()
			forgotten.reimport().put("b").putUnjournaled("c", "d").unlistedOn(3, replacedID)
			own.lead().put("e").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss},
				orders: ownOrders, rows: "#1 a b c d e"}
		},
		"from a replaced replica that is shorter than the common log": func(c *cluster) outcome {
			c.objects.put("#1", "#2", "#3")
			forgotten, own := c.diverge()
			forgotten.unjournaled(func() { forgotten.reimport().put("b") }).unlistedOn(3, replacedID)
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss},
				orders: ownOrders, rows: "#1 #2 #3 a b c"}
		},
		"from a replica that is shorter than the journal and a replaced replica of the log before": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forgotten.put("b", "c").putUnjournaled("d").unlistedOn(3, replacedID)
			forgotten.unjournaled(func() { forgotten.reimport().put("e") }).replicaOn(2)
			own.lead().put("f").replicaOn(1)
			return outcome{shards: []Shard{forgotten.inReplica(2)}, plan: []string{continueStep(2), addStep},
				orders: "mark, horizon on h2, continue 1 from 12, finish", rows: "a b c d e f"}
		},
		"from a replica that is shorter than the journal, when the own history was imported too": func(c *cluster) outcome {
			forgotten, own := c.diverge()
			forked := own.changed
			forgotten.put("b", "c").unjournaled(func() { forgotten.reimport().put("d") }).unlistedOn(3, replacedID)
			own.reimport().put("e").replicaOn(1)
			sh := inDoubt(own.inReplica(1))
			sh.Until = forked
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(1), addStep}, losses: []string{retiredLoss}, orders: ownOrders, rows: "a b c d e"}
		},
		"from a short journal that has lost its checkpoint": func(c *cluster) outcome {
			c.objects.put("#1", "#2", "#3")
			forgotten, own := c.diverge()
			forgotten.reimport().put("b").loseCheckpoints()
			own.lead().put("c").replicaOn(1)
			return outcome{shards: []Shard{inDoubt(own.inReplica(1))}, plan: []string{continueStep(1), addStep},
				losses: []string{"the newer journal has lost its checkpoint"}, orders: ownOrders, rows: "#1 #2 #3 a b c"}
		},
	})
}

func TestTheOwnHistoryIsSavedBeforeANewerMapDropsItsReplica(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := forgottenRival(c)
		c.on("adopt", func() error {
			c.eraseReplicaOn(1)
			return nil
		})
		c.expectReport(c.mustRun(command{}), want)
		c.expectRecovered(want)
	})
	withCluster(t, "and the run is interrupted", func(c *cluster) {
		want := forgottenRival(c)
		c.interruptAt("horizon")
		c.eraseReplicaOn(1)
		seen := c.seen()
		c.expectReport(c.mustRun(command{}), want)
		c.expectRecovered(want)
		c.expectHorizons(seen)
	})
	withCluster(t, "or found in the journal, if the shard continues with it", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("#1")
		own.lead().put("c").replicaOn(1)
		c.saveNewerMap()
		c.on("adopt", func() error {
			c.eraseReplicaOn(1)
			return nil
		})
		c.mustRun(command{accept: true})
		c.expectRecovered(outcome{rows: "a c"})
	})
}

func (c *cluster) eraseReplicaOn(host ashlar.HostID) {
	c.replicas = slices.DeleteFunc(c.replicas, func(v *heldReplica) bool { return v.Host == host })
}

func TestAContinuedImportRecognizesMoreOfTheForgottenHistory(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := forgottenJournal(c)
		c.interruptAt("imported 1")
		seen := c.seen()
		c.mustRun(command{})
		c.expectOutput(addStep)
		c.expectRecovered(want)
		c.expectHorizons(seen)
	})
}

// The import has erased the only replica with "d" and the later "c". The journal still shows the fork.
func TestARepeatedRunKeepsTheSavedRows(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b", "c").putUnjournaled("c", "d").replicaOn(3)
		own.reimport().put("e").replicaOn(1)
		own.put("f")
		c.interruptAt("imported 1")
		c.mustRun(command{accept: true})
		c.expectRecovered(outcome{rows: "a b c d e f"})
		key := c.newRow("c").Key
		got, err := c.stores[1].Get(c.Context(), 1, key)
		must(c.T, err)
		if got, want := object(got).ModifiedNs, object(forgotten.rows[string(key)]).ModifiedNs; got != want {
			c.Errorf("the object is that of %d, want %d", got, want)
		}
	})
}

func TestSavedRowsThatCannotBeReadAreNotReplaced(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenJournal(c)
		c.interruptAt("import 1")
		must(c.T, os.Truncate(c.path(forkRowsName), 20))
		c.mustFail(command{accept: true}, "reading "+c.path(forkRowsName))
		c.expectOrders("")
	})
}

func TestASavedForkIsNotResumedBesideAnOwnReplica(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.putUnjournaled("b").replicaOn(2)
		own.lead().put("c").replicaOn(1).Forked = true
		c.interruptAt("horizon")
		c.eraseReplicaOn(2)
		c.mustReject(command{}, "its other history cannot be read now")
	})
}

// The shard has served with its forgotten history, and is lost again before the saved rows are added.
func TestASavedForkDoesNotUndoWhatFollowedItsRecovery(t *testing.T) {
	for name, interrupted := range map[string]bool{"at once": false, "after an interrupted import": true} {
		withCluster(t, name, func(c *cluster) {
			forgottenJournal(c)
			c.interruptAt(beforeAdding)
			recovered := c.objects.snapshot().reimport()
			recovered.lineage = c.lineages[1]
			recovered.lineage[len(recovered.lineage)-1].To = recovered.session
			recovered.apply(recovered.lineage.Row()).trim().checkpoint().put("d")
			delete(c.stores, 1)
			if interrupted {
				c.interruptAt("imported 1")
			}
			c.mustRun(command{})
			c.expectRecovered(outcome{rows: "a b c d"})
		})
	}
}

func TestJoiningAJournalCanBeRepeated(t *testing.T) {
	integrationtest.Slow(t, "repeats a recovery many times")
	testInterruptions(t, forgottenJournal, "")
}

func TestJoiningAReplicaCanBeRepeated(t *testing.T) {
	testInterruptions(t, forgottenRival, "pin|export 1 h2|mark|adopt|horizon|continue")
}

func TestJoiningAfterAnImportCanBeRepeated(t *testing.T) {
	testInterruptions(t, importedFork, "read .*/checkpoint|import|commit")
}

// An object whose bucket is not there yet would be rejected.
func TestNoObjectIsAddedBeforeAllBuckets(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := twoShardsDiverge(c)
		c.interruptAt("scan 0 b")
		c.expectRows("@ann @bob a b m/ n/")
		c.mustRun(command{})
		c.expectRecovered(want)
	})
	withCluster(t, "a bucket cannot be added", func(c *cluster) {
		want := twoShardsDiverge(c)
		c.failAfter("imported 0", "commit 0")
		c.mustFail(command{accept: true}, errInjected.Error())
		c.mustRun(command{})
		c.expectRecovered(want)
	})
}

func TestObjectsWithoutABucketAreKeptInAFile(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b")
		own.lead().put("c")
		for i := range namesMax + 1 {
			own.put(fmt.Sprint("gone/k", i))
		}
		own.replicaOn(1)
		losses := c.mustRun(command{}).Losses
		c.expectRows("a b c")
		kept := c.files("recovered-history-*")
		if len(kept) != 1 || len(losses) != 1 || strings.Count(losses[0], `"k`) != namesMax {
			c.Fatalf("it keeps %q, and reports %q", kept, losses)
		}
		expectLines(c.T, "losses", losses, "21 objects of the other history of shard 1 do not fit their bucket any more. Their rows are kept in "+kept[0])
		// The file does not ask for another run.
		c.mustRun(command{})
		c.expectOutput("The metadata has been recovered already.")
		_, err := os.Stat(kept[0])
		must(c.T, err)
	})
}

func TestAThirdHistoryIsALoss(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		first, second := c.diverge()
		first.put("b")
		third := second.lead().put("c").snapshot()
		second.put("d")
		third.lead().put("e").replicaOn(1)
		c.mustReject(command{}, "shard 1 went back in time more than once")
	})
}

func TestFindingTheFork(t *testing.T) {
	const common, earlier, later = 1000, 2000, 3000 // sessions
	// at returns a replica that has left the common session at an index, or is still in it.
	at := func(name string, index, session uint64, change ...func(*replica)) replica {
		v := replica{hostName: name}
		v.Applied = journal.Mark{Session: session, Index: index}
		if session != common {
			v.Lineage = journal.Lineage{{From: journal.Mark{Session: common, Index: index}, To: session}}
		}
		for _, do := range change {
			do(&v)
		}
		return v
	}
	retired := func(v *replica) { v.retired = true }
	accepted := func(v *replica) { v.Lineage[0].Accepted = true }
	ledAgain := func(v *replica) {
		v.Lineage = append(v.Lineage, journal.Handover{From: v.Applied, To: later + 1000})
		v.Applied.Session = later + 1000
	}
	for name, test := range map[string]struct {
		replicas []replica
		want     string // the index and the session that follows; the own, rival and retired replicas
	}{
		"a follower that is behind":           {[]replica{at("a", 5, later), at("b", 5, common)}, "none"},
		"a replica that is further":           {[]replica{at("b", 6, common), at("a", 5, later), at("c", 4, common)}, "5 3000 ac b "},
		"replaced ones of both histories":     {[]replica{at("a", 5, later), at("b", 6, common, retired), at("c", 5, later, retired)}, "5 3000 a  b"},
		"an abandoned history":                {[]replica{at("a", 5, later, accepted), at("b", 6, common)}, "none"},
		"the lineage of a replaced replica":   {[]replica{at("a", 5, later, retired), at("b", 6, common)}, "none"},
		"a rival that has left later":         {[]replica{at("a", 5, later), at("b", 7, earlier)}, "5 3000 a b "},
		"a rival that has left earlier":       {[]replica{at("a", 5, later), at("b", 3, earlier)}, "3 3000 a b "},
		"a replaced one with a higher number": {[]replica{at("a", 5, earlier), at("b", 3, later, retired)}, "3 2000 a  b"},
		"the same, and a yet higher own one":  {[]replica{at("a", 5, earlier, ledAgain), at("b", 3, later, retired)}, "3 2000 a  b"},
		"the same, which has left later":      {[]replica{at("a", 5, earlier), at("b", 7, later, retired)}, "5 2000 a  b"},
	} {
		withCluster(t, name, func(c *cluster) {
			got := "none"
			if k := findFork(c.Context(), c.set(), 2, test.replicas); k != nil {
				got = fmt.Sprint(k.At.From.Index, k.At.To)
				for _, list := range [][]replica{k.own, k.rivals, k.retired} {
					got += " "
					for _, v := range list {
						got += v.hostName
					}
				}
				if k.others {
					got += "and others"
				}
			}
			if got != test.want {
				c.Errorf("the fork is %q, want %q", got, test.want)
			}
		})
	}
}

// Rows from before the fork would bring back what the own history has deleted, so they are used only if the
// changes alone may lack something.
func TestWhichRowsOfAForgottenJournalAreAdded(t *testing.T) {
	for name, test := range map[string]struct {
		forgotten func(*history)
		want      string
	}{
		"changes":                         {func(h *history) { h.put("b").lead().put("c") }, "b c"},
		"a checkpoint at the fork":        {func(h *history) { h.checkpoint().put("b") }, "b"},
		"a checkpoint after the fork":     {func(h *history) { h.put("b").trim().checkpoint().put("c") }, "a b c"},
		"a checkpoint without any change": {func(h *history) { h.put("b").trim().checkpoint() }, "a b"},
		"another log that is shorter":     {func(h *history) { h.reimport().put("b") }, "a b"},
		"another log that is longer":      {func(h *history) { h.reimport().put("b", "c", "d", "e", "f") }, "a b c d e f"},
		"no checkpoint":                   {func(h *history) { h.put("b").loseCheckpoints() }, "b"},
	} {
		withCluster(t, name, func(c *cluster) {
			c.objects.put("#1", "#2", "#3").lead()
			forgotten, own := c.diverge()
			test.forgotten(forgotten)
			k := &fork{At: own.lead().put("x").lineage[1]}
			j, _ := k.forgottenChanges(c.Context(), c.set(), 1)
			if got := c.namesOf(adoptable((&Findings{}).journalRows(c.Context(), j))); got != test.want {
				c.Errorf("the rows are %q, want %q", got, test.want)
			}
		})
	}
}
