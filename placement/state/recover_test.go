package state

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// brokenRig has a shard of which only the replica on one host is left.
func brokenRig(t *testing.T, left ashlar.HostID) (*shardRig, topology.Replica) {
	r := newShardRig(t, 3)
	r.settle()
	r.report.Index = 100
	r.run(time.Second)
	r.report = nil
	r.run(2 * reportMax) // so that no replica is replaced
	for i := range r.hosts {
		r.hosts[i].Check, r.hosts[i].Checked = &health.Check{Leads: i == 0, Epoch: r.s.Current().Epoch}, r.s.Current().Epoch
		if host := ashlar.HostID(i + 1); host != left {
			r.hosts[i].Lost = []ashlar.ReplicaID{r.replicaOn(host)}
		}
	}
	r.run(time.Second)
	return r, topology.Replica{ID: r.replicaOn(left), Host: left}
}

// urgent returns the next map, which must be written even though many have just been.
func (r *shardRig) urgent() *topology.Map {
	r.t.Helper()
	r.s.pace.spare = 0
	m := r.s.Pending()
	if m == nil {
		r.t.Fatal("no map is written at once")
	}
	r.s.Written()
	return m
}

func (r *shardRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// wantUnchanged checks the outcome of a command that must leave the map alone. Kind 0 stands for success.
func (r *shardRig) wantUnchanged(what string, kind ashlar.Kind, err error) {
	r.t.Helper()
	if (err == nil) != (kind == 0) || err != nil && !ashlar.Is(err, kind) || r.s.Map() != r.s.Current() {
		r.t.Errorf("%s: %v, want kind %v; the map has changed: %t", what, err, kind, r.s.Map() != r.s.Current())
	}
}

var recoveryID = ashlar.ID{9}

var recoveries = map[string]func(*shardRig, ashlar.ShardID, topology.Replica) error{
	"continue": func(r *shardRig, shard ashlar.ShardID, v topology.Replica) error {
		return r.s.ContinueShard(r.now, shard, recoveryID, v.ID)
	},
	"unlisted": func(r *shardRig, shard ashlar.ShardID, v topology.Replica) error {
		return r.s.ContinueUnlisted(r.now, shard, recoveryID, v)
	},
	"import": func(r *shardRig, shard ashlar.ShardID, _ topology.Replica) error {
		return r.s.ImportShard(r.now, shard, recoveryID)
	},
}

func TestWhenARecoveryIsRejected(t *testing.T) {
	for name, begin := range recoveries {
		r, left := brokenRig(t, 3)
		r.wantUnchanged(name+", no such shard", ashlar.Invalid, begin(r, 1, left))

		r, left = brokenRig(t, 3)
		r.hosts[0].Lost, r.hosts[1].Lost = nil, nil
		r.report = &ShardReport{Index: 100, Leader: r.replicaOn(1)}
		r.run(time.Second)
		r.wantUnchanged(name+", a shard that serves", ashlar.Denied, begin(r, 0, left))

		r, left = brokenRig(t, 3)
		r.addSilentShard()
		r.run(time.Second)
		forgotten := r.s.Map().NextReplica
		r.report = &ShardReport{Shard: 1, Leader: forgotten, Voters: []ashlar.ReplicaID{forgotten}}
		r.run(time.Second)
		if name == "unlisted" {
			left.ID = forgotten
		}
		r.wantUnchanged(name+", another shard needs forgotten replicas", ashlar.Denied, begin(r, 0, left))

		r, left = brokenRig(t, 3)
		r.hosts = nil
		r.run(5 * time.Second)
		if err := begin(r, 0, left); err == nil {
			t.Errorf("%s without a host: %+v", name, r.s.Map().Shards)
		}

		r.s = New(r.s.cfg, nil, r.now)
		r.urgent()
		r.wantUnchanged(name+", no cluster", ashlar.Denied, begin(r, 0, left))
	}
}

// Another shard had only forgotten replicas, and its leader reports no more. They must block a recovery
// only while a host may have one. Otherwise two such shards block each other for ever.
func TestForgottenReplicasBlockARecoveryWhileTheyMayExist(t *testing.T) {
	holds := func(r *shardRig, shards int, forgotten ashlar.ReplicaID) {
		r.hosts[0].ShardsHeld, r.hosts[0].ReplicasBelow = shards, r.s.Map().NextReplica+forgotten
	}
	// Each changes the first host, and returns whether a forgotten replica of shard 1 may then exist.
	cases := map[string]func(*shardRig) bool{
		"has nothing":                    func(*shardRig) bool { return false },
		"has only listed replicas":       func(r *shardRig) bool { holds(r, 2, 0); return false },
		"has a forgotten one of shard 0": func(r *shardRig) bool { holds(r, 1, 1); return false },
		"has a forgotten one of shard 1": func(r *shardRig) bool { holds(r, 2, 1); return true },
		"proves that a newer map exists": func(r *shardRig) bool { holds(r, 3, 0); return true },
		"opens its store":                func(r *shardRig) bool { r.hosts[0].ReplicasBelow = 0; return true },
		"sends no heartbeat":             func(r *shardRig) bool { r.hosts = r.hosts[1:]; return true },
		"is declared lost": func(r *shardRig) bool {
			r.hosts = r.hosts[1:]
			r.run(leaderlessAfter)
			r.must(r.s.DeclareLost(r.now, []string{"h1"}))
			return false
		},
	}
	for name, begin := range recoveries {
		for state, change := range cases {
			r, left := brokenRig(t, 3)
			r.addSilentShard()
			for i := range r.hosts {
				r.hosts[i].ReplicasBelow = 1
			}
			r.hosts[2].Leaderless = []ashlar.ReplicaID{left.ID}
			r.run(time.Second)
			forgotten := r.s.Map().NextReplica
			r.report = &ShardReport{Shard: 1, Leader: forgotten, Voters: []ashlar.ReplicaID{forgotten}}
			r.run(time.Second)
			if name == "unlisted" {
				left.ID = forgotten + 1
			}
			r.report = nil
			mayHave := change(r)
			r.run(2 * leaderlessAfter)
			err := begin(r, 0, left)
			if blocked := err != nil && strings.Contains(err.Error(), "would erase them"); blocked != mayHave || !blocked && err != nil {
				t.Errorf("%s, a host %s: %v", name, state, err)
			}
		}
	}
}

func TestARecoveryKeepsPiecesAndChecksTheData(t *testing.T) {
	for name, begin := range recoveries {
		r, left := brokenRig(t, 3)
		r.hosts[0].Disks[0].Displaced.Known = true
		r.s.edit().Disks[0].Drain = true
		r.run(time.Second)
		if f := r.s.Facts(); f.Check.Pending || f.Unchecked > 0 || !f.Disks[0].Displaced.Known {
			t.Fatalf("before: %+v", f)
		}
		oldLeader := ShardReport{Index: 200, Leader: r.replicaOn(1), Bytes: 1}
		r.must(begin(r, 0, left))
		m := r.urgent()
		if want := (topology.Restore{Backup: recoveryID, Created: topology.KeepAll, Adopted: r.now}); m.Restore != want || m.Generation != uint64(r.now.UnixMicro()) {
			t.Errorf("%s: %+v in generation %d", name, m.Restore, m.Generation)
		}
		if f := r.s.Facts(); !f.Check.Pending || f.Unchecked != 3 || f.Disks[0].Displaced.Known {
			t.Errorf("%s: %+v", name, f)
		}
		r.wantUnchanged(name+" again", 0, begin(r, 0, left))

		r.report = &oldLeader
		r.run(time.Second)
		r.report = &ShardReport{Index: 5, Leader: r.shard().Replicas[0].ID, Bytes: 2}
		r.run(time.Second)
		if r.s.Facts().ShardBytes[0] != 2 {
			t.Errorf("%s: the shorter log of the new leader does not count", name)
		}
	}
}

func TestAShardContinuesFromOneReplica(t *testing.T) {
	for host := ashlar.HostID(1); host <= 3; host++ {
		r, left := brokenRig(t, host)
		r.wantUnchanged("an unknown replica", ashlar.Denied, r.s.ContinueShard(r.now, 0, recoveryID, 99))
		r.wantUnchanged("a lost replica", ashlar.Denied, r.s.ContinueShard(r.now, 0, recoveryID, r.replicaOn(host%3+1)))
		r.s.AbandonNothing(0)
		r.wantUnchanged("no survivor", 0, nil)

		before := r.s.Current()
		r.must(r.s.ContinueShard(r.now, 0, recoveryID, left.ID))
		r.s.AbandonNothing(0)
		m := r.urgent()
		want := topology.Shard{Replicas: []topology.Replica{left}, Moved: m.Epoch, Survivor: left.ID, Overridden: m.Epoch, Blind: true}
		if !reflect.DeepEqual(m.Shards[0], want) || m.Epoch != before.Epoch+1 || m.NextReplica != before.NextReplica+replicaIDGap {
			t.Errorf("%+v in epoch %d, and the next id is %d", m.Shards[0], m.Epoch, m.NextReplica)
		}
		r.run(time.Second)
		if r.shard().Survivor == 0 {
			t.Error("the recovery ends before the replica leads")
		}
		r.report = &ShardReport{Leader: left.ID, Voters: []ashlar.ReplicaID{left.ID}}
		r.run(time.Second)
		if r.shard().Survivor != 0 {
			t.Errorf("the replica leads: %+v", r.shard())
		}
	}
}

func TestASurvivorBesideForgottenReplicasSkipsEpochs(t *testing.T) {
	r, left := brokenRig(t, 3)
	r.hosts[0].Leaderless = []ashlar.ReplicaID{r.s.Map().NextReplica}
	r.run(time.Second)
	r.must(r.s.ContinueShard(r.now, 0, recoveryID, left.ID))
	if m := r.urgent(); m.Shards[0].Moved < epochGap {
		t.Errorf("%+v", m.Shards[0])
	}
}

func TestARecoveryOfAnUncomparedShardSkipsEpochs(t *testing.T) {
	for name, recoverShard := range recoveries {
		r := newPlacedRig(t, "a", hostIDs{1})
		r.hosts[0].Shards[0].Journal = health.Journal{State: health.JournalComparing, Error: "no response"}
		r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
		r.run(time.Second)
		r.must(recoverShard(r, 0, r.s.Map().Shards[0].Replicas[0]))
		if m := r.urgent(); m.Epoch < epochGap {
			t.Errorf("%s: a gateway with a forgotten map may ignore epoch %d", name, m.Epoch)
		}
	}
}

func TestAnImportEndsOnlyForItsRecovery(t *testing.T) {
	r, _ := brokenRig(t, 3)
	earlier := ashlar.ID{8}
	r.must(r.s.ImportShard(r.now, 0, earlier))
	first := r.urgent().NextReplica
	r.wantUnchanged("a survivor during an import", ashlar.Denied, r.s.ContinueShard(r.now, 0, recoveryID, r.replicaOn(1)))
	r.must(r.s.ImportShard(r.now, 0, recoveryID))
	m := r.urgent()
	sh, hosts := m.Shards[0], map[ashlar.HostID]bool{}
	for i, v := range sh.Replicas {
		hosts[v.Host] = true
		if v.ID != first+replicaIDGap+ashlar.ReplicaID(i) || v.ID >= m.NextReplica {
			t.Errorf("replica %+v after the id %d", v, first)
		}
	}
	if len(hosts) != 3 || !sh.Starting || sh.Import != recoveryID || m.Restore.Backup != earlier {
		t.Errorf("%+v, %+v", sh, m.Restore)
	}
	r.wantUnchanged("the earlier import", ashlar.Denied, r.s.Imported(0, earlier))
	r.wantUnchanged("no such shard", ashlar.Invalid, r.s.Imported(1, recoveryID))
	r.must(r.s.Imported(0, recoveryID))
	if sh := r.urgent().Shards[0]; !sh.Import.IsZero() {
		t.Errorf("%+v", sh)
	}
	r.wantUnchanged("again", 0, r.s.Imported(0, recoveryID))
}

func TestAForgottenLeaderIsHeardAfterARecovery(t *testing.T) {
	r, left := brokenRig(t, 3)
	r.must(r.s.ContinueShard(r.now, 0, recoveryID, left.ID))
	forgotten := r.urgent().NextReplica
	r.report = &ShardReport{Leader: forgotten, Voters: []ashlar.ReplicaID{forgotten}}
	r.run(time.Second)
	if !r.s.Facts().Outdated {
		t.Error("a leader with an id that the map never gave out goes unnoticed")
	}
}

func TestAnEmptyQuorumAdoptsAMap(t *testing.T) {
	c := newCrew(t)
	saved := c.m().Clone()
	for i, ago := range []time.Duration{time.Minute, time.Hour} { // too far apart for a partition
		saved.Hosts[i].State, saved.Hosts[i].Since, c.offline[i] = topology.HostDown, c.now.Add(-ago), true
	}
	c.cfg.Cluster = ashlar.ClusterID{2}
	r := &shardRig{t: t, s: New(c.cfg, nil, c.now), now: c.now}
	r.run(time.Minute)
	hb := c.beats[2]
	hb.Cluster, hb.Host, hb.Checked = saved.Cluster, 3, saved.Epoch
	_, err := r.s.Heartbeat(r.now, hb)
	r.wantUnchanged("a running host", ashlar.Unavailable, err)
	r.wantUnchanged("no formed cluster", ashlar.Invalid, r.s.Adopt(r.now, &topology.Map{Cluster: saved.Cluster}))

	r.must(r.s.Adopt(r.now, saved))
	if m := r.urgent(); m.Cluster != saved.Cluster || m.Epoch != saved.Epoch+1 || !reflect.DeepEqual(m.Groups, saved.Groups) {
		t.Fatalf("%+v", m)
	}
	if r.s.compared.done {
		t.Error("the map counts as compared with the one on the data disks")
	}
	r.hosts = []Heartbeat{hb}
	r.run(time.Second)
	if f, m := r.s.Facts(), r.s.Map(); !slices.Equal(m.Disks, saved.Disks) || m.Hosts[5].State != topology.HostUp || len(f.Suspected) > 0 || f.Unchecked != 4 {
		t.Errorf("%+v\n%+v", m, f)
	}
	other := saved.Clone()
	other.Cluster = ashlar.ClusterID{3}
	r.wantUnchanged("another cluster", ashlar.Denied, r.s.Adopt(r.now, other))
}

func TestAnOlderQuorumLearnsOfARestore(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	saved := r.s.Current().Clone()
	saved.Restore.Run = ashlar.ID{4}
	r.wantUnchanged("a map without changes", 0, r.s.Adopt(r.now, saved))
	saved.Generation++
	r.must(r.s.Adopt(r.now, saved))
	if r.s.Map().Restore.Run != saved.Restore.Run {
		t.Errorf("%+v", r.s.Map().Restore)
	}
}

func TestAnOlderQuorumListsTheReplicasThatHostsHave(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	found := r.s.Current().Clone()
	forgotten := topology.Replica{ID: found.NextReplica, Host: 3}
	found.Shards[0].Leaving = []topology.Replica{forgotten}
	r.report.Voters = []ashlar.ReplicaID{r.replicaOn(1), r.replicaOn(2), forgotten.ID}
	r.run(time.Second)
	r.must(r.s.Adopt(r.now, found))
	if !slices.Contains(r.s.Map().Shards[0].Replicas, forgotten) {
		t.Errorf("%+v", r.s.Map().Shards[0])
	}
}

func TestAnUnfinishedRecoveryKeepsItsPieces(t *testing.T) {
	r, left := brokenRig(t, 3)
	r.must(r.s.ContinueShard(r.now, 0, recoveryID, left.ID))
	r.urgent()
	u := topology.Unfinished{ID: ashlar.ID{7}}
	for _, u.Server = range []string{"s1", "s2"} {
		r.must(r.s.MarkUnfinished(u))
		if r.urgent().Restore.Unfinished != u {
			t.Errorf("%+v", r.s.Map().Restore)
		}
		r.wantUnchanged("again", 0, r.s.MarkUnfinished(u))
	}
	r.wantUnchanged("a release", ashlar.Denied, r.s.Release(recoveryID))
	r.s.ClearUnfinished(u.ID)
	r.urgent()
	r.must(r.s.Release(recoveryID))
}

func TestARestoreWaitsForItsHosts(t *testing.T) {
	c := newCrew(t)
	saved, backup := c.m(), ashlar.ID{1}
	c.s = New(c.cfg, nil, c.now)
	c.must(c.s.Restore(c.now, c.now, backup, recoveryID, saved))
	if m := c.m(); m.Generation != uint64(c.now.UnixMicro()) || len(m.Shards) > 0 {
		t.Errorf("generation %d with the shards %+v", m.Generation, m.Shards)
	}
	c.offline[5] = true
	c.pass(time.Second)
	if err := c.s.Restored(backup); !ashlar.Is(err, ashlar.Denied) || c.s.Facts().Forming != "a backup is being restored: 5 of 6 hosts are here" {
		t.Errorf("%q: %v", c.s.Facts().Forming, err)
	}
	clear(c.offline)
	c.pass(time.Second)
	if m := c.m(); c.s.Facts().Forming != "a backup is being restored" || len(m.Shards) != 1 || len(m.Disks) != len(saved.Disks) {
		t.Errorf("%q: %+v", c.s.Facts().Forming, m)
	}
}

func TestARestoreSaysWhyItCannotPlaceTheShards(t *testing.T) {
	c := newCrew(t)
	saved := c.m()
	c.cfg.ExpectHosts = 0 // so the layout is tried without a host
	c.s = New(c.cfg, nil, c.now)
	c.must(c.s.Restore(c.now, c.now, ashlar.ID{1}, recoveryID, saved))
	c.s.Tick(c.now)
	_, err := layout.Replicas(nil, len(saved.Shards), 1)
	if got := c.s.Facts().Forming; err == nil || got != Reason(err) || c.s.Map().Laid() {
		t.Errorf("without a host: %q, want the reason of %v", got, err)
	}
	c.pass(time.Second)
	if got := c.s.Facts().Forming; got != "a backup is being restored" || !c.s.Map().Laid() {
		t.Errorf("with hosts: %q", got)
	}
}

func TestTheNameInACertificateIsKeptIfItDiffers(t *testing.T) {
	r := newShardRig(t, 1)
	for _, c := range []struct{ sent, kept string }{{"other", "other"}, {"", "other"}, {"h1", ""}} {
		r.hosts[0].Certified = c.sent
		r.run(time.Second)
		if r.s.Map().Hosts[0].Certified != c.kept {
			t.Errorf("after %q the map has %q", c.sent, r.s.Map().Hosts[0].Certified)
		}
	}
}

func TestAHostKeepsPiecesForAReplacedReplica(t *testing.T) {
	for name, test := range map[string]struct {
		created time.Time
		ahead   time.Duration
	}{
		"nothing is kept":   {},
		"its clock is slow": {ahead: -time.Hour},
		"its clock is fast": {ahead: time.Hour},
		"after a recovery":  {created: topology.KeepAll},
		"after a restore":   {created: time.Unix(1e9, 0)},
	} {
		r := newShardRig(t, 3)
		r.settle()
		r.run(compareMax)
		earlier := topology.Restore{Backup: recoveryID, Created: test.created}
		r.s.edit().Restore = earlier
		asked := r.now
		r.hosts[0].KeepBefore = asked.Add(test.ahead)
		r.run(time.Second)
		if !test.created.IsZero() {
			if got := r.s.Map().Restore; got != earlier {
				t.Errorf("%s: before the release, the map has %+v", name, got)
			}
			r.must(r.s.Release(recoveryID))
			r.run(time.Second)
		}
		m := r.s.Current()
		if !m.Restore.KeepsForReplica() || m.Restore.Adopted.Before(asked) || m.Restore.Adopted.Before(r.hosts[0].KeepBefore) {
			t.Errorf("%s: the map has %+v", name, m.Restore)
		}
		r.run(time.Second)
		if r.s.Current().Restore != m.Restore {
			t.Errorf("%s: a repeated request changes the map", name)
		}
		r.hosts[1].KeepBefore = m.Restore.Adopted.Add(time.Minute)
		r.run(time.Second)
		if !r.s.Current().Restore.Adopted.Equal(r.hosts[1].KeepBefore) {
			t.Errorf("%s: after a later request, the map has %+v", name, r.s.Current().Restore)
		}
		r.must(r.s.Release(r.s.Current().Restore.Backup))
		r.run(time.Second)
		if r.s.Current().Restore.KeepsForReplica() {
			t.Errorf("%s: a request that was released keeps the pieces again", name)
		}
		r.s.keepUnreferenced(r.now, recoveryID)
		r.run(time.Second)
		if r.s.Current().Restore.Backup != recoveryID {
			t.Errorf("%s: a later recovery has %+v", name, r.s.Current().Restore)
		}
	}
}

func TestOnlyARecoveryWithoutRowsIsTakenOver(t *testing.T) {
	r, _ := brokenRig(t, 3)
	withRows := topology.Unfinished{ID: ashlar.ID{3}}
	for _, u := range []topology.Unfinished{{ID: ashlar.ID{1}, NoRows: true}, {ID: ashlar.ID{2}, NoRows: true}, withRows} {
		r.must(r.s.MarkUnfinished(u))
		if r.urgent().Restore.Unfinished != u {
			t.Errorf("the map names %+v, want %+v", r.s.Map().Restore.Unfinished, u)
		}
	}
	for _, noRows := range []bool{false, true} {
		r.wantUnchanged("another", ashlar.Denied, r.s.MarkUnfinished(topology.Unfinished{ID: ashlar.ID{4}, NoRows: noRows}))
	}
}
