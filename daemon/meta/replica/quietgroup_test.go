package replica

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

const quietShards = 12

// quietCluster runs a test in virtual time, once each shard has rested under its preferred leader.
func quietCluster(t *testing.T, hosts, replicas int, test func(*testing.T, *cluster)) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, hosts, quietShards, replicas, true)
		c.tick, c.cutLinks = defaultTick, true
		c.startAll()
		mustCommit(t, c.store(), simplePut("key", "value"))
		time.Sleep(3 * preferTicks * c.tick)
		test(t, c)
	})
}

func (c *cluster) setFilter(f func(from, to ashlar.HostID, m *wire.RaftMessage) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.filter = f
}

// stoppedClocks counts the leaders whose clocks are stopped.
func (c *cluster) stoppedClocks() (n int) {
	for id := range c.hosts {
		if h := c.host(id); h != nil {
			done := make(chan struct{})
			h.events.put(0, event{kind: eventCall, call: func(co *core) {
				defer close(done)
				for _, r := range co.replicas {
					if r.core.quietLeader.stopped {
						n++
					}
				}
			}})
			<-done
		}
	}
	return n
}

func (c *cluster) wantQuietAfter(ticks int) {
	c.t.Helper()
	time.Sleep(time.Duration(ticks) * c.tick)
	if n := c.stoppedClocks(); n != quietShards {
		c.t.Fatalf("%d shards of %d are quiet", n, quietShards)
	}
}

// wantSameLeadersDuring fails if a replica's leader changes, as seen at each tick.
func (c *cluster) wantSameLeadersDuring(ticks int, hosts ...ashlar.HostID) {
	c.t.Helper()
	leads := map[*replica]uint32{}
	for range ticks {
		for _, id := range hosts {
			for _, r := range *c.host(id).shards.Load() {
				if _, known := leads[r]; !known {
					leads[r] = r.lead.Load()
				}
				if lead := r.lead.Load(); lead == 0 || lead != leads[r] {
					c.t.Fatalf("%v: leader %d, was %d", r, lead, leads[r])
				}
			}
		}
		time.Sleep(c.tick)
	}
}

func TestQuietShardsSendNoHeartbeatsAndServeAtOnce(t *testing.T) {
	quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
		c.wantQuietAfter(0)
		var ofRaft atomic.Int64
		c.setFilter(func(_, _ ashlar.HostID, m *wire.RaftMessage) bool {
			if m.Raft != nil && len(m.Raft.GetContext())+len(m.Raft.GetEntries()) == 0 { // no round of reads
				ofRaft.Add(1)
			}
			return true
		})
		c.wantSameLeadersDuring(4*lagTicks, 1, 2, 3)
		began := time.Now()
		mustRead(t, c.store(), "key", "value")
		if n := ofRaft.Load(); n != 0 {
			t.Errorf("%d messages of Raft", n)
		}
		for id := range c.hosts {
			for _, config := range c.host(id).Configs() {
				if len(config.Lagging) > 0 {
					t.Errorf("%+v", config)
				}
			}
			if age, known := c.replicaOn(id, 0).age(c.host(id)); !known || age > followTicks*c.tick {
				t.Errorf("host %d: the age of its state is %v, known: %t", id, age, known)
			}
		}
		mustCommit(t, c.store(), simplePut("key", "new"))
		mustRead(t, c.store(), "key", "new")
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the calls have waited for %v", waited)
		}
		time.Sleep(c.tick / 2) // look between the ticks
		for tick := 1; tick <= restTicks; tick++ {
			time.Sleep(c.tick)
			if n := c.stoppedClocks(); n != quietShards-1 {
				t.Fatalf("%d shards are quiet %d ticks after a write to one", n, tick)
			}
		}
		c.wantQuietAfter(2 * electionTicks)
	})
}

// The bounds are those of heartbeats. With -v the test prints the times.
func TestQuietShardsNoticeACutAsHeartbeatsDo(t *testing.T) {
	cuts := map[string]func(from, to ashlar.HostID) bool{
		"both ways":    func(from, to ashlar.HostID) bool { return from == 1 || to == 1 },
		"from leaders": func(from, _ ashlar.HostID) bool { return from == 1 },
		"to leaders":   func(_, to ashlar.HostID) bool { return to == 1 },
	}
	for name, cut := range cuts {
		t.Run(name, func(t *testing.T) {
			quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
				var downs, successors []time.Duration
				for round := range 4 {
					time.Sleep(time.Duration(round) * c.tick * 3 / 4)
					if c.stoppedClocks() == 0 {
						t.Fatal("no shard is quiet")
					}
					c.setFilter(func(from, to ashlar.HostID, _ *wire.RaftMessage) bool { return !cut(from, to) })
					down, successor := c.timeFailovers(1)
					downs, successors = append(downs, down...), append(successors, successor...)
					c.setFilter(nil)
					time.Sleep(3 * preferTicks * c.tick)
				}
				if len(downs) < quietShards {
					t.Fatalf("only %d leaders were cut off", len(downs))
				}
				if first, last := slices.Min(downs), slices.Max(downs); first < (electionTicks-2*heartbeatTicks)*c.tick || last > 2*electionTicks*c.tick+c.tick/2 {
					t.Errorf("leaders step down after %v to %v", first, last)
				}
				slices.Sort(downs)
				slices.Sort(successors)
				t.Logf("medians of %d: the leader steps down after %v, another leads after %v", len(downs), downs[len(downs)/2], successors[len(downs)/2])
			})
		})
	}
}

// timeFailovers returns, for the shards that a host leads, how long it is until it stops and until another leads.
func (c *cluster) timeFailovers(host ashlar.HostID) (downs, successors []time.Duration) {
	leading, began := c.host(host).Led(), time.Now()
	orphans := slices.Clone(leading)
	note := func(times *[]time.Duration, happened bool) bool {
		if happened {
			*times = append(*times, time.Since(began))
		}
		return happened
	}
	for ; len(leading)+len(orphans) > 0; time.Sleep(c.tick / 4) {
		if time.Since(began) > 20*electionTicks*c.tick {
			c.t.Fatalf("host %d still leads %v, and nobody else %v", host, leading, orphans)
		}
		leading = slices.DeleteFunc(leading, func(s ashlar.ShardID) bool { return note(&downs, !c.replicaOn(host, s).leading.Load()) })
		orphans = slices.DeleteFunc(orphans, func(s ashlar.ShardID) bool {
			return note(&successors, slices.ContainsFunc(c.topology().Shards[s].Replicas, func(v topology.Replica) bool {
				return v.Host != host && c.replicaOn(v.Host, s).leading.Load()
			}))
		})
	}
	return downs, successors
}

// The host's beats go on without the shard, so a beat for the whole host would hide this.
func TestFollowersOfAStoppedQuietLeaderTimeOut(t *testing.T) {
	quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
		c.wantQuietAfter(0)
		leader := c.leaderOf(0)
		c.host(leader).events.put(0, event{kind: eventCall, call: func(co *core) { co.halt(c.replicaOn(leader, 0)) }})
		others := []ashlar.HostID{leader%3 + 1, (leader+1)%3 + 1}
		c.wantSameLeadersDuring(electionTicks-heartbeatTicks, others...)
		time.Sleep((electionTicks + heartbeatTicks) * c.tick)
		for _, id := range others {
			if c.replicaOn(id, 0).lead.Load() == uint32(leader) {
				t.Errorf("host %d still follows it", id)
			}
		}
		mustRead(t, c.store(), "key", "value")
	})
}

func TestQuietLeaderOutlivesAMinority(t *testing.T) {
	for _, replicas := range []int{3, 5} {
		quietCluster(t, replicas, replicas, func(t *testing.T, c *cluster) {
			for range 2 {
				c.wantQuietAfter(3 * preferTicks)
				led := c.host(1).Led()
				for id := range replicas / 2 {
					c.kill(ashlar.HostID(2 + id))
				}
				for range lagTicks + 3*watchTicks {
					time.Sleep(c.tick)
					if slices.ContainsFunc(led, func(s ashlar.ShardID) bool { return !c.replicaOn(1, s).leading.Load() }) {
						t.Fatalf("host 1 leads %v, and led %v", c.host(1).Led(), led)
					}
				}
				if lagging := c.replicaOn(1, 0).followed.Load().lagging; len(lagging) != replicas/2 {
					t.Fatalf("of %d replicas, %v lag", replicas, lagging)
				}
				for id := range replicas / 2 {
					c.start(ashlar.HostID(2 + id))
				}
			}
		})
	}
}

func TestQuietLeaderRepeatsALostRoundOfReads(t *testing.T) {
	quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
		c.wantQuietAfter(0)
		began := time.Now()
		c.setFilter(func(_, _ ashlar.HostID, m *wire.RaftMessage) bool { return m.Raft == nil || time.Now().After(began) })
		mustRead(t, c.store(), "key", "value")
		if waited := time.Since(began); waited == 0 || waited > heartbeatTicks*c.tick {
			t.Errorf("the read has waited for %v", waited)
		}
	})
}

func TestQuietShardsSurviveAFastRestartAndAMove(t *testing.T) {
	quietCluster(t, 4, 3, func(t *testing.T, c *cluster) {
		c.wantQuietAfter(0)
		c.kill(1)
		c.start(1) // before anybody misses a beat
		c.wantQuietAfter(4 * preferTicks)
		c.wantSameLeadersDuring(2*electionTicks, 1, 2, 3, 4)
		tm := c.topology().Clone()
		tm.Epoch++
		sh := &tm.Shards[0]
		sh.Leaving, sh.Moved = []topology.Replica{sh.Replicas[0]}, tm.Epoch
		sh.Replicas[0] = topology.Replica{ID: 103, Host: 4}
		c.setMap(tm)
		c.awaitVoters(101, 102, 103)
		c.wantQuietAfter(4 * preferTicks)
		mustRead(t, c.store(), "key", "value")
	})
}

func TestShardsKeepTheirHeartbeatsForAHostThatMissesTheirBeats(t *testing.T) {
	quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
		c.setFilter(func(from, to ashlar.HostID, m *wire.RaftMessage) bool { return m.Quiet == nil || from != 3 && to != 3 })
		c.wantSameLeadersDuring(2*lagTicks, 1, 2, 3)
		if n := c.stoppedClocks(); n != 0 {
			t.Errorf("%d shards are quiet", n)
		}
		if lagging := c.replicaOn(c.leaderOf(0), 0).followed.Load().lagging; len(lagging) > 0 {
			t.Errorf("%v lag", lagging)
		}
	})
}

// Raft's own record of who is active ages by its clock, which a quiet shard stops and shifts.
func TestADeadFollowerLagsInTimeAtEachPhase(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	const never = -1
	// The shard gets one write, so many ticks after the first moment at which the follower can die.
	for _, writeAt := range []int{never, 0, silenceTicks, electionTicks} {
		t.Run(fmt.Sprintf("write at %d", writeAt), func(t *testing.T) {
			quietCluster(t, 3, 3, func(t *testing.T, c *cluster) {
				time.Sleep(c.tick / 2) // look between the ticks
				for deathAt := range electionTicks {
					c.wantQuietAfter(0)
					leader := c.leaderOf(0)
					follower := leader%3 + 1
					dead := []uint64{uint64(c.replicaOn(follower, 0).id)}
					tick := 0
					for ; len(c.replicaOn(leader, 0).followed.Load().lagging) == 0 && tick < 2*lagTicks; tick++ {
						if tick == deathAt {
							c.kill(follower)
						}
						if tick == writeAt {
							mustCommit(t, c.store(), simplePut("key", "value"))
						}
						time.Sleep(c.tick)
					}
					if took := tick - deathAt; took < lagTicks-electionTicks || took > lagTicks {
						t.Errorf("dead at tick %d, it lags %d ticks later", deathAt, took)
					}
					if lagging := c.replicaOn(leader, 0).followed.Load().lagging; !slices.Equal(lagging, dead) {
						t.Errorf("%v lag, want %v", lagging, dead)
					}
					c.start(follower)
					// Rounds are equally long, so that each one has the next phase.
					time.Sleep(time.Duration(4*lagTicks-tick) * c.tick)
				}
			})
		})
	}
}
