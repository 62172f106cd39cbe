package recovery

// A response waits only for a quorum of the journal's copies if a disk is slow. So fewer than m+1 lost disks can take
// the last changes, and that leaves no gap.

import (
	"cmp"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// FewCopiesDoubt is the Doubt of a shard that would be exact if more disks had been read.
const FewCopiesDoubt = "the last changes, if a disk was slow and only missing or damaged disks have them"

// lacksJournalQuorum reports whether a quorum of the copies of a change can be outside what was read of the disks.
func lacksJournalQuorum(m *topology.Map, disks []Disk) bool {
	read := idsOf(slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return d.Problem != "" }))
	copies := m.Settings.JournalCopies()
	for id, g := range m.Groups {
		positions, _ := lacking(m, g, read)
		lacks, _ := slices.BinarySearch(positions, copies.Pieces())
		if m.TableOf(ashlar.GroupID(id)) == 0 && lacks >= copies.Quorum() { // the journal uses the first table
			return true
		}
	}
	return false
}

// doubtFewCopies follows the examinations of each shard, because their doubts say more.
func (f *Findings) doubtFewCopies() {
	for i := range f.Shards {
		sh := &f.Shards[i]
		sh.DisksUnread = f.disksUnread
		if sh.Exact && f.lacksJournalQuorum {
			sh.Exact, sh.Doubt = false, FewCopiesDoubt
		}
	}
}

// greaterDoubt returns the Doubt of a shard that two runs have examined. The doubts that promise the most yield
// to any other reason why the shard is not exact, also to one without a text.
func greaterDoubt(a, b Shard) string {
	for _, least := range []string{BypassDoubt, FewCopiesDoubt} {
		switch {
		case a.Doubt == least && !b.Exact:
			return b.Doubt
		case b.Doubt == least && !a.Exact:
			return a.Doubt
		}
	}
	return cmp.Or(a.Doubt, b.Doubt)
}
