package placement_test

import (
	"context"
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// lose removes the directory of a member that is stopped.
func (q *quorum) lose(i int) {
	q.t.Helper()
	if err := os.RemoveAll(q.configs[i].Dir); err != nil {
		q.t.Fatal(err)
	}
}

// wantRejected requires that the member does not start, and names the remedy.
func (q *quorum) wantRejected(i int, words ...string) {
	q.t.Helper()
	m, err := placement.Start(context.Background(), q.configs[i])
	if err == nil {
		select {
		case <-m.Done():
			err = m.Err()
		case <-m.Ready():
			q.t.Errorf("%s takes part", m.Name())
		case <-time.After(patience):
			q.t.Errorf("%s is neither ready nor refused", m.Name())
		}
		m.Kill()
	}
	if !ashlar.Is(err, ashlar.Denied) {
		q.t.Errorf("%s on an empty directory: %v", q.configs[i].Name, err)
	}
	for _, word := range words {
		if err != nil && !strings.Contains(err.Error(), word) {
			q.t.Errorf("no %q in: %v", word, err)
		}
	}
}

// The others still follow it, and would wait for it before they respond.
func TestLeaderWithoutItsDirectoryIsRejectedAtOnce(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	join(q, 1)
	var lost int
	eventually(t, "a follower rejects its leader without asking it", func() bool {
		lost = q.leader()
		name, follower := q.configs[lost].Name, q.members[(lost+1)%3]
		return follower.Leader() == name && follower.RejectsWithoutQuorum(name)
	})
	q.kill(lost)
	q.lose(lost)
	q.wantRejected(lost)
	// If the first responses are late, Start returns a waiting member, which the rejection then ends.
	eventually(t, "the start itself returns the rejection", func() bool {
		m, err := placement.Start(t.Context(), q.configs[lost])
		if err == nil {
			m.Kill()
		}
		return ashlar.Is(err, ashlar.Denied)
	})
}

func replace(t *testing.T, c *client.Client, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := c.ReplaceMember(ctx, name); err != nil {
		t.Fatal(err)
	}
}

func allVote(t *testing.T, c *client.Client, members int) {
	t.Helper()
	eventually(t, "all members vote", func() bool {
		st := status(t, c)
		return st.Placement.Voting == members && st.Placement.Members == members && !raised(st, health.QuorumDegraded)
	})
}

// join lets a new host join and returns its id.
func join(q *quorum, n int) ashlar.HostID {
	q.t.Helper()
	h := newHost(1, n, 1)
	h.live(q)
	eventually(q.t, h.self.Name+" has an id", func() bool { return h.c.HostID() != 0 })
	return h.c.HostID()
}

// TestLostDirectory: a member that lost its directory is rejected while the others run. One command
// lets it start again empty, here at another address. After that the quorum works without one of the
// two members that have the earlier history.
func TestLostDirectory(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	c := q.client()
	if id := join(q, 1); id != 1 {
		t.Fatalf("the first host has id %v", id)
	}
	lost := (q.leader() + 1) % 3
	name := q.configs[lost].Name
	if err := c.ReplaceMember(t.Context(), name); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "stop it first") {
		t.Errorf("replacing a member that runs: %v", err)
	}
	if err := c.ReplaceMember(t.Context(), "p9"); !ashlar.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), "p1, p2, p3") {
		t.Errorf("replacing a member that is none: %v", err)
	}
	q.kill(lost)
	q.lose(lost)
	for range 2 {
		q.wantRejected(lost, "ashlar member replace "+name, q.configs[lost].Dir)
	}
	join(q, 2)

	replace(t, c, name)
	replace(t, c, name) // again: nothing changes
	// Another machine: only its own file knows the address.
	cfg := &q.configs[lost]
	cfg.Peers, cfg.RPC = maps.Clone(cfg.Peers), maps.Clone(cfg.RPC)
	cfg.Peers[name], cfg.RPC[name] = "http://"+hold(t), hold(t)
	q.start(lost)
	await(t, q.members[lost].Ready(), "the new "+name+" is ready")
	allVote(t, c, 3)

	q.kill(q.leader())
	now := q.leader()
	if id := join(q, 3); id != 3 {
		t.Errorf("the third host was given id %v", id)
	}
	// Whoever leads, calls reach it through the others.
	for i := range q.members {
		if q.members[i] != nil && i != now {
			through := q.client(q.addrs()[i])
			eventually(t, q.configs[i].Name+" reaches the leader", func() bool { return status(t, through).AsOf == "" })
		}
	}
}

// TestLostDirectoryAndOneBehind: the member that lost its directory and one that
// missed the newest maps are a majority, and must not become one.
func TestLostDirectoryAndOneBehind(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	join(q, 1)
	lead := q.leader()
	behind, lost := (lead+1)%3, (lead+2)%3
	eventually(t, "the member that will be behind has the host", func() bool {
		m := q.members[behind].Map()
		return m != nil && len(m.Hosts) == 1
	})
	q.kill(behind)
	join(q, 2)
	join(q, 3)
	q.kill(lead, lost)
	q.lose(lost)
	q.start(behind)
	q.wantRejected(lost)
	if m := q.members[behind].Map(); m == nil || len(m.Hosts) != 1 || q.members[behind].Leads() {
		t.Errorf("the member that was behind: leads %v, %+v", q.members[behind].Leads(), m)
	}
	q.start(lead)
	if id := join(q, 4); id != 4 {
		t.Errorf("the fourth host was given id %v", id)
	}
}

// TestLateMember: a member that is installed when the quorum runs already joins by
// itself, and votes.
func TestLateMember(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	q.start(0)
	q.start(1)
	await(t, q.members[0].Ready(), "two of three form a quorum")
	c := q.client()
	join(q, 1)
	q.start(2)
	await(t, q.members[2].Ready(), "the third joins")
	allVote(t, c, 3)
	q.kill(q.leader())
	q.leader()
	if id := join(q, 2); id != 2 {
		t.Errorf("the second host was given id %v", id)
	}
	eventually(t, "the late member holds both hosts, the first as up", func() bool {
		m := q.members[2].Map()
		return m != nil && len(m.Hosts) == 2 && m.Hosts[0].State == topology.HostUp
	})
}

func TestServicesLeaveAMemberThatWaitsToJoin(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := prepareQuorum(t, 3, newCluster())
	q.start(0)
	q.start(1)
	await(t, q.members[0].Ready(), "two of three form a quorum")
	join(q, 1)
	eventually(t, "the first member has the host", func() bool { return len(q.members[0].Map().Hosts) == 1 })
	q.kill(1) // without a quorum nobody is admitted
	q.start(2)
	var services []*client.Client
	for range 10 { // each begins with a random member
		services = append(services, q.client(q.addrs()[0], q.addrs()[2]))
	}
	for _, c := range services {
		wait(t, c, "a service gets the map", func(m *topology.Map) bool { return m != nil })
	}
}

// TestMajorityWaitsForSilentMember: that one may continue alone, and still be starting.
func TestMajorityWaitsForSilentMember(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := prepareQuorum(t, 5, newCluster())
	began := time.Now()
	for i := range 4 {
		q.start(i)
	}
	await(t, q.members[0].Ready(), "four of five form a quorum")
	if took := time.Since(began); took < 4*time.Second {
		t.Errorf("they formed a quorum after only %v", took)
	}
}

// TestReplacedMemberComesBack: the directory of a member that was replaced turns
// up again.
func TestReplacedMemberComesBack(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	c := q.client()
	lost := (q.leader() + 1) % 3
	q.kill(lost)
	replace(t, c, q.configs[lost].Name)
	m, err := placement.Start(context.Background(), q.configs[lost])
	if err != nil {
		t.Fatal(err)
	}
	await(t, m.Done(), "it ends")
	if err := m.Err(); err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("the old member: %v", err)
	}
	q.lose(lost)
	q.start(lost)
	await(t, q.members[lost].Ready(), "it begins anew")
	allVote(t, c, 3)
}

// TestDamagedLog: a member that lost a part of its log is rebuilt from the others.
func TestDamagedLog(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	damaged := (q.leader() + 1) % 3
	for n, damage := range []func([]byte){
		func(b []byte) { copy(b[200:], "\xff\xff\xff") }, // a wrong length
		func(b []byte) { b[middleOf(b)+20] ^= 1 },        // a wrong byte
		func(b []byte) { clear(b[middleOf(b):]) },        // no end, as if it was cut off during a write
	} {
		q.write()
		q.kill(damaged)
		logs, err := filepath.Glob(filepath.Join(q.configs[damaged].Dir, "etcd/member/wal/*.wal"))
		if err != nil || len(logs) == 0 {
			t.Fatal(logs, err)
		}
		log, err := os.ReadFile(logs[0])
		check(t, err)
		damage(log)
		check(t, os.WriteFile(logs[0], log, 0o600))
		check(t, os.Remove(filepath.Join(q.configs[damaged].Dir, "etcd/member/snap/db"))) // or it would replace the missing entries
		q.start(damaged)
		q.converges()
		if kept := q.kept(damaged); kept != n+1 {
			t.Errorf("damage %d: %d directories are kept", n, kept)
		}
	}
}

// middleOf returns where a record in the middle of a log of the engine begins. Before each are
// eight bytes: its length, and in the highest of them how much follows to the next multiple of eight.
func middleOf(log []byte) int {
	var begins []int
	for at := 0; ; {
		head := binary.LittleEndian.Uint64(log[at:])
		if head == 0 {
			return begins[len(begins)/2]
		}
		begins = append(begins, at)
		at += 8 + int(head&(1<<56-1)) + int(head>>56&7)
	}
}
