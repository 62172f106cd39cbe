package marks

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
)

// Comparison is what the marks of the responding members show.
type Comparison struct {
	// Newest has the state with which the quorum continues. It is nil if no directory is readable.
	Newest *Mark
	// Older has the members that must not vote, by name, with the reason.
	Older map[string]string
	// Leader is a member that leads and is not older, or "".
	Leader string
	// Silent are the voters and witnesses of Newest that have not responded.
	Silent []string
	// Recover says that all voters have responded, and too few are current to form a majority.
	// Newest then continues alone, and all others are in Older.
	Recover bool

	marks []*Mark
}

// Compare evaluates a member's own mark and those of the others. The own one must have been taken
// last: a running member would otherwise seem to lack what it has acknowledged in between.
func Compare(own *Mark, others []*Mark) *Comparison {
	c := &Comparison{Older: map[string]string{}, marks: []*Mark{own}}
	for _, m := range others {
		if len(m.Cluster) == 0 || len(own.Cluster) == 0 || bytes.Equal(m.Cluster, own.Cluster) {
			c.marks = append(c.marks, m)
		}
	}
	slices.SortFunc(c.marks, func(a, b *Mark) int { return cmp.Compare(a.Name, b.Name) })
	c.Newest = c.newest()
	expected := append(c.Newest.Voters(), c.Newest.GetWitnesses()...)
	slices.Sort(expected)
	c.Silent = slices.DeleteFunc(slices.Compact(expected), func(name string) bool { return c.mark(name) != nil })
	for _, m := range c.marks {
		if reason := c.whyOlder(m); reason != "" {
			c.Older[m.Name] = reason
		}
	}
	c.findOlderMajority()
	for _, m := range c.marks {
		if m.Leader == m.Name && c.Older[m.Name] == "" {
			c.Leader = m.Name
		}
	}
	if c.Recover = c.Leader == "" && c.complete() && c.outnumbered(); c.Recover {
		for _, m := range c.marks {
			c.Older[m.Name] = cmp.Or(c.Older[m.Name], "the majority of the members is older than "+c.Newest.Name)
		}
		delete(c.Older, c.Newest.Name)
	}
	return c
}

// newest returns the most advanced member of the history that continues.
func (c *Comparison) newest() *Mark {
	var ends []*Mark // one for each history
	for _, m := range c.readable() {
		if !slices.ContainsFunc(c.readable(), func(o *Mark) bool { return SameHistory(m, o) && compareProgress(o, m) > 0 }) {
			ends = append(ends, m)
		}
	}
	if len(ends) == 0 {
		return nil
	}
	return slices.MaxFunc(ends, c.compareHistories)
}

// compareProgress orders two members of one history. A learner cannot continue alone.
func compareProgress(a, b *Mark) int {
	return cmp.Or(compareBools(a.votes(), b.votes()), cmp.Compare(a.Commit, b.Commit), cmp.Compare(a.Last, b.Last), cmp.Compare(b.Name, a.Name))
}

// compareHistories decides which of two histories continues. One without hosts has nothing to lose.
func (c *Comparison) compareHistories(a, b *Mark) int {
	order := cmp.Or(compareBools(len(a.Cluster) > 0, len(b.Cluster) > 0), compareBools(c.supersedes(a, b), c.supersedes(b, a)))
	if order == 0 && !c.supersedes(a, b) { // a copy from before the quorum grew must not outvote it
		order = cmp.Compare(len(a.Voters()), len(b.Voters()))
	}
	return cmp.Or(order, cmp.Compare(a.lastTerm().GetUnixNanos(), b.lastTerm().GetUnixNanos()))
}

// supersedes reports whether a's history has removed b, or holds the majority of b's voters.
func (c *Comparison) supersedes(a, b *Mark) bool {
	return slices.Contains(a.Removed, b.Id) || len(c.votersOf(b, func(m *Mark) bool { return m.readable() && SameHistory(m, a) })) > len(b.Voters())/2
}

func (c *Comparison) whyOlder(m *Mark) string {
	switch {
	case !m.readable():
		return m.Defect
	case !SameHistory(m, c.Newest):
		return fmt.Sprintf("its history differs from that of %s: some members were restored from a copy, and continued without the others. "+
			"Changes that only this directory has, up to epoch %d of the cluster map, are not in the quorum", c.Newest.Name, m.Epoch)
	case slices.Contains(c.Newest.Removed, m.Id):
		return "it is from before the member was removed from the quorum"
	}
	for _, witness := range c.readable() {
		current := SameHistory(witness, c.Newest) && !slices.Contains(c.Newest.Removed, witness.Id)
		if index := witness.Acknowledged[m.Id]; current && index > m.Last {
			return fmt.Sprintf("it is an older copy: its log ends at entry %d, and %s knows that it had entry %d", m.Last, witness.Name, index)
		}
	}
	return m.Defect
}

// findOlderMajority needs nobody's memory: a majority has acknowledged each committed entry, so a
// majority that lacks one has gone back in time. Members that are known to be older do not count,
// because the others may merely be behind.
func (c *Comparison) findOlderMajority() {
	witness := c.Newest
	if witness == nil || witness.Leader != "" { // under a leader, marks of different moments differ
		return
	}
	behind := c.votersOf(witness, func(m *Mark) bool { // a new member's log is empty at first
		return m.readable() && m.Leader == "" && c.Older[m.Name] == "" && m.Last > 0 && m.Last < witness.Commit
	})
	if len(behind) <= len(witness.Voters())/2 {
		return
	}
	for _, name := range behind {
		c.Older[name] = "it is an older copy: the majority of the members lacks changes that " + witness.Name + " has"
	}
}

// complete reports whether the age of every voter is known.
func (c *Comparison) complete() bool {
	return c.Newest != nil && len(c.marks) > 1 && len(c.Silent) == 0
}

// outnumbered reports whether the voters that are not older are too few for a majority.
func (c *Comparison) outnumbered() bool {
	voters := len(c.Newest.Voters())
	older := len(c.votersOf(c.Newest, func(m *Mark) bool { return c.Older[m.Name] != "" }))
	return older > 0 && voters-older <= voters/2
}

// OlderRuns reports whether the engine of an older member is still running.
func (c *Comparison) OlderRuns() bool {
	return slices.ContainsFunc(c.marks, func(m *Mark) bool { return m.Running && c.Older[m.Name] != "" })
}

// Replaced reports whether an operator has given a member's place to another server, or may be
// about to. Such a member must not take it back.
func (c *Comparison) Replaced(name, peer string) bool {
	m := c.mark(name)
	if !slices.Contains(c.Newest.GetRemoved(), m.Id) {
		return false
	}
	if i := slices.IndexFunc(c.Newest.Members, func(o *Member) bool { return o.Name == name }); i >= 0 {
		return c.Newest.Members[i].Peer != peer
	}
	return !c.Newest.recoveredSince(m)
}

func (c *Comparison) mark(name string) *Mark {
	if i := slices.IndexFunc(c.marks, func(m *Mark) bool { return m.Name == name }); i >= 0 {
		return c.marks[i]
	}
	return nil
}

func (c *Comparison) readable() []*Mark {
	return slices.DeleteFunc(slices.Clone(c.marks), func(m *Mark) bool { return !m.readable() })
}

// votersOf returns those voters of a member's quorum that have responded with a matching mark.
func (c *Comparison) votersOf(of *Mark, matches func(*Mark) bool) []string {
	return slices.DeleteFunc(of.Voters(), func(name string) bool { return c.mark(name) == nil || !matches(c.mark(name)) })
}

func (m *Mark) readable() bool { return !m.Unreadable }

// Voters returns the names of the members that vote in this history.
func (m *Mark) Voters() (names []string) {
	for _, member := range m.GetMembers() {
		if !member.Learner {
			names = append(names, member.Name)
		}
	}
	return names
}

func (m *Mark) votes() bool { return slices.Contains(m.Voters(), m.Name) }

// EpochMax allows for a map in each entry that is not applied yet.
func (m *Mark) EpochMax() uint64 {
	return m.GetEpoch() + max(m.GetLast(), m.GetApplied()) - m.GetApplied()
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
