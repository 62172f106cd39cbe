package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// shardRig is a cluster with one shard, whose leader the test plays.
type shardRig struct {
	t     *testing.T
	s     *Machine
	now   time.Time
	hosts []Heartbeat // those that run
	// report is sent by the first host, unless it is nil.
	report *ShardReport
}

func newShardRig(t *testing.T, hosts int) *shardRig {
	r := &shardRig{t: t, now: time.Unix(2e9, 0)}
	code := ashlar.Code{K: 1}
	r.s = New(Config{Cluster: ashlar.ClusterID{1}, Shards: 1, ExpectHosts: hosts, ExpectDisks: 1, Settings: topology.Settings{
		Large: code, Small: code, DownAfter: 3 * time.Second, OutAfter: time.Minute,
	}}, nil, r.now)
	r.join("h1")
	r.hosts[0].Disks = []Disk{{ID: diskID("d"), Name: "h1/d", Bytes: 1 << 30}}
	for _, name := range []string{"h2", "h3"}[:hosts-1] {
		r.join(name)
	}
	r.run(time.Second)
	return r
}

func (r *shardRig) join(name string) {
	r.hosts = append(r.hosts, Heartbeat{Name: name, Zone: "a", Boot: ashlar.BootID{1}, Full: true})
}

func (r *shardRig) run(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); {
		r.now = r.now.Add(500 * time.Millisecond)
		for i, hb := range r.hosts {
			if i == 0 && r.report != nil {
				hb.Shards = []ShardReport{*r.report}
			}
			if _, err := r.s.Heartbeat(r.now, hb); err != nil {
				r.t.Fatal(err)
			}
		}
		r.s.Tick(r.now)
		if r.s.Pending() != nil {
			r.s.Written()
		}
	}
}

func (r *shardRig) shard() *topology.Shard { return &r.s.Current().Shards[0] }

func (r *shardRig) replicaOn(host ashlar.HostID) ashlar.ReplicaID {
	return r.shard().Replicas[slices.IndexFunc(r.shard().Replicas, func(v topology.Replica) bool { return v.Host == host })].ID
}

// settle has the leader report the map's list as the voters.
func (r *shardRig) settle() {
	r.report = &ShardReport{Leader: r.replicaOn(1), Started: true}
	for _, v := range r.shard().Replicas {
		r.report.Voters = append(r.report.Voters, v.ID)
	}
	r.run(time.Second)
}

func (r *shardRig) want(status health.Verdict, state string, codes ...string) health.Status {
	r.t.Helper()
	st := health.Judge(r.s.Current(), r.s.Facts())
	var got []string
	for _, c := range st.Codes {
		if strings.HasPrefix(c.Code, "SHARDS_") || strings.HasPrefix(c.Code, "REPLICAS_") {
			got = append(got, c.Code)
		}
	}
	if sh := health.Shards(r.s.Current(), r.s.Facts())[0]; st.Verdict != status || sh.State != state || !slices.Equal(got, codes) {
		r.t.Fatalf("%s, %+v, %+v; want %s, %s, %v", st.Verdict, sh, st.Codes, status, state, codes)
	}
	return st
}

func TestShardIsRecordedWhenItHasStarted(t *testing.T) {
	r := newShardRig(t, 3)
	r.hosts[1].Boot[0]++
	r.run(time.Second)
	if sh := r.shard(); sh.Existed() || !sh.Starting {
		t.Fatalf("before it had a leader: %+v", sh)
	}
	r.settle()
	if sh := r.shard(); sh.Moved != 1 || sh.Starting {
		t.Fatalf("after it had one: %+v", sh)
	}
}

func TestShardWithoutItsMajorityIsLost(t *testing.T) {
	for wiped := 2; wiped <= 3; wiped++ {
		r := newShardRig(t, 3)
		r.settle()
		before := r.shard().Replicas
		r.report = nil
		for i := range wiped {
			r.hosts[i].Boot[0]++
			r.hosts[i].Lost = []ashlar.ReplicaID{r.replicaOn(ashlar.HostID(i + 1))}
		}
		r.run(time.Second)
		r.want(health.Unavailable, "unavailable", health.ShardsLost, health.ShardsUnavailable)
		if !slices.Equal(r.shard().Replicas, before) {
			t.Errorf("replicas were replaced on the last report of a dead leader: %+v", r.shard())
		}
	}
}

func TestReportOfALeaderExpires(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	r.report = nil
	r.run(reportMax + time.Second)
	if sh := health.Shards(r.s.Current(), r.s.Facts())[0]; sh.Leader != "" {
		t.Errorf("%+v", sh)
	}
	r.run(leaderlessAfter - reportMax)
	r.want(health.Unavailable, "unavailable", health.ShardsUnavailable)
	r.settle()
	r.want(health.Healthy, "ok")

	// A leader that only the quorum cannot hear still leads.
	r.report, r.hosts = nil, r.hosts[:2]
	r.run(2 * leaderlessAfter)
	r.want(health.Degraded, "degraded")
	r.hosts[0].Leaderless = []ashlar.ReplicaID{r.replicaOn(1)}
	r.run(time.Second)
	r.want(health.Unavailable, "unavailable", health.ShardsUnavailable)
}

func TestLaggingReplicaIsShownAndNotCounted(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	r.report.Lagging = []ashlar.ReplicaID{r.replicaOn(3)}
	r.run(time.Second)
	if st := r.want(health.Degraded, "degraded", health.ReplicasLagging); st.Worst.ShardsEdge != 1 {
		t.Errorf("%+v", st.Worst)
	}
}

// A leader goes on reporting a replica as lagging for a moment after it has become a voter.
func TestASecondVoterThatCatchesUpIsNoOutage(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.join("h2")
	r.run(time.Minute)
	r.settle()
	r.report.Lagging = []ashlar.ReplicaID{r.replicaOn(2)}
	r.run(time.Second)
	r.want(health.Degraded, "degraded", health.ReplicasLagging)
	r.run(leaderlessAfter)
	r.want(health.Unavailable, "unavailable", health.ShardsUnavailable, health.ReplicasLagging)
}

func TestReplicasRiseToThree(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.want(health.Healthy, "ok")
	r.join("h2")
	r.join("h3")
	r.join("h4")
	r.run(time.Second)
	for n := 2; n <= 3; n++ {
		r.run(time.Minute) // one at a time
		if sh := r.shard(); len(sh.Replicas) != n || sh.Joining != sh.Replicas[n-1].ID {
			t.Fatalf("%+v, want %d replicas", sh, n)
		}
		r.want(health.Degraded, "changing", health.ReplicasTooFew, health.ReplicasMoving)
		r.settle()
	}
	r.want(health.Healthy, "ok")
}

func TestReplicaWhoseHostNeverCameIsWithdrawn(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.join("h2")
	r.run(time.Second)
	r.hosts = r.hosts[:1]
	r.run(2 * time.Minute)
	if sh := r.shard(); len(sh.All()) != 1 || sh.Changing() {
		t.Fatalf("%+v", sh)
	}
}

func TestAHostThatLosesEveryAddedReplicaRestsUntilItRestarts(t *testing.T) {
	for _, restarts := range []bool{true, false} {
		r := newShardRig(t, 1)
		r.settle()
		r.join("h2")
		first := r.s.Map().NextReplica
		for range 100 {
			r.run(time.Second)
			if sh := r.shard(); sh.Joining != 0 {
				r.hosts[1].Lost = []ashlar.ReplicaID{sh.Joining}
			}
		}
		if tries := r.s.Map().NextReplica - first; tries > leavingMax+1 || r.shard().Changing() {
			t.Fatalf("after %d tries: %+v", tries, r.shard())
		}
		if _, to := r.s.betterSeat(0, map[ashlar.HostID]int{1: 9}); to != 0 {
			t.Errorf("a crowded host would give its replica to host %d", to)
		}
		next := health.Judge(r.s.Current(), r.s.Facts()).Next()
		if !strings.Contains(next, "restart ashlar-daemon") || !strings.Contains(next, "on h2") {
			t.Errorf("while the attempts are paused, the next step is %q", next)
		}
		wait := unfitFor
		if restarts {
			r.hosts[1].Boot[0]++
			wait = time.Minute
		}
		r.run(wait)
		if len(r.shard().Replicas) != 2 {
			t.Errorf("after %v: %+v", wait, r.shard())
		}
		if hosts := r.s.Facts().ReplicasPaused; len(hosts) > 0 {
			t.Errorf("after %v, the attempts on %v count as paused", wait, hosts)
		}
	}
}

func TestRollbackWaitsForTheOperator(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.report.Index = 40
	r.run(recordEvery)
	if r.shard().Committed != 40 {
		t.Errorf("after an hour: %+v", r.shard())
	}
	if err := r.s.AcceptRollback(r.now, 0, ashlar.ID{1}); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("a shard that is intact: %v", err)
	}
	if err := r.s.AcceptRollback(r.now, 1, ashlar.ID{1}); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a shard that does not exist: %v", err)
	}
	r.report.Index = 50
	r.run(time.Second)
	r.report, r.hosts[0].Outdated = nil, []ashlar.ReplicaID{r.replicaOn(1)}
	r.hosts[0].Boot[0]++
	r.run(time.Second)
	if r.shard().Committed != 50 {
		t.Errorf("after a restart: %+v", r.shard())
	}
	r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
	r.want(health.Unavailable, "unavailable", health.ShardsRolledBack, health.ShardsUnavailable)
	for range 2 {
		if err := r.s.AcceptRollback(r.now, 0, ashlar.ID{1}); err != nil {
			t.Fatal(err)
		}
	}
	if m := r.s.Map(); m.Generation != uint64(r.now.UnixMicro()) {
		t.Errorf("generation %d", m.Generation)
	}
	if kept := r.s.Map().Restore; !kept.Unnamed(r.now.Add(-time.Hour), 0) || kept.Backup.IsZero() {
		t.Errorf("pieces that lost their rows are not kept: %+v", kept)
	}
	r.hosts[0].Outdated = nil
	r.settle()
	r.run(2 * leaderlessAfter)
	r.want(health.Repairing, "ok") // until the old rows are compared with the disks
	r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
	r.run(time.Second)
	r.want(health.Healthy, "ok")
}

func TestMoveIsUndoneWhenItsTargetAndAnotherReplicaAreLost(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	r.join("h4")
	r.join("h5")
	r.run(time.Second)
	stays := r.replicaOn(2)
	if _, err := r.s.Move(r.now, 0, "h2", "h4"); err != nil {
		t.Fatal(err)
	}
	r.hosts = slices.Delete(r.hosts, 3, 4)
	r.run(50 * time.Second)
	r.hosts = slices.Delete(r.hosts, 2, 3)
	r.run(10 * time.Second)
	if err := r.s.DeclareLost(r.now, []string{"h4"}); err != nil {
		t.Fatal(err)
	}
	r.run(2 * time.Second)
	if sh := r.shard(); sh.Changing() || !slices.Contains(sh.Replicas, topology.Replica{ID: stays, Host: 2}) {
		t.Errorf("replica %d still votes and should stay: %+v", stays, sh)
	}
}

func TestLeaderThatCannotServeItsRowsIsReported(t *testing.T) {
	for _, test := range []struct {
		journal  health.Journal
		codes    []string
		accepted bool
	}{
		{health.Journal{State: health.JournalNewer}, []string{health.ShardsRolledBack, health.ShardsUnavailable}, true},
		{health.Journal{State: health.JournalComparing, Error: "no response"}, []string{health.ShardsUnavailable}, true},
		{health.Journal{State: health.JournalStoreDamaged}, []string{health.ShardsLost}, false},
	} {
		r := newShardRig(t, 1)
		r.settle()
		r.report.Journal = test.journal
		r.hosts[0].Check = &health.Check{Leads: true, Epoch: r.s.Current().Epoch}
		r.run(time.Second)
		r.want(health.Unavailable, "unavailable", test.codes...)
		if hosts := r.s.Facts().DamagedStores; (len(hosts) == 1) != (test.journal.State == health.JournalStoreDamaged) {
			t.Errorf("%+v: the stores of %v are damaged", test.journal, hosts)
		}
		_ = r.s.AcceptRollback(r.now, 0, ashlar.ID{1}) // the map shows what it did
		if accepted := r.s.Map().Shards[0].Overridden != 0; accepted != test.accepted {
			t.Errorf("%+v: the rollback is accepted: %t", test.journal, accepted)
		}
	}
}

func TestHostWithAFailedStoreCostsOneReplica(t *testing.T) {
	r := newShardRig(t, 3)
	r.settle()
	for range 2 * leavingMax { // it loses whatever it is given
		r.hosts[2].Lost = append(r.hosts[2].Lost, r.replicaOn(3))
		r.run(time.Second)
	}
	if sh := health.Shards(r.s.Current(), r.s.Facts())[0]; sh.State == "unavailable" || len(r.shard().Leaving) != leavingMax {
		t.Fatalf("two of three replicas are intact, and the shard is %+v", sh)
	}
	r.hosts[2].Boot = ashlar.BootID{2}
	r.run(time.Second)
	if slices.Contains(r.hosts[2].Lost, r.replicaOn(3)) {
		t.Error("the host gets no new replica after its restart")
	}
}
