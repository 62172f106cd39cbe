package marks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// after returns the mark of a member of p1 to p3 that has applied some entries. Each letter is
// an entry, and a capital one is the record of a term, which began later the later the letter is.
func after(n uint64, entries string, changes ...func(*Mark)) *Mark {
	end := uint64(len(entries))
	m := &Mark{Name: fmt.Sprint("p", n), Id: n, Last: end, Commit: end, Applied: end, Revision: int64(end), Epoch: end, Cluster: []byte{1}}
	for i, entry := range entries {
		if entry >= 'A' && entry <= 'Z' {
			m.Terms = append(m.Terms, &Term{Id: string(entry), Revision: int64(i + 1), UnixNanos: int64(entry), Recovery: entry == 'R'})
		}
	}
	for id := uint64(1); id <= 3; id++ {
		m.Members = append(m.Members, &Member{Id: id, Name: fmt.Sprint("p", id), Peer: "here"})
	}
	for _, change := range changes {
		change(m)
	}
	return m
}

func leads(m *Mark) { m.Leader = m.Name }

func alone(m *Mark) { m.Members = m.Members[m.Id-1 : m.Id] }

func remembers(id, index uint64) func(*Mark) {
	return func(m *Mark) { m.Acknowledged = map[uint64]uint64{id: index} }
}

func removed(ids ...uint64) func(*Mark) {
	return func(m *Mark) {
		m.Removed = ids
		m.Members = slices.DeleteFunc(m.Members, func(o *Member) bool { return slices.Contains(ids, o.Id) })
	}
}

func olderThan(witnesses ...string) func(*Mark) {
	return func(m *Mark) { m.Defect, m.Witnesses = "older", witnesses }
}

// successor takes the place of p1.
func successor(peer string) func(*Mark) {
	return func(m *Mark) { m.Members = append(m.Members, &Member{Id: 4, Name: "p1", Peer: peer}) }
}

// Two stores have the same history exactly if the entries of one begin with those of the other.
func TestSameHistory(t *testing.T) {
	var states []string
	for _, history := range []string{"..A..B..C.", "..A..D..", "..A.E.", "..A..BF", ".G.", "H.."} {
		for end := range len(history) + 1 {
			states = append(states, history[:end])
		}
	}
	for _, a := range states {
		for _, b := range states {
			want := strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
			if got := SameHistory(after(1, a), after(2, b)); got != want {
				t.Errorf("%q and %q: %v", a, b, got)
			}
		}
	}
	later := after(2, "A."+strings.Repeat("B", TermsMax))
	later.Terms = later.Terms[1:]
	if !SameHistory(after(1, "A."), later) || SameHistory(after(1, "A..."), later) {
		t.Error("a member whose last term was dropped is misjudged")
	}
}

func TestCompare(t *testing.T) {
	empty := func(m *Mark) { m.Cluster = nil }
	for name, c := range map[string]struct {
		marks           []*Mark
		older, survivor string
		recovers        bool
	}{
		"behind":                     {[]*Mark{after(1, "A."), after(2, "A..", remembers(1, 2)), after(3, "A..")}, "", "p2", false},
		"older":                      {[]*Mark{after(1, "A."), after(2, "A..", remembers(1, 3)), after(3, "A..")}, "p1", "p2", false},
		"older, and one behind":      {[]*Mark{after(1, "A"), after(2, "A."), after(3, "A..", remembers(1, 3))}, "p1", "p3", false},
		"older, and one silent":      {[]*Mark{after(1, "A"), after(2, "A.", remembers(1, 2))}, "p1", "p2", false},
		"two older, not remembered":  {[]*Mark{after(1, "A"), after(2, "A."), after(3, "A..")}, "p1 p2", "p3", true},
		"all older":                  {[]*Mark{after(1, "A", remembers(2, 9)), after(2, "A.", remembers(3, 9)), after(3, "A..", remembers(1, 9))}, "p1 p2", "p3", true},
		"new members":                {[]*Mark{after(1, ""), after(2, ""), after(3, "...")}, "", "p3", false},
		"one older, one unreadable":  {[]*Mark{after(1, "A"), {Name: "p2", Unreadable: true, Defect: "torn"}, after(3, "A.", remembers(1, 2))}, "p1 p2", "p3", true},
		"an older majority served":   {[]*Mark{after(1, "A.C"), after(2, "A.C"), after(3, "A.B....", remembers(1, 7))}, "p3", "p1", false},
		"and p3 had replaced p1":     {[]*Mark{after(1, "A.C"), after(2, "A.C"), after(3, "A.B....", removed(1), successor("here"))}, "p3", "p1", false},
		"a recovery from one behind": {[]*Mark{after(1, "A..."), after(2, "A..."), after(3, "A.R", removed(1, 2))}, "p1 p2", "p3", false},
		"from before it grew":        {[]*Mark{after(1, "A.C", alone, leads), after(2, "A....")}, "p1", "p2", false},
		"its witnesses are silent":   {[]*Mark{after(1, "A.", olderThan("p4")), after(2, "A.", olderThan("p4")), after(3, "A.", olderThan("p4"))}, "p1 p2 p3", "p1", false},
		"nobody else responds":       {[]*Mark{after(1, "A.", alone, olderThan())}, "p1", "p1", false},
		"a new, empty quorum":        {[]*Mark{after(1, "B.", empty, leads), after(2, "B.", empty), after(3, "A.")}, "p1 p2", "p3", true},
	} {
		for i, own := range c.marks { // all members must agree
			got := Compare(own, slices.Delete(slices.Clone(c.marks), i, i+1))
			older := strings.Join(slices.Sorted(maps.Keys(got.Older)), " ")
			if older != c.older || got.Newest.GetName() != c.survivor || got.Recover != c.recovers {
				t.Errorf("%s, at %s: older %q, survivor %s, recover %v", name, own.Name, older, got.Newest.GetName(), got.Recover)
			}
		}
	}
}

func TestAnotherClusterIsIgnored(t *testing.T) {
	foreign := func(m *Mark) { m.Cluster = []byte{2} }
	if c := Compare(after(1, "A."), []*Mark{after(2, "B.", foreign, leads), after(3, "B.", foreign)}); len(c.Older) > 0 || c.Leader != "" {
		t.Errorf("%+v", c)
	}
}

func TestReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		leader   *Mark
		replaced bool
	}{
		"still a member":          {after(2, "A.."), false},
		"its place is free":       {after(2, "A..", removed(1)), true},
		"another server has it":   {after(2, "A.R", removed(1), successor("there")), true},
		"this server had it":      {after(2, "A..", removed(1), successor("here")), false},
		"a recovery has freed it": {after(2, "A.R", removed(1, 3)), false},
	} {
		if got := Compare(after(1, "A."), []*Mark{c.leader}).Replaced("p1", "here"); got != c.replaced {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestAllMembersNameTheSameLeader(t *testing.T) {
	a, b := after(1, "A.", leads), after(2, "A.", leads) // one has not noticed the end of its term
	if one, other := Compare(a, []*Mark{b}).Leader, Compare(b, []*Mark{a}).Leader; one != other {
		t.Errorf("%s and %s", one, other)
	}
}

func TestEachSilentMemberIsNamedOnce(t *testing.T) {
	if got := Compare(after(3, "A.", olderThan("p1", "p0")), nil).Silent; !slices.Equal(got, []string{"p0", "p1", "p2"}) {
		t.Error(got)
	}
}

func TestOnlyTheNewestMemberContinuesARecovery(t *testing.T) {
	fourth := func(m *Mark) { m.Members = append(m.Members, &Member{Id: 4, Name: "p4"}) }
	c := Compare(after(4, "A..", fourth), []*Mark{after(1, "A..", fourth, olderThan()), after(2, "A..", fourth, olderThan()), after(3, "A...", fourth)})
	if older := slices.Sorted(maps.Keys(c.Older)); !c.Recover || !slices.Equal(older, []string{"p1", "p2", "p4"}) {
		t.Errorf("recover %t, older %v", c.Recover, c.Older)
	}
}

func TestAMemberRemovedAfterARecoveryIsReplaced(t *testing.T) {
	if !Compare(after(1, "R."), []*Mark{after(2, "R..", removed(1))}).Replaced("p1", "here") {
		t.Error("a recovery that the member knows frees its place")
	}
	first := func(m *Mark) { m.Members[0].Id, m.Removed = 4, []uint64{1} }
	if Compare(after(1, "A."), []*Mark{after(2, "A..", first)}).Replaced("p1", "here") {
		t.Error("a successor on the same server keeps the member out")
	}
}

func TestOnlyACurrentMemberCountsAsTheLeader(t *testing.T) {
	running := func(m *Mark) { m.Running = true }
	for name, c := range map[string]struct {
		marks     []*Mark
		leader    string
		olderRuns bool
	}{
		"a current one": {[]*Mark{after(1, "A."), after(2, "A..", leads, running, remembers(1, 3))}, "p2", false},
		"an older one":  {[]*Mark{after(1, "A.", leads, running), after(2, "A..", remembers(1, 3))}, "", true},
	} {
		if got := Compare(c.marks[0], c.marks[1:]); got.Leader != c.leader || got.OlderRuns() != c.olderRuns {
			t.Errorf("%s: %q leads, and an older member runs: %t", name, got.Leader, got.OlderRuns())
		}
	}
}
