package recovery

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// offerDisk returns a run that reads the journal from another server. It needs real time.
func (c *cluster) offerDisk() *Run {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(c.T, err)
	var wg sync.WaitGroup
	c.Cleanup(wg.Wait)
	ctx, disks := c.Context(), []Disk{c.disk()}
	wg.Go(func() { Serve(ctx, ln, nil, disks) })
	return &Run{Servers: []string{ln.Addr().String()}, WorkDir: c.workDir, Out: io.Discard, AcceptDataLoss: true}
}

// inVirtualTime continues the test of a cluster that was made in real time.
func (c *cluster) inVirtualTime(test func()) {
	outer := c.T
	defer func() { c.T = outer }()
	synctest.Test(outer, func(t *testing.T) {
		c.T = t
		test()
	})
}

// beginRestore gives the quorum the map that it has until the daemons join. That lists no shards.
func (c *cluster) beginRestore(f *Findings) {
	c.m = f.Map.Clone()
	c.m.Shards = nil
	c.m.Restore = topology.Restore{Backup: f.ID, Run: ashlar.NewID(), Shards: uint32(len(f.Map.Shards)), Importing: true,
		Created: topology.KeepAll, Unfinished: f.Map.Restore.Unfinished}
}

func TestNoClusterWithSplitsToRepairIsRestoredBesideAnOlderGateway(t *testing.T) {
	const named = "before it is repaired: g1."
	for name, damage := range map[string]func(*cluster){
		"a gap":                   func(c *cluster) { c.objects.put("a").putUnjournaled("b").put("c") },
		"a fork of the directory": func(c *cluster) { twoShardsDiverge(c) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.edit().PartitionsMoved = true
			c.directory.saveMap(c.m)
			damage(c)
			c.runs(topology.Level4, "gateway", "g1")

			r := c.offerDisk()
			r.status = func() (health.Status, error) { return health.Status{Versions: c.builds}, nil }
			if err := r.Prepare(t.Context()); !errors.As(err, new(Refusal)) || !strings.Contains(err.Error(), named) || len(c.files("*")) > 0 {
				t.Fatalf("with a quorum, the preparation leaves %q and ends with %v", c.files("*"), err)
			}
			r.status = nil
			must(t, r.Prepare(t.Context()))

			c.inVirtualTime(func() {
				waitsForUpgrade := func(cmd command) {
					c.builds = nil
					c.runs(topology.Level4, "gateway", "g1")
					c.mustReject(cmd, named)
					c.builds[0].FeatureLevel = topology.Level5
					c.mustFail(cmd, errRestoring.Error())
				}
				c.m = &topology.Map{Cluster: ashlar.ClusterID{8}, Epoch: 1, NextHost: 1, NextReplica: 1, Settings: c.m.Settings}
				waitsForUpgrade(command{accept: true, prepared: r.prepared})
				c.beginRestore(r.prepared)
				waitsForUpgrade(command{accept: true})
			})
		})
	}
}

func TestAContinuedRestoreMissesItsSavedRows(t *testing.T) {
	c := newCluster(t)
	twoJournals(c)
	r := c.offerDisk()
	must(t, r.Prepare(t.Context()))
	must(t, os.Remove(c.path("recovered-history-ID-1.rows")))
	c.inVirtualTime(func() {
		c.beginRestore(r.prepared)
		c.mustReject(command{}, "is missing, in which an interrupted recovery saved the objects of the other history of shard 1")
	})
}
