package replica

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/placement/topology"
)

// editShard gives the hosts a map in which shard 0 is changed.
func (c *cluster) editShard(edit func(*topology.Map, *topology.Shard)) {
	tm := c.topology().Clone()
	tm.Epoch++
	edit(tm, &tm.Shards[0])
	c.setMap(tm)
}

func recorded(_ *topology.Map, sh *topology.Shard) { sh.Moved, sh.Starting = 1, false }

// Whichever majority loses its state, the shard serves nothing, and everything once the
// state is back. The survivor of two losses need not have heard the other follower.
func TestShardThatExistedDoesNotStartEmpty(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	for _, tc := range []struct {
		replicas int
		wiped    []ashlar.HostID
	}{{1, []ashlar.HostID{1}}, {2, []ashlar.HostID{1, 2}}, {3, []ashlar.HostID{1, 2}}, {3, []ashlar.HostID{1, 2, 3}}} {
		t.Run(fmt.Sprint(len(tc.wiped), " of ", tc.replicas), func(t *testing.T) {
			c := newCluster(t, tc.replicas, 1, tc.replicas, true)
			c.startAll()
			store := c.store()
			mustCommit(t, store, simplePut("k", "v"))
			c.editShard(recorded)
			states := map[ashlar.HostID]*vfs.MemFS{}
			for _, id := range tc.wiped {
				c.kill(id)
				states[id], c.hosts[id].fs = c.hosts[id].fs, newMemFS()
			}
			for _, id := range tc.wiped {
				c.start(id)
			}
			for _, id := range tc.wiped {
				c.eventually("the replica is reported lost", func() bool { return len(c.host(id).Lost()) == 1 })
			}
			if _, err := store.Get(testCtx(t, 20*testTick), 0, []byte("k")); !ashlar.Is(err, ashlar.Unavailable) {
				t.Errorf("get: %v", err)
			}
			for _, id := range tc.wiped {
				c.kill(id)
				c.hosts[id].fs = states[id]
				c.start(id)
			}
			mustRead(t, store, "k", "v")
		})
	}
}

func TestNewShardAcceptsNoWriteUntilItIsRecorded(t *testing.T) {
	c := newCluster(t, 3, 1, 3, true)
	c.tm.Shards[0].Starting = true
	c.startAll()
	c.eventually("the leader reports the start", func() bool {
		configs := c.host(c.leaderOf(0)).Configs()
		return len(configs) == 1 && configs[0].Started
	})
	store := c.store()
	if err := store.Commit(testCtx(t, 20*testTick), 0, simplePut("k", "v")); !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatalf("commit: %v", err)
	}
	c.editShard(recorded)
	mustCommit(t, store, simplePut("k", "v"))
}

// A member of the quorum that is behind may hand out a map from before the shard existed.
func TestNoReplicaStartsFromAMapOfAnEarlierRun(t *testing.T) {
	c := newCluster(t, 1, 1, 1, true)
	c.boot = ashlar.BootID{2}
	c.start(1)
	r := c.replicaOn(1, 0)
	if err := c.host(1).onCore(t.Context(), "", r, func(*core) error { return nil }); err != nil || r.born.Load() {
		t.Fatalf("it started from the old map: %v", err)
	}
	c.editShard(func(m *topology.Map, sh *topology.Shard) {
		m.Hosts[0].Boot = c.boot
		recorded(m, sh)
	})
	c.eventually("it is lost", r.lost.Load)
}

func TestReplicasAreAdded(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, 1, true)
	c.startAll()
	store := c.store()
	mustCommit(t, store, simplePut("k", "v"))
	voters := []uint64{100}
	for _, host := range []ashlar.HostID{2, 3} {
		id := ashlar.ReplicaID(200 + host)
		c.editShard(func(m *topology.Map, sh *topology.Shard) {
			sh.Replicas, sh.Joining, sh.Moved = append(sh.Replicas, topology.Replica{ID: id, Host: host}), id, m.Epoch
		})
		voters = append(voters, uint64(id))
		c.awaitVoters(voters...)
	}
	c.kill(1)
	mustRead(t, store, "k", "v")
}

func TestOldCopiesOfAllReplicasElectNoLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	for _, replicas := range []int{1, 3} {
		c := newCluster(t, replicas, 1, replicas, true)
		c.startAll()
		store := c.store()
		mustCommit(t, store, simplePut("k", "old"))
		copies := map[ashlar.HostID]*vfs.MemFS{}
		for id := range c.hosts {
			c.kill(id)
			copies[id] = c.hosts[id].fs.CrashClone(crashAll)
		}
		c.startAll()
		txn := simplePut("k", "new")
		mustCommit(t, store, txn)
		c.editShard(func(_ *topology.Map, sh *topology.Shard) { sh.Moved, sh.Committed = 1, txn.Seen })
		for id := range c.hosts {
			c.kill(id)
			c.hosts[id].fs = copies[id]
		}
		c.startAll()
		c.eventually("it is reported", func() bool { return len(c.host(1).Outdated()) == 1 })
		if row, err := store.Get(testCtx(t, 4*electionTicks*testTick), 0, []byte("k")); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("%d replicas: %q, %v", replicas, row.Value, err)
		}
		c.editShard(func(_ *topology.Map, sh *topology.Shard) { sh.Committed = 0 })
		mustRead(t, store, "k", "old")
	}
}
