package placement_test

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement"
	"ashlar/placement/health"
)

// TestOlderMembersAreRebuilt restores members while every newer one runs or starts with them.
// Members are numbered from the leader, which is 0.
func TestOlderMembersAreRebuilt(t *testing.T) {
	slowTest(t)
	for name, c := range map[string]struct {
		members      int
		older        []int
		stopped, tls bool
		starts       [][]int // in this order; the other members keep running
	}{
		"a follower":                    {members: 3, older: []int{1}, tls: true, starts: [][]int{{1}}},
		"the leader":                    {members: 3, older: []int{0}, starts: [][]int{{0}}},
		"one, which starts first":       {members: 3, older: []int{2}, stopped: true, starts: [][]int{{2}, {0}, {1}}},
		"both followers":                {members: 3, older: []int{1, 2}, starts: [][]int{{1, 2}}},
		"two, all start together":       {members: 3, older: []int{0, 1}, stopped: true, tls: true, starts: [][]int{{0, 1, 2}}},
		"two, which start first":        {members: 3, older: []int{0, 2}, starts: [][]int{{0, 2}, {1}}},
		"two, which start last":         {members: 3, older: []int{1, 2}, stopped: true, starts: [][]int{{0}, {1}, {2}}},
		"two of five":                   {members: 5, older: []int{0, 3}, starts: [][]int{{0, 3}}},
		"three of five, the others run": {members: 5, older: []int{0, 1, 2}, starts: [][]int{{0, 1, 2}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := prepareQuorum(t, c.members, newCluster())
			if c.tls {
				certify(t, q)
			}
			q.startTogether([]int{0, 1, 2, 3, 4}[:c.members]...)
			q.write()
			leader := q.leader()
			fromLeader := func(numbers []int) (which []int) {
				for _, n := range numbers {
					which = append(which, (leader+n)%c.members)
				}
				return which
			}
			images := q.image(c.stopped, fromLeader(c.older)...)
			q.write()
			q.kill(fromLeader(slices.Concat(c.starts...))...)
			q.restore(images)
			for _, group := range c.starts {
				q.startTogether(fromLeader(group)...)
			}
			q.converges()
			for i := range images {
				if q.kept(i) != 1 {
					t.Errorf("%s has kept %d directories", q.configs[i].Name, q.kept(i))
				}
			}
			if len(c.older) <= c.members/2 {
				q.rebuilt(fromLeader(c.older)...)
			}
			q.kill(q.leader())
			q.put()
		})
	}
}

func TestMemberThatIsBehindKeepsItsDirectory(t *testing.T) {
	slowTest(t)
	q := startQuorum(t, 3, newCluster())
	q.write()
	q.kill(0)
	q.write()
	q.kill(1, 2)
	q.startTogether(0, 1) // a minority is missing
	q.write()
	q.start(2)
	q.converges()
	q.rebuilt()
}

// The newer member returns after the older majority has served.
func TestNewerMemberReturnsLate(t *testing.T) {
	slowTest(t)
	for name, coldStart := range map[string]bool{"to a running quorum": false, "at a cold start": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := startQuorum(t, 3, newCluster())
			q.diverge()
			if coldStart {
				q.kill(0, 1)
				q.start(2)
				q.startTogether(0, 1)
			} else {
				q.start(2)
			}
			q.converges()
			q.rebuilt(2)
		})
	}
}

// diverge leaves member 2 stopped, with keys that the others lack, and those running with their own.
// Both histories continue from a cold start, so they tend to use the same Raft term.
func (q *quorum) diverge() {
	q.t.Helper()
	q.write()
	common := slices.Clone(q.written)
	q.kill(2)
	images := q.image(true, 0, 1)
	q.start(2)
	q.write()
	q.kill(2)
	q.restore(images)
	q.written = common
	q.startTogether(0, 1)
	q.put()
}

// An older member and one that is behind are a majority, and must not become one.
func TestOlderMemberWaitsForTheNewest(t *testing.T) {
	slowTest(t)
	for name, returns := range map[string]bool{"it returns": true, "it is lost": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := startQuorum(t, 3, newCluster())
			q.write()
			images := q.image(false, 0)
			q.write()
			q.kill(1)
			survives := slices.Clone(q.written)
			q.write()
			q.kill(2)
			q.restore(images)
			q.startTogether(0, 1)
			q.advises("start ashlar-placement on p3", "`ashlar recover quorum` on p2")
			lost := func(c health.Code) bool {
				return c.Code == health.QuorumLost && strings.Contains(c.Next, "directories: p1") && strings.Contains(c.Next, "`ashlar recover quorum` on p2")
			}
			c := q.client()
			q.until("the status names the remedy", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				st, err := c.Status(ctx) // it fails until a member has read its map
				return err == nil && slices.ContainsFunc(st.Codes, lost)
			})
			if returns {
				q.start(2)
				q.converges()
				q.rebuilt(0)
				return
			}
			q.written = survives
			q.recoverFrom(1, 0)
			q.rebuilt(0)
		})
	}
}

// advises waits until the status names a remedy, and demands that nobody is elected for some time.
func (q *quorum) advises(words ...string) {
	q.t.Helper()
	q.until("a member names the remedy", func() bool {
		return slices.ContainsFunc(q.running(), func(i int) bool {
			return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(q.members[i].Advice(), w) })
		})
	})
	end := time.Now().Add(6 * time.Second) // longer than the wait for silent members and an election
	q.until("time passes", func() bool { return time.Now().After(end) })
	for _, i := range q.running() {
		if leader := q.members[i].Leader(); leader != "" {
			q.t.Fatalf("%s was elected", leader)
		}
	}
}

// recoverFrom follows the remedy. The other members start with the directories that they have.
func (q *quorum) recoverFrom(survivor int, others ...int) {
	q.t.Helper()
	q.kill(q.running()...)
	_, err := placement.ContinueAlone(q.t.Context(), q.configs[survivor])
	check(q.t, err)
	q.startTogether(append(others, survivor)...)
	q.converges()
}

// The copies know neither the present ids of the members nor that there was a recovery.
func TestCopiesFromBeforeARecovery(t *testing.T) {
	slowTest(t)
	q := startQuorum(t, 3, newCluster())
	q.write()
	images := q.image(false, 0, 1, 2)
	q.recoverFrom(2, 0, 1)
	q.rebuilt(0, 1)
	q.write()
	q.restore(map[int]string{0: images[0], 2: images[2]})
	q.startTogether(0, 2)
	q.converges()
}

// A member that is killed before it has caught up leaves the link to its store behind.
func TestLinkToAReplacedStoreOutlastsAKill(t *testing.T) {
	slowTest(t)
	q := startQuorum(t, 1, newCluster())
	q.put()
	q.kill(0)
	engine := filepath.Join(q.configs[0].Dir, "etcd")
	link := filepath.Join(engine, "member", "db-without-leader")
	check(t, os.RemoveAll(link))
	check(t, os.WriteFile(link, []byte("another history"), 0o600))
	q.start(0)
	q.converges()
	kept, err := filepath.Glob(filepath.Join(engine, "db-earlier-*"))
	check(t, err)
	if len(kept) != 1 {
		t.Fatalf("the member has kept %v", kept)
	}
	if text, err := os.ReadFile(kept[0]); string(text) != "another history" {
		t.Errorf("%s has %d bytes: %v", kept[0], len(text), err)
	}
}

// TestTornCopy combines the log of one moment with the store of another.
func TestTornCopy(t *testing.T) {
	slowTest(t)
	const store = "etcd/member/snap/db"
	for name, c := range map[string]struct {
		long  bool // the beginning of the log was dropped between the two moments
		opens bool
		tear  func(early, late []byte) []byte
		late  bool // the log
	}{
		"an earlier store":      {opens: true, late: true, tear: func(early, _ []byte) []byte { return early }},
		"a much earlier store":  {long: true, late: true, tear: func(early, _ []byte) []byte { return early }},
		"a later store":         {long: true, opens: true, tear: func(_, late []byte) []byte { return late }},
		"a store that is short": {long: true, late: true, tear: func(_, late []byte) []byte { return late[:3*os.Getpagesize()] }},
		"earlier pages": {long: true, late: true, tear: func(early, late []byte) []byte {
			clear(late[2*os.Getpagesize():])
			copy(late[2*os.Getpagesize():], early[2*os.Getpagesize():])
			return late
		}},
	} {
		for size, members := range map[string]int{"alone": 1, "one of three": 3} {
			t.Run(name+", "+size, func(t *testing.T) {
				t.Parallel()
				q := startQuorum(t, members, newCluster())
				q.write()
				early := q.image(true, 0)
				q.put()
				if c.long {
					q.fill()
				}
				q.converges()
				late := q.image(true, 0)
				earlyStore, err := os.ReadFile(filepath.Join(early[0], store))
				check(t, err)
				lateStore, err := os.ReadFile(filepath.Join(late[0], store))
				check(t, err)
				if c.late {
					q.restore(late)
				} else {
					q.restore(early)
				}
				check(t, os.WriteFile(filepath.Join(q.configs[0].Dir, store), c.tear(earlyStore, lateStore), 0o600))
				q.start(0)
				if members == 1 && !c.opens {
					await(t, q.members[0].Done(), "the member ends")
					if err := q.members[0].Err(); !ashlar.Is(err, ashlar.Corrupt) || !strings.Contains(err.Error(), "ashlar recover quorum") {
						t.Errorf("the only member: %v", err)
					}
					return
				}
				q.converges()
				q.write()
				if !c.opens {
					q.rebuilt(0)
				}
			})
		}
	}
}

// Neither the copy nor the configuration of the first member knows the others.
func TestCopyFromBeforeTheQuorumGrew(t *testing.T) {
	slowTest(t)
	q := prepareQuorum(t, 3, newCluster())
	first := &q.configs[0]
	first.Peers, first.RPC = maps.Clone(first.Peers), maps.Clone(first.RPC)
	for _, name := range []string{"p2", "p3"} {
		delete(first.Peers, name)
		delete(first.RPC, name)
	}
	q.start(0)
	q.write()
	images := q.image(true, 0)
	for i := 1; i < 3; i++ {
		cfg := &q.configs[i]
		check(t, q.client(first.RPC["p1"]).AddMember(t.Context(), cfg.Name, cfg.Peers[cfg.Name], cfg.RPC[cfg.Name]))
		cfg.JoinOnly = true
		q.start(i)
		q.converges()
	}
	q.write()
	q.kill(1, 2)
	q.restore(images)
	q.start(0)
	q.leader() // it cannot know better
	q.startTogether(1, 2)
	q.converges()
	q.rebuilt(0)
}

// The older members have met the newer one, and remember that when it is offline.
func TestOlderMembersStayOlder(t *testing.T) {
	slowTest(t)
	q := startQuorum(t, 5, newCluster())
	q.write()
	images := q.image(false, 0, 1, 2)
	q.write()
	q.kill(0, 1, 2, 3, 4)
	q.restore(images)
	q.startTogether(0, 1, 2, 3)
	q.advises("start ashlar-placement on p5", "`ashlar recover quorum` on p4")
	q.kill(0, 1, 2, 3)
	q.startTogether(0, 1, 2)
	q.advises("start ashlar-placement on p4, p5")
	q.recoverFrom(3, 0, 1, 2)
	q.rebuilt(0, 1, 2)
}
