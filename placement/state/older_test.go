package state

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// laterChanges are what a quorum can do after a snapshot. Each makes a map that the snapshot's lacks.
var laterChanges = map[string]func(m *topology.Map){
	"a shard is added": func(m *topology.Map) {
		m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: m.NextReplica, Host: 1}}})
		m.NextReplica++
	},
	"a replica is replaced": func(m *topology.Map) {
		m.Shards[0].Replicas[0].ID = m.NextReplica
		m.NextReplica++
	},
	"a disk takes a position": func(m *topology.Map) {
		m.Disks = append(m.Disks, topology.Disk{ID: diskID("e"), Host: 1, Name: "h1/e", Bytes: 1 << 30})
		m.Groups[0].Disks[0], m.Groups[0].Moved = topology.DiskNum(len(m.Disks)-1), m.Epoch
	},
	"a setting changes":    func(m *topology.Map) { m.Settings.OutAfter, m.Revised = time.Hour, m.Epoch },
	"a shard is recovered": func(m *topology.Map) { m.Generation++ },
}

func TestAnOlderQuorumTakesEveryLaterChange(t *testing.T) {
	var names []string
	for name := range laterChanges {
		names = append(names, name)
	}
	slices.Sort(names)
	for subset := 1; subset < 1<<len(names); subset++ {
		r := newShardRig(t, 1)
		r.settle()
		saved := r.s.Current().Clone()
		var made []string
		for i, name := range names {
			if subset&(1<<i) != 0 {
				saved.Epoch++
				laterChanges[name](saved)
				made = append(made, name)
			}
		}
		// The old quorum passes the saved epoch by restarts alone.
		for r.s.Current().Epoch <= saved.Epoch {
			r.hosts[0].Boot[0]++
			r.run(time.Second)
		}
		if !r.s.Current().LacksChangesOf(saved) {
			t.Fatalf("%q: the old map passes for the newer one", made)
		}
		if err := r.s.Adopt(r.now, saved); err != nil {
			t.Fatal(err)
		}
		m := r.s.Pending()
		if m.LacksChangesOf(saved) || m.Settings != saved.Settings || !slices.Equal(m.Groups[0].Disks, saved.Groups[0].Disks) {
			t.Errorf("%q: the map has %+v, the disks had %+v", made, m.Mark(), saved.Mark())
		}
		for i, sh := range saved.Shards {
			if !slices.Equal(m.Shards[i].Replicas, sh.Replicas) {
				t.Errorf("%q: shard %d has the replicas %v, and hosts would erase %v", made, i, m.Shards[i].Replicas, sh.Replicas)
			}
		}
	}
}

func TestAQuorumTakesNoCommandToContinueFromASavedMap(t *testing.T) {
	for _, empty := range []bool{false, true} {
		r := newShardRig(t, 1)
		r.settle()
		saved := r.s.Current().Clone()
		saved.Epoch++
		laterChanges["a shard is added"](saved)
		for i := range saved.Shards {
			saved.Shards[i].Overridden, saved.Shards[i].Blind = saved.Epoch, true
		}
		if empty {
			r.s = New(r.s.cfg, &topology.Map{Cluster: ashlar.ClusterID{9}}, r.now)
		}
		r.must(r.s.Adopt(r.now, saved))
		shards := r.s.Pending().Shards
		if len(shards) != 2 || slices.ContainsFunc(shards, func(sh topology.Shard) bool { return sh.Overridden != 0 || sh.Blind }) {
			t.Errorf("an empty quorum: %t; the shards are %+v", empty, shards)
		}
	}
}

// What a host said under the old map must not make a disk safe to pull.
func TestDrainFromTheSavedMapWaitsForANewReport(t *testing.T) {
	r := newShardRig(t, 1)
	r.hosts[0].Disks[0].Displaced.Known = true
	r.settle()
	r.hosts[0].Seen = r.s.Current().Epoch
	r.run(2 * time.Second)
	saved := r.s.Current().Clone()
	saved.Epoch++
	laterChanges["a disk takes a position"](saved)
	saved.Disks[0].Drain = true
	if !r.s.Facts().Disks[0].Displaced.Known {
		t.Fatal("the host has not reported the disk")
	}
	if err := r.s.Adopt(r.now, saved); err != nil || r.s.Facts().Disks[0].Displaced.Known {
		t.Errorf("the disk counts as empty: %v", err)
	}
}

// Otherwise the orphan search would wait for it for ever.
func TestDiskThatTheOlderQuorumReplacedStaysReplaced(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	saved := r.s.Current().Clone()
	saved.Epoch++
	laterChanges["a shard is added"](saved)
	r.hosts[0].Disks[0].ID = diskID("successor")
	r.run(2 * time.Second)
	if err := r.s.Adopt(r.now, saved); err != nil {
		t.Fatal(err)
	}
	if m := r.s.Pending(); m.Host(m.Disks[0].Host) != nil || m.Disks[0].Name == m.Disks[1].Name {
		t.Errorf("the replaced disk is back: %+v", m.Disks)
	}
}

// The older quorum never knew the disk, so it could not count it as replaced.
func TestForgottenDiskWithANamesakeIsReplacedOnceItIsFree(t *testing.T) {
	for _, hasPosition := range []bool{false, true} {
		r := newShardRig(t, 1)
		r.settle()
		saved := r.s.Current().Clone()
		saved.Epoch++
		laterChanges["a shard is added"](saved)
		forgotten := topology.DiskNum(len(saved.Disks))
		saved.Disks = append(saved.Disks, topology.Disk{
			ID: diskID("forgotten"), Host: saved.Disks[0].Host, Name: saved.Disks[0].Name, Bytes: 1 << 30, State: topology.DiskOut,
		})
		if hasPosition {
			saved.Groups[0].Disks[0] = forgotten
		}
		if err := r.s.Adopt(r.now, saved); err != nil {
			t.Fatal(err)
		}
		r.run(3 * time.Second)
		m := r.s.Current()
		if replaced := m.Host(m.Disks[forgotten].Host) == nil; replaced == hasPosition || !m.Live(0) {
			t.Errorf("with a position: %t; disks: %+v", hasPosition, m.Disks)
		}
	}
}

func TestOnlyAHostWithTheCurrentMapShowsAnOlderQuorum(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.report.Journal.State = health.JournalMapNewer
	r.run(2 * time.Second)
	if r.s.forgotReplicas() {
		t.Fatal("a host that lags makes the quorum outdated")
	}
	r.hosts[0].Seen = r.s.Current().Epoch
	r.run(2 * time.Second)
	if !r.s.forgotReplicas() || !topology.KeepsAll(r.s.Current().Restore.Created) {
		t.Fatalf("outdated: %t, pieces are kept since %v", r.s.forgotReplicas(), r.s.Current().Restore.Created)
	}
	if err := r.s.AcceptRollback(r.now, 0, ashlar.NewID()); err != nil || r.s.Pending().Shards[0].Overridden == 0 {
		t.Errorf("the operator cannot give up the map on the disks: %v", err)
	}
}

func TestEpochsContinueAfterThatOfTheJournal(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	saved := r.s.Current().Epoch + 10
	r.report.Journal.MapEpoch = saved
	r.run(time.Second)
	if r.s.Current().Epoch <= saved {
		t.Errorf("epoch %d, but a gateway may have seen %d", r.s.Current().Epoch, saved)
	}
}

func TestOnlyOperatorsReviseTheMap(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	was := r.s.Current().Mark()
	r.hosts[1].Boot[0]++
	r.run(time.Second)
	if r.s.Current().Mark() != was {
		t.Errorf("a restart moves the mark from %+v to %+v", was, r.s.Current().Mark())
	}
	r.s.Revoke(r.now, "gateway", "stolen")
	r.run(time.Second)
	if r.s.Current().Revised <= was.Revised {
		t.Error("a revocation does not move the mark")
	}
}

// The stored result of the data check is from before the restart, and may have any epoch.
func TestANewLeaderChecksADiskThatItHasNotHeardGo(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		for ahead := range ashlar.Epoch(6) {
			r := newShardRig(t, 1)
			r.settle()
			r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch + ahead}
			r.s = New(r.s.cfg, r.s.Current(), r.now)
			if restarted {
				r.hosts[0].Boot[0]++
			}
			r.run(time.Second)
			if got, want := r.s.check.pending(), restarted || ahead > 0; got != want {
				t.Errorf("restarted %t, last check %d epochs ahead: pending %t", restarted, ahead, got)
			}
		}
	}
}

func TestTheCheckOfAnUnheardDiskOutlastsALeader(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
	pendingAtNextLeader := func() bool {
		r.s = New(r.s.cfg, r.s.Current(), r.now)
		r.run(time.Second)
		return r.s.check.pending()
	}
	r.hosts[0].Boot[0]++
	for leader := range 2 {
		if !pendingAtNextLeader() {
			t.Fatalf("leader %d runs no check", leader)
		}
	}
	r.run(lateRowsMax)
	r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
	r.run(2 * time.Second)
	if pendingAtNextLeader() {
		t.Error("the next leader repeats a check that has ended")
	}
}

// The map on the disks may lack a move of a replica too. A recovery of another shard must not reuse
// its id, and the shard must get its third replica back.
func TestShardWithAForgottenReplicaHealsAfterAnImport(t *testing.T) {
	r := newShardRig(t, 3)
	for i := range r.hosts {
		r.hosts[i].Check = &health.Check{}
	}
	r.settle()
	m := r.s.edit()
	m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: m.NextReplica, Host: 2}}, Moved: 1})
	r.hosts[1].Lost = []ashlar.ReplicaID{m.NextReplica}
	m.NextReplica++
	swapped, forgotten := r.replicaOn(3), m.NextReplica
	r.report.Voters[slices.Index(r.report.Voters, swapped)] = forgotten
	r.hosts[2].Lost = []ashlar.ReplicaID{swapped}
	voters := r.report.Voters
	r.report.Voters = []ashlar.ReplicaID{r.report.Leader, forgotten, forgotten + 1}
	r.run(2 * leaderlessAfter)
	if err := r.s.ImportShard(r.now, 1, ashlar.NewID()); !ashlar.Is(err, ashlar.Denied) {
		t.Fatalf("an import that erases the majority of another shard: %v", err)
	}
	r.report.Voters = voters
	r.run(time.Second)
	before := r.s.Current().Epoch
	if err := r.s.ImportShard(r.now, 1, ashlar.NewID()); err != nil {
		t.Fatal(err)
	}
	if m := r.s.Pending(); m.Shards[1].Replicas[0].ID <= forgotten || m.Shards[0].Moved <= before {
		t.Errorf("replica %d exists, but after epoch %d the shards are %+v", forgotten, before, m.Shards)
	}
	r.run(time.Second)
	if r.replicaOn(3) == swapped {
		t.Errorf("the erased replica is not replaced: %+v", r.shard())
	}
}
