package recovery

import (
	"slices"
	"testing"

	"ashlar/daemon/meta/journal"
)

func TestAForgottenJournalLosesOnlyWhatCannotBeRead(t *testing.T) {
	successor := func(h *history, of uint64) {
		(&history{c: h.c, shard: h.shard, session: of + journal.SuccessorOffset}).write(journal.Stream{Shard: h.shard}, 0, 0, nil)
	}
	for name, test := range map[string]struct {
		forgotten func(*history)
		rows      string
		lost      bool
	}{
		"nothing has changed": {func(*history) {}, "", false},
		"stripes show that sessions had successors": {func(h *history) {
			successor(h, h.session)
			successor(h, h.put("b").lead().put("c").session)
		}, "b c", false},
		"a session has no change":            {func(h *history) { h.lead() }, "", false},
		"a gap in the first session":         {func(h *history) { h.putUnjournaled("b").put("c").lead() }, "c", true},
		"a gap in the second":                {func(h *history) { h.put("b").lead().putUnjournaled("c").put("d") }, "b d", true},
		"a gap between them":                 {func(h *history) { h.put("b").putUnjournaled("c").lead().put("d") }, "b d", true},
		"a gap before a checkpoint":          {func(h *history) { h.putUnjournaled("b").checkpoint().put("c") }, "a b c", false},
		"a gap after one":                    {func(h *history) { h.put("b").checkpoint().putUnjournaled("c").put("d") }, "a b d", true},
		"all that follows the fork is a gap": {func(h *history) { h.put("b").damageLast() }, "", true},
	} {
		withCluster(t, name, func(c *cluster) {
			forgotten, own := c.diverge()
			test.forgotten(forgotten)
			k := &fork{At: own.lead().putUnjournaled("x").put("y").lineage[0]}
			j, losses := k.forgottenChanges(c.Context(), c.set(), 1)
			got := c.namesOf(adoptable((&Findings{}).journalRows(c.Context(), j)))
			if got != test.rows || slices.Contains(losses, unreadableLoss(1)) != test.lost {
				c.Errorf("the rows are %q, and the losses %q", got, losses)
			}
		})
	}
}

// The histories have diverged at entry 10 of session 1000.
func TestWhenAReplacedReplicaHasMoreOfTheForgottenHistory(t *testing.T) {
	at := func(session, index uint64, change ...func(*replica)) replica {
		v := replicaAt(session, index)
		v.Applied.Index = index
		for _, do := range change {
			do(&v)
		}
		return v
	}
	imported := func(v *replica) { v.Lineage = journal.Lineage{{From: journal.Mark{Session: 1000}, Imported: true}} }
	for name, test := range map[string]struct {
		replaced, rival replica
		more            bool
	}{
		"it is further":                          {at(1000, 13), at(1000, 12), true},
		"it is as far":                           {at(1000, 12), at(1000, 12), false},
		"its further entries are not applied":    {at(1000, 12, func(v *replica) { v.Pending = 13 }), at(1000, 12), true},
		"they are of elections":                  {at(1000, 12, func(v *replica) { v.Applied.Index = 13 }), at(1000, 12), false},
		"it ends at the fork":                    {at(2000, 10), at(1000, 8), false},
		"it is of an earlier session":            {at(1000, 13), at(2000, 12), false},
		"it has begun another log":               {at(2000, 3, imported), at(1000, 12), true},
		"both have, and it is further":           {at(2000, 4, imported), at(2000, 3, imported), true},
		"both have, and it is as far":            {at(2000, 3, imported), at(2000, 3, imported), false},
		"a later session of the same log is not": {at(2000, 11), at(1000, 12), false},
	} {
		k := &fork{At: journal.Handover{From: journal.Mark{Session: 1000, Index: 10}}, rivals: []replica{test.rival}}
		if got := k.hasMore(test.replaced, test.rival.source(1)); got != test.more {
			t.Errorf("%s: it has more: %t", name, got)
		}
	}
}

// The log before an import has higher indexes than the fork, but its changes are older.
func TestChangesOfAnEarlierLogAreNotAdded(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("#1", "#2", "#3", "old").reimport()
		forgotten, own := c.diverge()
		forgotten.put("b")
		k := &fork{At: own.lead().lineage[1]}
		if got := c.namesOf(adoptable((&Findings{}).journalRows(c.Context(), k.changes(c.Context(), c.set(), 1)))); got != "b" {
			c.Errorf("the rows are %q", got)
		}
	})
}

// A repeated run compares that mark with its own source, to give each version its newest content.
func TestTheRowsOfAJournalAreSavedWithItsEnd(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		h, k := c.objects.put("a").lead().putUnjournaled("b").put("c"), &fork{}
		(&Findings{}).addJournal(c.Context(), k, h.journal())
		if k.source != h.mark() {
			c.Errorf("the source is %+v, want %+v", k.source, h.mark())
		}
	})
}
