package recovery

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

const savedLoss = "an interrupted recovery has saved one of its histories"

// edit changes the row with a name. M is of the row's type, and change alters it.
func (h *history) edit(name string, m row.Message, change func()) *history {
	r := h.rows[string(h.c.newRow(name).Key)]
	must(h.c.T, row.Decode(r.Key, r.Value, m))
	change()
	return h.putMessage(r.Key, m)
}

func (h *history) putMessage(key []byte, m row.Message) *history {
	value, err := row.Encode(m)
	must(h.c.T, err)
	return h.apply(meta.Put{Key: key, Value: value})
}

func (h *history) editObject(name string, change func(*row.Object)) *history {
	m := &row.Object{}
	return h.edit(name, m, func() { change(m) })
}

func (h *history) setVersioning(bucket string, v row.Bucket_Versioning) *history {
	b := &row.Bucket{}
	return h.edit(bucket, b, func() { b.Versioning = v })
}

func hold(m *row.Object) { m.Lock = &row.Lock{Hold: row.Lock_ON} }

func retain(m *row.Object) { m.Lock = &row.Lock{Mode: row.Lock_COMPLIANCE, UntilNs: 4e18} }

func ownID(m *row.Object) { m.NullVersion = false }

// versions returns those that shard 1 has of an object, newest first.
func (c *cluster) versions(name string) (all []*row.Object) {
	current := c.newRow(name).Key
	prefix := current[:len(current)-1]
	page, err := c.stores[1].Scan(c.Context(), 1, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: 10})
	must(c.T, err)
	for _, r := range page.Rows {
		all = append(all, object(r))
	}
	return all
}

// Two runs read the own history from different replicas, in either order.
func TestTwoRunsKeepWhatEitherHasRead(t *testing.T) {
	for name, test := range map[string]struct {
		earlier, later func(own *history)
		kept           func(c *cluster) bool
		// losses are listed if the later state is read second, and if it is read first.
		losses [2]string
	}{
		"locks": {
			func(h *history) { h.editObject("n/x", hold) }, func(h *history) { h.editObject("n/x", retain) },
			func(c *cluster) bool {
				lock := c.versions("n/x")[0].Lock
				return lock.GetHold() == row.Lock_ON && lock.GetMode() == row.Lock_COMPLIANCE
			}, [2]string{"the end of holds", "the end of holds"},
		},
		"versions": {
			func(*history) {}, func(h *history) { h.put("n/x").editObject("n/x", ownID) },
			func(c *cluster) bool { return len(c.versions("n/x")) == 2 }, [2]string{`deleted since: "x"`, `deleted since: "x"`},
		},
		"an object": {
			func(h *history) { h.put("n/y") }, func(h *history) { h.remove("n/y") },
			func(c *cluster) bool { return len(c.versions("n/y")) == 1 }, [2]string{`deleted since: "y"`, ""},
		},
		"object lock": {
			func(*history) {}, func(h *history) { h.setVersioning("n/", row.Bucket_LOCKED) },
			func(c *cluster) bool {
				var b row.Bucket
				r, err := c.stores[0].Get(c.Context(), 0, row.BucketKey("n"))
				return err == nil && row.Decode(r.Key, r.Value, &b) == nil && b.Versioning == row.Bucket_LOCKED
			}, [2]string{"bucket settings", "bucket settings"},
		},
	} {
		for order, loss := range test.losses {
			withCluster(t, name, func(c *cluster) {
				forgotten, own := c.diverge()
				forgotten.put("b")
				own.lead().put("n/").setVersioning("n/", row.Bucket_ENABLED).put("n/x").editObject("n/x", ownID)
				test.earlier(own)
				earlier := own.snapshot()
				test.later(own)
				states := []*history{earlier, own}
				states[order].replicaOn(1)
				c.interruptAt("import 1")
				c.eraseReplicaOn(1)
				states[1-order].replicaOn(2)
				c.interruptAt("imported 1")
				losses := strings.Join(c.mustRun(command{accept: loss != ""}).Losses, "\n")
				if !strings.Contains(losses, loss) || (losses == "") != (loss == "") {
					c.Errorf("the losses are %q, want %q", losses, loss)
				}
				if !test.kept(c) {
					c.Errorf("something is dropped; the versions are %v", c.versions("n/x"))
				}
			})
		}
	}
}

// writtenBy gives a version the pieces of a write.
func writtenBy(write ashlar.WriteID) func(*row.Object) {
	return func(m *row.Object) {
		m.Bytes, m.Extents = 1, row.FromExtents([]ashlar.Extent{{Write: write, Bytes: 1}})
	}
}

// A rewrite frees the pieces that the earlier state names, whichever run has read that.
func TestTheNewestSourceGivesAVersionItsContent(t *testing.T) {
	for name, between := range map[string]func(own *history){
		"with the same lock": func(*history) {},
		"with another lock":  func(h *history) { h.editObject("n/x", hold) },
		"in a later session": func(h *history) { h.lead() },
	} {
		for order := range 2 {
			withCluster(t, name, func(c *cluster) {
				forgotten, own := c.diverge()
				forgotten.put("b")
				earlier := own.lead().put("n/", "n/x").editObject("n/x", writtenBy(1)).snapshot()
				between(own)
				states := []*history{earlier, own.editObject("n/x", writtenBy(2))}
				states[order].replicaOn(1)
				c.interruptAt("import 1")
				c.eraseReplicaOn(1)
				states[1-order].replicaOn(2)
				c.mustRun(command{accept: true})
				if got := c.versions("n/x"); len(got) != 1 || got[0].Extents.Write[0] != 2 {
					c.Errorf("the versions are %v", got)
				}
			})
		}
	}
}

// An older release has saved the rows with the keys that they have in the shard.
func TestRowsThatAnOlderReleaseHasSavedGiveWay(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b")
		own.lead().put("n/", "n/x", "n/y").editObject("n/x", writtenBy(1)).replicaOn(1)
		c.interruptAt("import 1")
		must(c.T, writeRows(c.path(forkRowsName), 1, adoptable(listedRows(own.sortedRows()))))
		c.eraseReplicaOn(1)
		own.editObject("n/x", writtenBy(2)).remove("n/y").replicaOn(2)
		c.mustRun(command{accept: true})
		if got := c.versions("n/x"); len(got) != 1 || got[0].Extents.Write[0] != 2 || len(c.versions("n/y")) != 1 {
			c.Errorf("the versions are %v and %v", got, c.versions("n/y"))
		}
	})
}

func TestAVersionThatTwoRunsHaveSavedIsRejectedOnce(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgotten, own := c.diverge()
		forgotten.put("b")
		own.lead().put("gone/k").replicaOn(1)
		c.interruptAt("import 1")
		own.put("c").replicaOn(2)
		expectLines(c.T, "losses", c.mustRun(command{}).Losses, "1 objects of the other history of shard 1 do not fit")
	})
}

func TestManifestsAreSearchedOnlyIfOneIsLacking(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		id := bytes.Repeat([]byte{1}, 16)
		c.objects.putMessage(slotOf(firstBucket).Manifest(id), &row.Manifest{Format: row.Format})
		c.objects.put("a").editObject("a", func(m *row.Object) { m.Manifest = id })
		unreadable := func(func(meta.Row) error) error { return errInjected }
		must(c.T, withManifests(listedRows(c.objects.sortedRows()), unreadable)(func(meta.Row) error { return nil }))
	})
}

// The manifest is older than the fork, so it is not among the changes of the history whose rows are added.
func TestTheLockOfAVersionWithAManifestIsAdded(t *testing.T) {
	for name, diverge := range map[string]func(forgotten, own *history){
		"of the own history": func(forgotten, own *history) {
			forgotten.put("b")
			own.lead().editObject("a", hold).replicaOn(1)
		},
		"of a replaced replica": func(forgotten, own *history) {
			forgotten.unjournaled(func() { forgotten.editObject("a", hold) }).unlistedOn(3, replacedID)
			own.lead().replicaOn(1)
		},
		"of a journal without its checkpoint": func(forgotten, own *history) {
			forgotten.editObject("a", hold).loseCheckpoints()
			own.lead().checkpoint().replicaOn(1)
		},
		"when no replica is left": func(forgotten, own *history) {
			forgotten.editObject("a", hold)
			own.lead()
		},
		"after an import whose journal is the source": func(forgotten, own *history) {
			forgotten.editObject("a", hold)
			own.reimport().replicaOn(1)
			own.put("b")
		},
		"after an import": func(forgotten, own *history) {
			forgotten.editObject("a", hold)
			own.reimport().replicaOn(1)
		},
	} {
		withCluster(t, name, func(c *cluster) {
			id := bytes.Repeat([]byte{1}, 16)
			c.objects.putMessage(slotOf(firstBucket).Manifest(id), &row.Manifest{Format: row.Format})
			c.objects.put("a").editObject("a", func(m *row.Object) { m.Manifest = id })
			diverge(c.objects, c.objects.snapshot())
			losses := c.mustRun(command{accept: true}).Losses
			if c.versions("a")[0].Lock.GetHold() != row.Lock_ON {
				c.Errorf("the hold is lost: %q", losses)
			}
		})
	}
}

// The first run saves "b" of the forgotten history. The second finds no trace of that history any more.
func TestSavedRowsAreALossWithoutTheirFork(t *testing.T) {
	for name, between := range map[string]func(c *cluster, own *history){
		"the shard is examined":   func(*cluster, *history) {},
		"the shard serves":        func(_ *cluster, own *history) { own.serve() },
		"the fork cannot be read": func(c *cluster, _ *history) { must(c.T, os.Truncate(c.path(forkName), 3)) },
	} {
		withCluster(t, name, func(c *cluster) {
			forgotten, own := c.diverge()
			forked := own.changed
			forgotten.putUnjournaled("b").unlistedOn(3, replacedID)
			own.lead().put("c").replicaOn(1)
			c.interruptAt("horizon")
			c.eraseReplicaOn(3)
			c.m.Restore.Created = forked // the pieces are kept
			between(c, own)
			c.mustReject(command{}, savedLoss)
			report := c.mustRun(command{accept: true})
			c.expectRecovered(outcome{rows: "a b c"})
			expectLines(c.T, "losses", report.Losses, savedLoss)
			if slices.ContainsFunc(report.Shards, func(sh Shard) bool { return sh.Doubt != otherDoubt || sh.Until.After(forked) }) {
				c.Errorf("it forked at %v, and reports %+v", forked, report.Shards)
			}
		})
	}
}

// The first run has recovered the shard without a loss. The second saves rows, and then the shard returns.
func TestSavedRowsAreALossAfterAnExactRecovery(t *testing.T) {
	for name, spoiled := range map[string]bool{"with their fork": false, "whose fork cannot be read": true} {
		withCluster(t, name, func(c *cluster) {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			c.objects.keepWitness()
			forgotten, own := c.diverge()
			forked := own.changed
			c.interruptAt(beforeAdding)
			delete(c.stores, 1)
			forgotten.put("b")
			own.lead().put("c")
			c.interruptAt("import 1")
			own.serve()
			if spoiled {
				must(c.T, os.Truncate(c.path(forkName), 3))
			}
			c.mustReject(command{}, savedLoss)
			report := c.mustRun(command{accept: true})
			c.expectRecovered(outcome{rows: "a b c"})
			expectLines(c.T, "losses", report.Losses, savedLoss)
			if sh := report.Shards[0]; len(report.Shards) != 1 || sh.Exact || sh.Doubt != otherDoubt || sh.Until.After(forked) {
				c.Errorf("it forked at %v, and reports %+v", forked, report.Shards)
			}
		})
	}
}

func TestRowsThatAreAddedLateAreWarnedOf(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenJournal(c)
		c.interruptAt(beforeAdding)
		expectLines(c.T, "warnings", c.mustRun(command{}).Warnings, "come back if clients have deleted them meanwhile")
	})
}

// The shard continues with the forgotten history, so an event of its own can arrive only through WorkDir.
func TestUnsentEventsThatAreTrueAreKept(t *testing.T) {
	event := func(key string) []byte { return slotOf(firstBucket).Event("receiver", key, row.VersionID{1}) }
	for _, test := range []struct {
		name, key, rows string
		puts, kept      bool
	}{
		{notify.Put, "c", "a b c", true, true},
		{notify.Put, "c", "a b", false, false},
		{notify.Delete, "c", "a b", false, true},
		{notify.Delete, "b", "a b", false, false},
	} {
		withCluster(t, "", func(c *cluster) {
			forgotten, own := c.diverge()
			forgotten.put("b")
			own.lead()
			if test.puts {
				own.put(test.key)
			}
			own.putMessage(event(test.key), &row.Event{Format: row.Format, Name: test.name}).replicaOn(1)
			c.mustRun(command{})
			c.expectRecovered(outcome{rows: test.rows})
			if c.hasRow(event(test.key)) != test.kept {
				c.Errorf("%+v: the queue differs", test)
			}
		})
	}
}
