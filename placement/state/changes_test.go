package state

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

type hostIDs = []ashlar.HostID

// newPlacedRig has a host for each of the places "zone/rack", and a shard on each list of hosts. Replicas are
// numbered from 1 in that order. The first host reports for all leaders.
func newPlacedRig(t *testing.T, places string, shards ...hostIDs) *shardRig {
	r, code := &shardRig{t: t, now: time.Unix(2e9, 0)}, ashlar.Code{K: 1}
	m := &topology.Map{
		Cluster: ashlar.ClusterID{1}, Epoch: 1, NextHost: 1, NextReplica: 1, Groups: []topology.Group{{Disks: []topology.DiskNum{0}}},
		Disks:    []topology.Disk{{ID: diskID("d"), Host: 1, Name: "h1/d"}},
		Settings: topology.Settings{Large: code, Small: code, DownAfter: 3 * time.Second, OutAfter: time.Hour},
	}
	for place := range strings.FieldsSeq(places) {
		r.join(fmt.Sprint("h", m.NextHost))
		hb := &r.hosts[len(r.hosts)-1]
		hb.Zone, hb.Rack, _ = strings.Cut(place, "/")
		m.Hosts = append(m.Hosts, topology.Host{ID: m.NextHost, Name: hb.Name, Boot: hb.Boot})
		m.NextHost++
	}
	r.hosts[0].Disks = []Disk{{ID: diskID("d"), Name: "h1/d", Bytes: 1 << 30}}
	for _, hosts := range shards {
		sh := topology.Shard{Moved: 1}
		for _, host := range hosts {
			sh.Replicas = append(sh.Replicas, topology.Replica{ID: m.NextReplica, Host: host})
			m.NextReplica++
		}
		m.Shards = append(m.Shards, sh)
	}
	r.s = New(Config{}, m, r.now)
	r.run(time.Second)
	r.settleAll()
	return r
}

// settleAll has the leaders report the map's lists as the voters.
func (r *shardRig) settleAll() {
	r.hosts[0].Shards = nil
	for i, sh := range r.s.Current().Shards {
		report := ShardReport{Shard: ashlar.ShardID(i), Leader: sh.Replicas[0].ID}
		for _, v := range sh.Replicas {
			report.Voters = append(report.Voters, v.ID)
		}
		r.hosts[0].Shards = append(r.hosts[0].Shards, report)
	}
	r.run(time.Second)
}

func (r *shardRig) silence(names ...string) {
	r.hosts = slices.DeleteFunc(r.hosts, func(hb Heartbeat) bool { return slices.Contains(names, hb.Name) })
	r.run(3500 * time.Millisecond)
}

func (r *shardRig) markOut(name string) {
	r.hosts = slices.DeleteFunc(r.hosts, func(hb Heartbeat) bool { return hb.Name == name })
	r.s.setHostState(int(r.s.hostNamed(name).ID-1), topology.HostOut, r.now)
	r.run(500 * time.Millisecond)
}

func (r *shardRig) placed() (all []hostIDs) {
	for _, sh := range r.s.Map().Shards {
		var hosts hostIDs
		for _, v := range sh.Replicas {
			hosts = append(hosts, v.Host)
		}
		all = append(all, hosts)
	}
	return all
}

func TestFewShardsChangeAtOnce(t *testing.T) {
	growing := newPlacedRig(t, "a b", slices.Repeat([]hostIDs{{1}}, changesMax+2)...)
	healing := newPlacedRig(t, "a b c d", slices.Repeat([]hostIDs{{1, 2, 3}}, changesMax+2)...)
	healing.markOut("h3")
	for _, r := range []*shardRig{growing, healing} {
		for _, want := range []int{changesMax, 2} {
			r.run(time.Second)
			if n := len(slices.DeleteFunc(slices.Clone(r.s.Map().Shards), func(sh topology.Shard) bool { return !sh.Changing() })); n != want {
				t.Errorf("%d shards change, want %d: %v", n, want, r.placed())
			}
			r.settleAll()
		}
	}
}

func TestWhereAReplicaIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		places string // the replica on the third is replaced
		shards []hostIDs
		want   hostIDs
	}{
		"another zone":         {"a/1 b c a/2 d", []hostIDs{{1, 2, 3}}, hostIDs{1, 2, 5}},
		"another rack":         {"a/1 b c a/1 a/2", []hostIDs{{1, 2, 3}}, hostIDs{1, 2, 5}},
		"fewer replicas":       {"a b c c c", []hostIDs{{1, 2, 3}, {1, 2, 4}}, hostIDs{1, 2, 5}},
		"the first host":       {"a b c c c", []hostIDs{{1, 2, 3}}, hostIDs{1, 2, 4}},
		"it led":               {"a b c c", []hostIDs{{3, 1, 2}}, hostIDs{1, 4, 2}},
		"the next leads fewer": {"a b c c", []hostIDs{{3, 1, 2}, {1, 2, 4}}, hostIDs{2, 1, 4}},
	} {
		r := newPlacedRig(t, c.places, c.shards...)
		r.markOut("h3")
		if got := r.placed()[0]; !slices.Equal(got, c.want) || r.shard().Moved != r.s.Current().Epoch {
			t.Errorf("%s: %+v in epoch %d, want the hosts %v", name, r.shard(), r.s.Current().Epoch, c.want)
		}
	}
}

func TestANewReplicaThatIsLostIsReplacedAgain(t *testing.T) {
	r := newPlacedRig(t, "a b c d e", hostIDs{1, 2, 3})
	_, err := r.s.Move(r.now, 0, "h2", "h4")
	r.must(err)
	r.markOut("h4")
	if !slices.Equal(r.placed()[0], hostIDs{1, 5, 3}) {
		t.Errorf("the target of a move: %+v", r.shard())
	}

	r = newPlacedRig(t, "a b c d", hostIDs{1, 3})
	r.markOut("h2")
	if !slices.Equal(r.placed()[0], hostIDs{1, 3, 4}) || r.shard().Joining != r.replicaOn(4) {
		t.Errorf("one that was being added: %+v", r.shard())
	}

	r = newPlacedRig(t, "a", hostIDs{1})
	r.join("h2")
	r.join("h3")
	for _, hb := range r.hosts[1:] { // without a tick, which would add a replica
		_, err = r.s.Heartbeat(r.now, hb)
		r.must(err)
	}
	_, err = r.s.Move(r.now, 0, "h1", "h2")
	r.must(err)
	r.markOut("h2")
	if !slices.Equal(r.placed()[0], hostIDs{3}) {
		t.Errorf("the only one: %+v", r.shard())
	}
}

func TestNoVoterIsReplacedDuringAChange(t *testing.T) {
	r := newPlacedRig(t, "a b c d e", hostIDs{1, 2, 3})
	_, err := r.s.Move(r.now, 0, "h2", "h4")
	r.must(err)
	r.markOut("h3")
	if !slices.Equal(r.placed()[0], hostIDs{1, 4, 3}) {
		t.Errorf("%+v", r.shard())
	}
}

func TestAReplicaThatIsWithdrawnLeavesLikeAnyOther(t *testing.T) {
	r := newPlacedRig(t, "a b", hostIDs{1})
	r.hosts[0].Shards[0].Learners = []ashlar.ReplicaID{2}
	r.markOut("h2")
	want := topology.Shard{Replicas: []topology.Replica{{ID: 1, Host: 1}}, Leaving: []topology.Replica{{ID: 2, Host: 2}}, Moved: r.s.Current().Epoch}
	if !reflect.DeepEqual(*r.shard(), want) {
		t.Errorf("%+v, want %+v", r.shard(), want)
	}
}

func TestTheShardsAreImprovedStepByStep(t *testing.T) {
	for name, c := range map[string]struct {
		places       string
		shards, want []hostIDs
	}{
		"a better zone":      {"a a b c", []hostIDs{{3, 1, 2}}, []hostIDs{{3, 4, 2}}},
		"one replica fewer":  {"a b c c", []hostIDs{{1, 2, 3}}, []hostIDs{{1, 2, 3}}},
		"two replicas fewer": {"a b c c", []hostIDs{{1, 2, 3}, {2, 1, 3}}, []hostIDs{{1, 2, 4}, {2, 1, 3}}},
		"one leader fewer":   {"a b c", []hostIDs{{2, 1, 3}, {2, 1, 3}, {1, 2, 3}, {3, 1, 2}}, []hostIDs{{2, 1, 3}, {2, 1, 3}, {1, 2, 3}, {3, 1, 2}}},
		"two leaders fewer":  {"a b c", []hostIDs{{1, 2, 3}, {1, 2, 3}}, []hostIDs{{2, 1, 3}, {1, 2, 3}}},
	} {
		r := newPlacedRig(t, c.places, c.shards...)
		r.run(improveEvery - 2500*time.Millisecond)
		if !reflect.DeepEqual(r.placed(), c.shards) {
			t.Errorf("%s, too early: %v", name, r.placed())
		}
		r.run(500 * time.Millisecond)
		if !reflect.DeepEqual(r.placed(), c.want) {
			t.Errorf("%s: %v, want %v", name, r.placed(), c.want)
		}
	}
	r := newPlacedRig(t, "a b c", slices.Repeat([]hostIDs{{1, 2, 3}}, 3)...)
	r.run(2*improveEvery - 2500*time.Millisecond)
	if r.s.firsts()[1] != 2 {
		t.Errorf("more than one step in %v: %v", improveEvery, r.placed())
	}
}

func TestWhenAMoveIsRejected(t *testing.T) {
	lags := func(id ashlar.ReplicaID) func(*shardRig) {
		return func(r *shardRig) { r.hosts[0].Shards[0].Lagging = []ashlar.ReplicaID{id} }
	}
	for name, c := range map[string]struct {
		set      func(*shardRig)
		shard    ashlar.ShardID
		from, to string
		says     string
	}{
		"no such shard":      {nil, 1, "h3", "h4", "there are 1 shards"},
		"no such host":       {nil, 0, "h3", "h9", `no host "h9"`},
		"no replica":         {nil, 0, "h4", "h5", "h4 holds no replica"},
		"the leader's host":  {nil, 0, "h3", "h1", "h1 holds a replica of it already"},
		"it has moved":       {nil, 0, "h4", "h1", "<nil>"},
		"a crowded zone":     {nil, 0, "h3", "h5", "where another replica of it is"},
		"another lags":       {lags(2), 0, "h3", "h4", "its replica on h2 lags"},
		"itself lags":        {lags(3), 0, "h3", "h4", "<nil>"},
		"an offline target":  {func(r *shardRig) { r.silence("h4") }, 0, "h3", "h4", "h4 is down"},
		"another is offline": {func(r *shardRig) { r.silence("h2") }, 0, "h3", "h4", "its replica on h2 does not respond"},
		"a partition":        {func(r *shardRig) { r.silence("h3", "h5") }, 0, "h3", "h4", "a cut network is suspected"},
		"a learner":          {func(r *shardRig) { r.hosts[0].Shards[0].Learners = []ashlar.ReplicaID{3} }, 0, "h3", "h4", "no leader that confirms"},
	} {
		r := newPlacedRig(t, "a b c c a", hostIDs{1, 2, 3})
		if c.set != nil {
			c.set(r)
			r.run(500 * time.Millisecond)
		}
		if _, err := r.s.Move(r.now, c.shard, c.from, c.to); !strings.Contains(fmt.Sprint(err), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWhatHealthLearnsOfAShard(t *testing.T) {
	r := newPlacedRig(t, "a b c c", hostIDs{1, 2, 3})
	_, err := r.s.Move(r.now, 0, "h3", "h4")
	r.must(err)
	report := &r.hosts[0].Shards[0]
	want := func(when string, leaving health.ReplicaState) {
		t.Helper()
		r.run(500 * time.Millisecond)
		f, states := r.s.Facts(), map[ashlar.ReplicaID]health.ReplicaState{1: health.ReplicaLeads, 3: leaving, 4: health.ReplicaJoins}
		if !reflect.DeepEqual(f.Replicas, states) || !f.NotVoting[4] || f.Journals[0] != report.Journal {
			t.Errorf("%s: %v, not voting %v, journals %+v", when, f.Replicas, f.NotVoting, f.Journals)
		}
	}
	report.Journal = health.Journal{State: health.JournalComplete, Lag: time.Second}
	want("a move", health.ReplicaVotes)
	report.Lagging = []ashlar.ReplicaID{3}
	want("the leaving one lags", health.ReplicaLags)
	r.hosts[2].Lost = []ashlar.ReplicaID{3}
	want("it is lost", health.ReplicaLost)

	report.Journal.State = health.JournalNewer
	r.run(500 * time.Millisecond)
	r.hosts[0].Shards = []ShardReport{{Shard: 1}} // of a shard that the map lacks
	r.run(reportMax)
	if len(r.s.Facts().Held) != 1 {
		t.Error("a report expires early")
	}
	r.run(500 * time.Millisecond)
	if len(r.s.Facts().Held) != 0 {
		t.Error("an old report holds the shard back")
	}
	r.run(leaderlessAfter - reportMax - 500*time.Millisecond)
	if len(r.s.Facts().Leaderless) != 0 {
		t.Error("an election has too little time")
	}
}

func TestAShardWithoutHostsCountsOnce(t *testing.T) {
	r := newPlacedRig(t, "a b c", hostIDs{1, 2, 3})
	r.markOut("h2")
	r.markOut("h3")
	if r.s.Facts().NoSeat != 1 {
		t.Errorf("%d shards lack a host", r.s.Facts().NoSeat)
	}
}

func TestIDsPassAForgottenReplicaThatNoShardNeeds(t *testing.T) {
	r := newPlacedRig(t, "a b c", hostIDs{1, 2, 3})
	r.hosts[1].Leaderless = []ashlar.ReplicaID{7}
	r.run(time.Second)
	if r.s.Map().NextReplica <= 7 {
		t.Errorf("the next id is %d", r.s.Map().NextReplica)
	}
}

func TestAnIdleShardCostsNoMap(t *testing.T) {
	r := newPlacedRig(t, "a", hostIDs{1})
	r.hosts[0].Shards[0].Index = 40
	r.run(time.Second)
	r.s.RecordCommitted()
	r.run(time.Second)
	r.s.RecordCommitted()
	r.wantUnchanged("the same index", 0, nil)
}

func TestCommittedIndexesAreRecordedHourly(t *testing.T) {
	r := newPlacedRig(t, "a", hostIDs{1})
	r.s.RecordCommitted()
	r.hosts[0].Shards[0].Index = 40
	r.run(recordEvery - tick)
	if r.shard().Committed != 0 {
		t.Errorf("before the hour: %+v", r.shard())
	}
	r.run(tick)
	if r.shard().Committed != 40 {
		t.Errorf("after it: %+v", r.shard())
	}
}

func TestAnAcceptedRollbackIsChecked(t *testing.T) {
	for state, blind := range map[health.JournalState]bool{health.JournalNewer: false, health.JournalComparing: true} {
		r := newPlacedRig(t, "a", hostIDs{1})
		r.hosts[0].Shards[0].Journal, r.hosts[0].Shards[0].Index = health.Journal{State: state, Error: "why"}, 9
		r.hosts[0].Checked = r.s.Current().Epoch
		r.run(time.Second)
		r.must(r.s.AcceptRollback(r.now, 0, recoveryID))
		m, f := r.urgent(), r.s.Facts()
		if sh := m.Shards[0]; sh.Blind != blind || sh.Overridden != m.Epoch || m.Epoch < epochGap || f.Unchecked != 1 || len(f.Held) > 0 {
			t.Errorf("state %d: %+v in epoch %d, %+v", state, sh, m.Epoch, f)
		}
	}
}

func TestEachCommandToContinueIsObeyedOnce(t *testing.T) {
	r := newPlacedRig(t, "a", hostIDs{1})
	var last ashlar.Epoch
	for range 2 {
		r.hosts[0].Shards[0].Journal = health.Journal{State: health.JournalNewer, Overridden: last}
		r.run(time.Second)
		r.must(r.s.AcceptRollback(r.now, 0, recoveryID))
		r.hosts[0].Shards[0].Journal.State = health.JournalComplete
		r.run(time.Second)
		if r.shard().Obeyed {
			t.Fatalf("a report from before the command counts: %+v", r.shard())
		}
		last = r.shard().Overridden
		r.hosts[0].Shards[0].Journal.Overridden = last
		r.run(time.Second)
		if !r.shard().Obeyed {
			t.Fatalf("the command still applies: %+v", r.shard())
		}
	}
}
