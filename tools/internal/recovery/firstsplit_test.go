package recovery

import (
	"fmt"
	"slices"
	"testing"

	"ashlar"
	"ashlar/s3gw/store/row"
)

func TestTheJournalsShowSplitsThatTheMapLacks(t *testing.T) {
	id := splitSlot.Bucket[:]
	for name, test := range map[string]struct {
		write func(*cluster)
		moved bool
	}{
		"no split":             {func(c *cluster) { c.directory.putBucket("m", &row.Bucket{Id: id}) }, false},
		"one has ended":        {func(c *cluster) { c.directory.putBucket("m", &row.Bucket{Id: id, Layout: 3}) }, true},
		"one is running":       {func(c *cluster) { c.directory.putSplit(&row.Relocation{Source: &row.Partition{}}) }, true},
		"only a slot shows it": {func(c *cluster) { c.objects.changeSlot("g5") }, true},
		"a guard is deleted":   {func(c *cluster) { c.objects.changeSlot("-g5") }, false},
	} {
		for _, inCheckpoint := range []bool{false, true} {
			withCluster(t, name, func(c *cluster) {
				test.write(c)
				if inCheckpoint {
					c.directory.trim().checkpoint().saveMap(c.m)
					c.objects.trim().checkpoint()
				}
				if got := c.examineDisks().Map.PartitionsMoved; got != test.moved || c.m.PartitionsMoved {
					c.Errorf("in the checkpoint %t: the recovered map says that partitions have moved: %t", inCheckpoint, got)
				}
			})
		}
	}
}

// Each disaster ends as it does with the map that knows of the splits.
func TestARunningClusterIsRepairedWithAMapFromBeforeItsSplits(t *testing.T) {
	for name, d := range movedDisasters(t) {
		var losses []string
		withCluster(t, name, func(c *cluster) {
			d.prepare(c)
			losses = c.mustRun(command{accept: true}).Losses
		})
		for _, interruption := range []string{"", "begin moves", "mark"} {
			withCluster(t, name+" "+interruption, func(c *cluster) {
				d.prepare(c)
				c.m.PartitionsMoved = false
				c.mustReject(command{}, "data may be lost")
				if interruption != "" {
					c.interruptAt(interruption)
				}
				c.expectRepaired(d, c.mustRun(command{accept: true}), losses)
				if !c.m.PartitionsMoved {
					c.Error("the quorum has not learned that partitions have moved")
				}
			})
		}
	}
}

func TestOtherJournalsShowTheSplitsIfTheDirectorysIsLost(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.changeSlot("g5")
		c.directory.loseCheckpoints()
		c.mustReject(command{}, "that of shard 0, which would show it, cannot be read")
	})
}

func TestSplitsAreRepairedIfTheQuorumDeclinesToRecordThem(t *testing.T) {
	for name, d := range movedDisasters(t) {
		withCluster(t, name, func(c *cluster) {
			d.prepare(c)
			c.m.PartitionsMoved = false
			c.on("begin moves", func() error { return denied("p2 is offline") })
			report := c.mustRun(command{accept: true})
			c.expectRepaired(d, report, nil)
			c.expectOutput("p2 is offline")
			expectLines(c.T, "warnings", report.Warnings, olderMapWarning, "p2 is offline")
		})
	}
}

func TestASplitIsNotMissedBecauseAHostFails(t *testing.T) {
	withOtherJournal(t, func(c *cluster, _ movedDisaster, other ashlar.ShardID) {
		c.m.PartitionsMoved = false
		c.failNext(fmt.Sprintf("read shard-%d/", other))
		c.mustFail(command{accept: true}, errInjected.Error())
		c.expectOrders("")
	})
}

func TestASplitIsNotMissedBecauseAReplicaFails(t *testing.T) {
	prepare := func(c *cluster) {
		c.directory.unjournaled(func() { c.directory.putBucket("m", movedBucket(1)) })
		c.directory.replicaOn(2)
		c.directory.put("#2")
		c.objects.put("a")
		delete(c.stores, 0)
	}
	const loss = "shard 1: the journal lacks a split or move of bucket m"
	var calls []string
	withCluster(t, "undisturbed", func(c *cluster) {
		prepare(c)
		c.mustReject(command{}, loss)
		calls = c.calls
	})
	counts := map[string]int{}
	for _, call := range calls {
		counts[call]++
		withCluster(t, call, func(c *cluster) {
			prepare(c)
			c.failOccurrence(call, counts[call]-1)
			if _, err := c.run(command{}); err == nil || len(c.orders) > 0 {
				c.Errorf("the recovery goes on without consent: %v, %q", err, c.orders)
			}
		})
	}
}

func TestChangesWithoutACheckpointAreSearched(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.directory.putBucket("m", movedBucket(1)).loseCheckpoints()
		c.objects.put("a")
		c.mustReject(command{}, "that of shard 0, which would show it, cannot be read")
	})
}

func TestADamagedShardIsSearchedIfTheDirectoryShowsNoSplit(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.changeSlot("gap g5")
		c.mustReject(command{}, "the journal is damaged")
		c.expectOutput(olderMapWarning)
	})
}

func TestBothHistoriesOfAShardAreSearched(t *testing.T) {
	for _, inOwn := range []bool{false, true} {
		for _, hasReplica := range []bool{false, true} {
			withCluster(t, fmt.Sprintf("in its own %t, with a replica %t", inOwn, hasReplica), func(c *cluster) {
				forgotten, own := c.objects, c.objects.snapshot()
				forgotten.put("x")
				if !inOwn {
					forgotten.changeSlot("g5")
				}
				own = own.lead().put("y")
				if inOwn {
					own.changeSlot("g5")
				}
				if hasReplica {
					own.replicaOn(1)
				}
				if !c.examineDisks().Map.PartitionsMoved {
					c.Error("a recovery of everything misses the split")
				}
				c.mustRun(command{accept: true})
				if !c.m.PartitionsMoved {
					c.Error("a recovery of the shard misses the split")
				}
			})
		}
	}
}

func TestAClusterWithoutSplitsStaysOpenToOlderReleases(t *testing.T) {
	for shard := range 2 {
		withCluster(t, "", func(c *cluster) {
			c.objects.put("a").serve()
			delete(c.stores, ashlar.ShardID(shard))
			c.mustRun(command{})
			if c.m.PartitionsMoved || slices.Contains(c.calls, "begin moves") {
				c.Errorf("the recovery of shard %d says that partitions have moved", shard)
			}
		})
	}
}
