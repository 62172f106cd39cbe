package recovery

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

const discardStep = "Rename the damaged metadata store on h2 and restart its daemon."

func damagedStore(c *cluster) outcome {
	c.damagedStore[2] = true
	return outcome{shards: []Shard{c.objects.put("a").inJournal()}, plan: []string{discardStep, writeStep},
		says: []string{"Restarting the daemon on h2 with an empty metadata store."}, orders: "discard on h2, " + importOrders, rows: "a"}
}

// sharedStore also has the only replica of shard 0, which still serves.
func sharedStore(c *cluster) outcome {
	c.m.Shards[0].Replicas = []topology.Replica{listedReplica(0, 2)}
	first := c.directory.keepWitness().put("@ann").inJournal()
	first.Exact = true
	c.m.Shards = append(c.m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: 19, Host: 3}}}) // it is not affected
	c.newHistory(2).serve()
	c.directory.saveMap(c.edit())
	want := damagedStore(c)
	want.shards = slices.Insert(want.shards, 0, first)
	want.plan, want.orders, want.rows = []string{discardStep, "Write shard 0", writeStep}, "discard on h2, mark, import 0, imported 0, import 1, imported 1, finish", "@ann a"
	return want
}

func TestADamagedStoreIsSetAside(t *testing.T) {
	testDisasters(t, map[string]disaster{"with one shard": damagedStore, "with all replicas of another shard": sharedStore})
}

func TestSettingAStoreAsideCanBeRepeated(t *testing.T) {
	testInterruptions(t, damagedStore, "discard|position 1 h2")
}

// The other replicas of a shard can elect a leader while the daemon restarts.
func TestSettingAStoreAsideCanBeAllThatIsNeeded(t *testing.T) {
	for name, shards := range map[string][]ashlar.ShardID{"all shards": nil, "one shard": {1}} {
		withCluster(t, name, func(c *cluster) {
			damagedStore(c)
			c.on("shards", func() error {
				if !c.damagedStore[2] {
					c.objects.serve()
				}
				return nil
			})
			c.mustRun(command{shards: shards})
			c.expectOrders("discard on h2")
			c.expectOutput("Shards serve again without the damaged metadata store")
		})
	}
}

func TestAStoreIsKeptForAShardThatWasNotExamined(t *testing.T) {
	withCluster(t, "the shard is not wanted", func(c *cluster) {
		sharedStore(c)
		c.mustReject(command{shards: []ashlar.ShardID{1}}, "shard 0 has no replica elsewhere")
	})
	withCluster(t, "the quorum fails", func(c *cluster) {
		sharedStore(c)
		c.failAfter("position", "shards")
		c.mustFail(command{}, errInjected.Error())
		c.expectOrders("")
	})
}

func TestAStoreIsSetAsideOnlyOnce(t *testing.T) {
	withCluster(t, "the new one is damaged too", func(c *cluster) {
		damagedStore(c)
		c.on("position", func() error {
			c.damagedStore[2] = true
			return nil
		})
		c.mustFail(command{}, "the new metadata store on h2 is damaged too")
		c.expectOrders("discard on h2")
	})
	withCluster(t, "the daemon does not return", func(c *cluster) {
		damagedStore(c)
		c.on("discard", func() error { return errInjected })
		c.mustFail(command{}, "the daemon on h2 has not started again")
		c.expectOrders("")
	})
}
