package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
)

// settled runs a test in virtual time, on one shard whose leader has had the time to fall asleep.
func settled(t *testing.T, hosts, replicas int, test func(*testing.T, *cluster)) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, hosts, 1, replicas, true)
		c.tick = defaultTick
		c.startAll()
		mustCommit(t, c.store(), simplePut("key", "value"))
		time.Sleep(2 * settleTicks * c.tick)
		test(t, c)
	})
}

// ticksDuring counts the ticks of a host's replica.
func ticksDuring(c *cluster, host ashlar.HostID, do func()) int {
	h, r := c.host(host), c.replicaOn(host, 0)
	ticks := func() int {
		synctest.Wait()
		h.events.mu.Lock() // the core takes it before its next tick, which therefore follows this read
		defer h.events.mu.Unlock()
		return r.core.ticks
	}
	before := ticks()
	do()
	return ticks() - before
}

func TestOnlyReplicaSleepsAndServesAtOnce(t *testing.T) {
	settled(t, 1, 1, func(t *testing.T, c *cluster) {
		r, store, began := c.replicaOn(1, 0), c.store(), time.Now()
		ticks := ticksDuring(c, 1, func() {
			for range 60 {
				mustRead(t, store, "key", "value")
				if age, known := r.age(c.host(1)); !known || age > followTicks*c.tick {
					t.Errorf("the age of its state is %v, known: %t", age, known)
				}
				time.Sleep(time.Second)
			}
		})
		if want := int(time.Minute / (sleepTicks * c.tick)); ticks != want {
			t.Errorf("%d ticks in a minute of reads, want %d", ticks, want)
		}
		mustCommit(t, store, simplePut("key", "new"))
		mustRead(t, store, "key", "new")
		if waited := time.Since(began) - time.Minute; waited != 0 {
			t.Errorf("the calls have waited for %v", waited)
		}
		if ticks := ticksDuring(c, 1, func() { time.Sleep(sleepTicks * c.tick) }); ticks != 1 {
			t.Errorf("%d ticks after a write, want one before it sleeps again", ticks)
		}
	})
}

func TestOnlyReplicaReadsWithoutTheCore(t *testing.T) {
	settled(t, 1, 1, func(t *testing.T, c *cluster) {
		release := make(chan struct{})
		defer close(release)
		c.host(1).events.put(0, event{kind: eventCall, call: func(*core) { <-release }})
		mustRead(t, c.store(), "key", "value")
	})
}

func TestFormerOnlyReplicaShowsNothingOldWhenCutOff(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, 1, true)
		c.tick, c.cutLinks = defaultTick, true
		c.startAll()
		mustCommit(t, c.store(), simplePut("key", "value"))
		voters := []uint64{100}
		for _, joins := range []topology.Replica{{ID: 101, Host: 2}, {ID: 102, Host: 3}} {
			tm := c.topology().Clone()
			tm.Epoch++
			tm.Shards[0].Replicas, tm.Shards[0].Moved = append(tm.Shards[0].Replicas, joins), tm.Epoch
			c.setMap(tm)
			voters = append(voters, uint64(joins.ID))
			c.awaitVoters(voters...)
		}
		c.isolate(1)
		if row, err := c.host(1).Get(testCtx(t, time.Minute), 0, []byte("key")); err == nil {
			t.Errorf("a leader without a quorum has read %q", row.Value)
		}
	})
}

// Each write restarts the long tick, which therefore never comes.
func TestRareWritesDoNotPutOffTheWorkOfATick(t *testing.T) {
	settled(t, 1, 1, func(t *testing.T, c *cluster) {
		for range 5 {
			mustCommit(t, c.store(), simplePut("key", "value"))
			time.Sleep((sleepTicks - 1) * c.tick)
			if age, _ := c.replicaOn(1, 0).age(c.host(1)); age > followTicks*c.tick {
				t.Fatalf("the age of its state is %v", age)
			}
		}
	})
}

func TestSleepingShardGrowsAndReplacesADeadLeader(t *testing.T) {
	settled(t, 3, 1, func(t *testing.T, c *cluster) {
		voters := []uint64{100}
		for _, joins := range []topology.Replica{{ID: 101, Host: 2}, {ID: 102, Host: 3}} {
			tm, began := c.topology().Clone(), time.Now()
			tm.Epoch++
			tm.Shards[0].Replicas, tm.Shards[0].Moved = append(tm.Shards[0].Replicas, joins), tm.Epoch
			c.setMap(tm)
			voters = append(voters, uint64(joins.ID))
			c.awaitVoters(voters...)
			if time.Since(began) > 4*reconfTicks*c.tick {
				t.Errorf("replica %d has joined after %v", joins.ID, time.Since(began))
			}
		}
		time.Sleep(2 * settleTicks * c.tick)
		for host := range c.hosts {
			if ticks := ticksDuring(c, host, func() { time.Sleep(10 * c.tick) }); ticks != 10 {
				t.Errorf("host %d: %d ticks of 10, although its replica has peers", host, ticks)
			}
		}
		c.kill(c.leaderOf(0))
		mustRead(t, c.store(), "key", "value")
	})
}

func TestWhatKeepsAnOnlyReplicaAwake(t *testing.T) {
	for name, change := range map[string]func(*topology.Shard){
		"a replica is to join":  func(sh *topology.Shard) { sh.Replicas = append(sh.Replicas, topology.Replica{ID: 101, Host: 9}) },
		"a replica is to leave": func(sh *topology.Shard) { sh.Leaving = []topology.Replica{{ID: 99, Host: 9}} },
		"it is the survivor":    func(sh *topology.Shard) { sh.Survivor = 100 },
		"the shard is starting": func(sh *topology.Shard) { sh.Starting = true },
	} {
		t.Run(name, func(t *testing.T) {
			settled(t, 1, 1, func(t *testing.T, c *cluster) {
				tm := c.topology().Clone()
				tm.Epoch++
				change(&tm.Shards[0])
				c.setMap(tm)
				if ticks := ticksDuring(c, 1, func() { time.Sleep(2 * settleTicks * c.tick) }); ticks != 2*settleTicks {
					t.Errorf("%d ticks of %d", ticks, 2*settleTicks)
				}
			})
		})
	}
}
