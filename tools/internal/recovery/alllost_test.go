package recovery

import (
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"

	"ashlar"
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
