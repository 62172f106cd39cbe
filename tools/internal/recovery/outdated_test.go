package recovery

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const allServe = "The placement quorum has the newest cluster map, and all shards serve."

// outdate lets both shards serve with the object "a", and the quorum say that it is outdated. It returns a
// copy of the map, for the next epoch.
func (c *cluster) outdate(code string) *topology.Map {
	c.objects.put("a").serve()
	c.codes = []health.Code{{Code: code}}
	newer := c.m.Clone()
	newer.Epoch++
	return newer
}

// forgottenShard has a journal, but no map names it.
func forgottenShard(c *cluster) outcome {
	c.outdate(health.ShardsMissing)
	h := c.newHistory(2).put("#1")
	c.hostStates = []health.Host{{Name: "h1", ForgottenShard: 2}}
	return outcome{shards: []Shard{h.inJournal()}, plan: []string{adoptStep}, warnings: []string{"shard 2 is newer than the cluster map"},
		orders: "adopt, mark, import 2, imported 2, finish", rows: "#1 a"}
}

func forgottenShardInReplica(c *cluster) outcome {
	c.outdate(health.ShardsMissing)
	h := c.newHistory(2).put("#1").trim()
	h.unlistedOn(2, 30)
	c.hostStates = []health.Host{{Name: "h1"}, {Name: "h2", ForgottenShard: 2}, {Name: "h3"}}
	return outcome{shards: []Shard{h.inReplica(2)}, plan: []string{"Add the shards up to 2 to the cluster map"},
		losses: []string{"h2 has a replica of shard 2"}, laterLosses: []string{"shard 2 has no usable checkpoint"},
		orders: "adopt, mark, continue 2 from 30 on h2, finish", rows: "#1 a"}
}

// forgottenReplicas are those of a shard that serves.
func forgottenReplicas(c *cluster) outcome {
	c.outdate(health.QuorumOutdated)
	c.shardStates[1] = health.Shard{ForgotOnlyReplicas: true}
	c.objects.unlistedOn(2, replacedID)
	c.objects.unlistedOn(3, forgottenID)
	return outcome{plan: []string{"Give the placement quorum the metadata replicas that no cluster map names."}, says: []string{allServe}, orders: "adopt", rows: "a"}
}

func forgottenRestore(c *cluster) outcome {
	c.m.Host(2).State = topology.HostDown
	newer := c.outdate(health.QuorumOutdated)
	newer.Restore.Run, newer.Generation = ashlar.NewID(), 1
	c.directory.saveMap(newer)
	return outcome{plan: []string{adoptStep}, says: []string{"Waiting for the daemons to start again", allServe}, orders: "adopt", rows: "a"}
}

func TestAnOutdatedQuorumGetsWhatItLacks(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"a shard with a journal": forgottenShard,
		"replicas":               forgottenReplicas,
		"a newer map, with which a shard serves again": func(c *cluster) outcome {
			newer := c.outdate(health.QuorumOutdated)
			newer.NextReplica++
			c.directory.saveMap(newer)
			delete(c.stores, 1)
			c.on("adopt", func() error {
				c.objects.serve()
				return nil
			})
			return outcome{plan: []string{adoptStep, writeStep}, says: []string{allServe}, orders: "adopt", rows: "a"}
		},
		"a restore": forgottenRestore,
		"a newer map, behind one that is unreadable": func(c *cluster) outcome {
			newer := c.outdate(health.QuorumOutdated)
			newer.NextReplica++
			c.directory.saveMap(newer)
			newer.Epoch++
			c.directory.saveMap(newer).damageLast()
			c.newHistory(2).loseCheckpoints()
			return outcome{plan: []string{adoptStep}, warnings: []string{"shard 2 is not in the cluster map, and is left out"},
				says: []string{allServe}, orders: "adopt", rows: "a"}
		},
		"a shard of which only a replica is left": forgottenShardInReplica,
		"the map of the forgotten history of shard 0": func(c *cluster) outcome {
			newer := c.outdate(health.QuorumOutdated)
			newer.NextReplica++
			delete(c.stores, 0)
			own := c.directory.snapshot()
			c.directory.put("n/").saveMap(newer)
			own.lead().saveMap(c.m).replicaOn(1)
			return outcome{shards: []Shard{c.directory.inJournal()}, plan: []string{adoptStep, "Write shard 0"}, orders: "adopt, mark, import 0, imported 0, finish", rows: "a n/"}
		},
	})
}

func TestOnlyForgottenReplicasAreListedAsLeaving(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenReplicas(c)
		c.interruptAt("retired 1 h3")
		c.failAfter("list pieces", "shards")
		c.mustFail(command{}, errInjected.Error())
		c.mustRun(command{})
		if got := c.m.Shards[1].Leaving; !slices.Equal(got, []topology.Replica{{ID: forgottenID, Host: 3}}) {
			c.Errorf("leaving: %v", got)
		}
	})
}

func TestAnOutdatedQuorumWithoutANewerMapIsLeftAlone(t *testing.T) {
	for name, lose := range map[string]bool{"the same map": false, "no map": true} {
		withCluster(t, name, func(c *cluster) {
			if lose {
				c.directory.trim()
			}
			c.outdate(health.QuorumOutdated)
			c.mustReject(command{accept: true}, errNoNewerMap.Error())
		})
	}
}

func TestAMissingShardWithoutAReadableJournalHasToBeAdded(t *testing.T) {
	withCluster(t, "no journal", func(c *cluster) {
		c.outdate(health.ShardsMissing)
		c.mustReject(command{accept: true}, "run `ashlar shard add --total N`")
	})
	withCluster(t, "an unreadable journal", func(c *cluster) {
		c.outdate(health.ShardsMissing)
		c.newHistory(2).put("b").loseCheckpoints()
		c.mustReject(command{accept: true}, "run `ashlar shard add --total N`")
		c.expectOutput("shard 2 is not in the cluster map, and is left out because its journal cannot be read")
	})
}

func TestPartitionsMayHaveMovedToAForgottenShard(t *testing.T) {
	for name, disaster := range map[string]disaster{"journal": forgottenShard, "replica": forgottenShardInReplica} {
		for _, possible := range []bool{false, true} {
			withCluster(t, name, func(c *cluster) {
				c.m.PartitionsMove, c.m.PartitionsMoved = possible, false
				c.directory.saveMap(c.edit())
				disaster(c)
				c.mustRun(command{accept: true})
				if c.m.PartitionsMoved != possible {
					c.Errorf("partitions could move: %t, and the recovered map says that they have: %t", possible, c.m.PartitionsMoved)
				}
			})
		}
	}
}

func TestAddingAShardToTheMapCanBeRepeated(t *testing.T) {
	testInterruptions(t, forgottenShard, "adopt|hosts|read map|read shard-2/.*/checkpoint")
}

func TestDaemonsThatKeepTheStoresFromBeforeARestoreStopTheRecovery(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		forgottenRestore(c)
		c.on("adopt", func() error {
			c.later(3*restartTakes+time.Second, func() { c.edit().Host(1).State = topology.HostDown })
			return nil
		})
		c.mustFail(command{}, "the daemons have not started again")
	})
}
