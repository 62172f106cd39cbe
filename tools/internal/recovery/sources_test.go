package recovery

import (
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestAShardContinuesFromItsNewestSource(t *testing.T) {
	testDisasters(t, map[string]disaster{
		"only the journal": func(c *cluster) outcome {
			h := c.objects.put("a", "b").lead().put("c").remove("b")
			return outcome{shards: []Shard{h.inJournal()}, plan: []string{writeStep}, says: []string{"Reading the journal through the daemons.", "Writing shard 1."}, orders: importOrders, rows: "a c"}
		},
		"the journal of a single replica": func(c *cluster) outcome {
			c.m.Shards[1].Replicas = c.m.Shards[1].Replicas[:1]
			sh := c.objects.keepWitness().put("a").inJournal()
			sh.Exact = true
			return outcome{shards: []Shard{sh}, plan: []string{writeStep}, orders: importOrders, rows: "a"}
		},
		"a replica that has all of the journal": func(c *cluster) outcome {
			c.objects.put("a").replicaOn(1)
			c.objects.put("b").replicaOn(3)
			return outcome{shards: []Shard{c.objects.inBoth(3)}, plan: []string{continueStep(3)},
				says: []string{"Shard 1 continues from its replica on h3."}, orders: "mark, continue 1 from 13, finish", rows: "a b"}
		},
		"a replica with entries that it has not applied": func(c *cluster) outcome {
			h := c.objects.put("a")
			v, sh := h.replicaOn(2), h.inBoth(2)
			v.log(h.putUnjournaled("b"))
			sh.Index = h.index
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(2)}, orders: "mark, continue 1 from 12, finish", rows: "a b"}
		},
		"a replica that lacks one entry": func(c *cluster) outcome {
			c.objects.put("a").replicaOn(2)
			return outcome{shards: []Shard{c.objects.put("b").inJournal()}, plan: []string{"The replica on h2 is older, and is erased."}, orders: importOrders, rows: "a b"}
		},
		"the long log of a leader that was cut off": func(c *cluster) outcome {
			h := c.objects.put("a")
			h.replicaOn(2).log(h.snapshot().putUnjournaled("x", "y", "z"))
			return outcome{shards: []Shard{h.lead().put("b").inJournal()}, plan: []string{"The replica on h2 is older"}, orders: importOrders, rows: "a b"}
		},
		"a replica on a host that is offline": func(c *cluster) outcome {
			c.m.Host(3).State = topology.HostDown
			c.m.Shards[1].Leaving = []topology.Replica{{ID: replacedID, Host: 3}}
			return outcome{shards: []Shard{c.objects.put("a").inJournal()}, plan: []string{writeStep},
				losses: []string{"shard 1 has a replica on h3, which is offline"}, orders: importOrders, rows: "a"}
		},
		"a replica that cannot be compared with the journal": func(c *cluster) outcome {
			c.objects.put("a").replicaOn(2)
			c.shardStates[1] = health.Shard{Comparing: "d3 is silent"}
			return outcome{shards: []Shard{c.objects.inBoth(2)}, plan: []string{continueStep(2)},
				losses: []string{"shard 1 may be older than its journal (d3 is silent)"}, orders: "mark, continue 1 from 12, finish", rows: "a"}
		},
		"a replica that the map has forgotten": forgottenReplica,
		"the newer of two replaced replicas": func(c *cluster) outcome {
			h := c.objects.put("a")
			h.unlistedOn(2, replacedID)
			sh := h.inBoth(3)
			h.putUnjournaled("b").unlistedOn(3, replacedID+1)
			sh.Index = h.index
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(3)}, orders: "mark, continue 1 from 16 on h3, finish", rows: "a b"}
		},
		"a forgotten replica, which does not excuse a gap": func(c *cluster) outcome {
			h := c.objects.put("a")
			until := h.changed
			h.putUnjournaled("b").put("c").unlistedOn(2, forgottenID)
			sh := h.inBoth(2)
			return outcome{shards: []Shard{sh}, plan: []string{continueStep(2)},
				losses: []string{"the journal is damaged between " + stamp(until)}, orders: "mark, continue 1 from 20 on h2, finish", rows: "a b c"}
		},
		"a replaced replica from before the journal": func(c *cluster) outcome {
			h := c.objects.put("a")
			h.replicaOn(1).Applied.Session = 0
			h.put("b").trim().unlistedOn(2, replacedID).Applied.Session = 0
			return outcome{shards: []Shard{h.inReplica(2)}, plan: []string{continueStep(2)},
				losses: []string{"may be of a history that was abandoned"}, orders: "mark, continue 1 from 15 on h2, finish", rows: "a b"}
		},
		"the long log of a leader that was cut off, from before the journal": func(c *cluster) outcome {
			h := c.objects.put("a")
			cutOff := h.snapshot().putUnjournaled("x", "y", "z").unlistedOn(2, replacedID)
			listed := h.put("b").trim().replicaOn(1)
			cutOff.Applied.Session, cutOff.Term, listed.Applied.Session, listed.Term = 0, 2, 0, 3
			return outcome{shards: []Shard{h.inReplica(1)}, plan: []string{continueStep(1)}, orders: "mark, continue 1 from 11, finish", rows: "a b"}
		},
		"an offline replica from before the journal": func(c *cluster) outcome {
			c.m.Host(3).State = topology.HostDown
			c.objects.put("a").trim().replicaOn(1).Applied.Session = 0
			return outcome{shards: []Shard{c.objects.inReplica(1)}, plan: []string{continueStep(1)},
				losses: []string{"Without a journal, they may never be added"}, orders: "mark, continue 1 from 11, finish", rows: "a"}
		},
		"a part of an import that has its session row": func(c *cluster) outcome {
			v := c.objects.put("a").snapshot().putUnjournaled("x", "y").unlistedOn(2, forgottenID)
			imported := journal.Handover{From: c.objects.mark(), Imported: true}
			v.Lineage, v.Applied.Session = append(v.Lineage, imported), imported.ImportedSession()
			return outcome{shards: []Shard{c.objects.inJournal()}, plan: []string{writeStep},
				losses: []string{"a replica on h2 may have only a part of an import"}, orders: importOrders, rows: "a"}
		},
		"a forgotten replica from before the journal, after a rollback": func(c *cluster) outcome {
			c.m.Shards[1].Overridden = 1
			h := c.objects.put("a")
			h.replicaOn(1).Applied.Session = 0
			h.put("b").trim().unlistedOn(2, forgottenID).Applied.Session = 0
			return outcome{shards: []Shard{h.inReplica(2)}, plan: []string{continueStep(2)},
				losses: []string{"may be of a history that was abandoned"}, orders: fmt.Sprint("mark, continue 1 from ", forgottenID, " on h2, finish"), rows: "a b"}
		},
		"a part of an import, beside a journal": func(c *cluster) outcome {
			c.objects.put("a").snapshot().putUnjournaled("x", "y").unlistedOn(2, forgottenID).Applied.Session = 0
			return outcome{shards: []Shard{c.objects.inJournal()}, plan: []string{writeStep}, orders: importOrders, rows: "a"}
		},
		"a part of an import, beside a replica": func(c *cluster) outcome {
			h := c.objects.put("a")
			h.replicaOn(1)
			h.snapshot().putUnjournaled("x", "y").unlistedOn(2, forgottenID).Applied.Session = 0
			return outcome{shards: []Shard{h.trim().inReplica(1)}, plan: []string{continueStep(1)}, orders: "mark, continue 1 from 11, finish", rows: "a"}
		},
		"replicas that were rolled back": func(c *cluster) outcome {
			c.objects.put("a").replicaOn(2)
			c.shardStates[1] = health.Shard{JournalNewer: true}
			return outcome{shards: []Shard{c.objects.put("b").inJournal()}, plan: []string{adoptStep, "The replica on h2 is older"},
				orders: "adopt, " + importOrders, rows: "a b"}
		},
		"a replaced replica from before the journal, and no checkpoint": func(c *cluster) outcome {
			c.objects.put("a").unlistedOn(2, replacedID).Applied.Session = 0
			c.objects.remove("a").put("b").loseCheckpoints()
			return outcome{shards: []Shard{{Shard: 1, Source: fromJournal, Damaged: true}}, plan: []string{writeStep},
				losses: []string{"shard 1 has no usable checkpoint", "a replica on h2 is from before the journal"}, orders: importOrders, rows: "b"}
		},
		"nothing": func(c *cluster) outcome {
			c.objects.put("a").trim()
			return outcome{shards: []Shard{{Shard: 1, Source: fromNothing, Damaged: true}}, plan: []string{writeStep},
				losses: []string{"shard 1 has no usable checkpoint, and would start empty"}, orders: importOrders}
		},
	})
}

func forgottenReplica(c *cluster) outcome {
	h := c.objects.put("a")
	h.replicaOn(1)
	h.unlistedOn(2, replacedID)
	sh := h.inBoth(3)
	h.putUnjournaled("b").unlistedOn(3, forgottenID)
	sh.Index = h.index
	return outcome{shards: []Shard{sh}, plan: []string{continueStep(3)}, orders: "mark, continue 1 from 20 on h3, finish", rows: "a b"}
}

func TestTheRecoveryFromAReplicaCanBeRepeated(t *testing.T) {
	testInterruptions(t, forgottenReplica, "retired 1 h3|continue")
}

func replicaAt(session, reach uint64) replica {
	return replica{Replica: topology.Replica{ID: 12}, hostName: "h2", ReplicaPosition: wire.ReplicaPosition{Applied: journal.Mark{Session: session}, Reach: reach}}
}

// examine returns what the journal has of shard 1.
func (c *cluster) examine() (f *Findings, e examined) {
	f = &Findings{Map: c.m}
	var err error
	e.shard, e.warnings, e.losses, err = f.examineShard(c.Context(), c.set(), 1)
	must(c.T, err)
	return f, e
}

func TestTheChoiceBetweenJournalAndReplica(t *testing.T) {
	// Each of these changes the cluster, and returns its best replica.
	level := func(c *cluster) replica { return replicaAt(c.objects.session, c.objects.index) }
	behind := func(c *cluster) replica { return replicaAt(c.objects.session, c.objects.index-1) }
	restored := func(created time.Time, after time.Duration, best func(*cluster) replica) func(*cluster) replica {
		return func(c *cluster) replica {
			c.m.Restore = topology.Restore{Created: created, Adopted: c.objects.changed.Add(after)}
			return best(c)
		}
	}
	damaged := func(c *cluster) replica {
		c.objects.put("b").damageLast()
		return level(c)
	}
	unreadableSession := func(c *cluster) replica {
		c.objects.snapshot().lead().damageLast()
		return level(c)
	}
	superseded := func(laterSession uint64, best func(*cluster) replica) func(*cluster) replica {
		return func(c *cluster) replica {
			c.objects.snapshot().reimport().loseCheckpoints()
			v := best(c)
			v.Applied.Session += laterSession
			return v
		}
	}
	backup := time.Unix(500, 0)
	for name, test := range map[string]struct {
		best                     func(*cluster) replica
		journalNewer, useReplica bool
	}{
		"behind a journal from before a restore":          {best: restored(backup, 1, behind), useReplica: true},
		"behind a journal from the moment of a restore":   {best: restored(backup, 0, behind)},
		"behind a journal from before another recovery":   {best: restored(topology.KeepAll, 1, behind)},
		"level with a damaged journal":                    {best: damaged, useReplica: true},
		"level, and a newer session is unreadable":        {best: unreadableSession, useReplica: true},
		"behind the history before the newest":            {best: superseded(0, behind), useReplica: true},
		"outdated, but level":                             {best: level, journalNewer: true, useReplica: true},
		"outdated, and behind":                            {best: behind, journalNewer: true},
		"outdated, and level with a damaged journal":      {best: damaged, journalNewer: true},
		"outdated, and a newer session is unreadable":     {best: unreadableSession, journalNewer: true},
		"outdated, and the journal is before a restore":   {best: restored(backup, 1, level), journalNewer: true},
		"outdated, and behind the history before":         {best: superseded(0, behind), journalNewer: true},
		"outdated, and level with the history before":     {best: superseded(0, level), journalNewer: true, useReplica: true},
		"outdated, but of a later session than that ends": {best: superseded(100, behind), journalNewer: true, useReplica: true},
	} {
		withCluster(t, name, func(c *cluster) {
			c.objects.put("a")
			best := test.best(c)
			f, e := c.examine()
			if e, _ = f.newest(e, []replica{best}, test.journalNewer); (e.shard.survivor != 0) != test.useReplica {
				c.Errorf("the source is the %s", e.shard.Source)
			}
		})
	}
}

func TestAJournalOutrunsOnlyReplicasThatLackItsEnd(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		first := c.objects.session
		h := c.objects.put("a").lead().put("b")
		for _, test := range []struct {
			session, reach uint64
			want           bool
		}{{h.session, h.index, false}, {h.session, h.index - 1, true}, {first, h.index + 5, true}, {h.session + 1, 1, false}} {
			if got := outrun(c.Context(), c.set(), 1, []replica{replicaAt(test.session, test.reach)}); got != test.want {
				c.Errorf("%+v: %t", test, got)
			}
		}
	})
}

func TestARecoveryWaitsForIndexes(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a")
		all := c.stripes
		c.stripes = nil
		c.hostStates = []health.Host{{Disks: []health.Disk{{Name: "d1", Why: health.Indexing + ": 40 %"}, {Name: "d4"}}}}
		c.later(time.Minute, func() { c.hostStates, c.stripes = nil, all })
		c.mustRun(command{})
		c.expectOutput("Waiting until the indexes of these disks are rebuilt: d1.")
		c.expectRows("a")
	})
}

func TestARecoveryWaitsForAShardThatMayElectALeader(t *testing.T) {
	replicas := func(states ...health.ReplicaState) (all []health.Replica) {
		for _, state := range states {
			all = append(all, health.Replica{State: state})
		}
		return all
	}
	const votes = health.ReplicaVotes
	for name, test := range map[string]struct {
		shard                  ashlar.ShardID
		state                  health.Shard
		importing, named, wait bool
	}{
		"a majority votes":                     {shard: 1, state: health.Shard{Replicas: replicas(votes, health.ReplicaLags, health.ReplicaLost)}, wait: true},
		"half votes":                           {shard: 1, state: health.Shard{Replicas: replicas(votes, health.ReplicaDown)}},
		"one votes":                            {shard: 1, state: health.Shard{Replicas: replicas(votes, health.ReplicaLost, health.ReplicaOutdated)}},
		"one leads":                            {shard: 1, state: health.Shard{Leader: "h1"}, wait: true},
		"one leads an import":                  {shard: 1, state: health.Shard{Leader: "h1"}, importing: true},
		"another shard lacks its leader":       {shard: 0, state: health.Shard{State: "degraded"}, wait: true},
		"an unwanted shard lacks its leader":   {shard: 0, state: health.Shard{State: "degraded"}, named: true},
		"an unwanted shard is unavailable too": {shard: 0, state: health.Shard{State: "unavailable", Leader: "h1"}, named: true},
	} {
		withCluster(t, name, func(c *cluster) {
			c.shardStates[test.shard] = test.state
			if test.importing {
				c.m.Shards[1].Import = ashlar.NewID()
			}
			cmd := command{dryRun: true}
			if test.named {
				cmd.shards = []ashlar.ShardID{1}
			}
			var asked []time.Time
			c.on("shards", func() error {
				asked = append(asked, time.Now())
				return nil
			})
			report, _ := c.run(cmd)
			waited := asked[len(asked)-1].Sub(asked[0])
			if report == nil || len(report.Shards) != 1 || test.wait && waited != electionMax+pollEvery || !test.wait && waited != 0 {
				c.Errorf("it waits %v, and finds %+v", waited, report)
			}
		})
	}
}
