package replica

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar/daemon/wire"
)

func emptyEntries(first, last uint64) (entries []*raftpb.Entry) {
	for index := first; index <= last; index++ {
		entries = append(entries, &raftpb.Entry{Index: new(index), Term: new(uint64(2))})
	}
	return entries
}

func hardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

func TestTheLogWriterSyncsOnlyWhatIsPromised(t *testing.T) {
	h, r := newStepped(t, 1, 1).begin(), &replica{id: 7}
	mark := []markOf{{2, wire.Position{Term: 1}}}
	for _, step := range []struct {
		name    string
		task    logTask
		syncs   int64
		entries int
		hard    []uint64
	}{
		{"a term", logTask{hard: hardState(2, 0, 0)}, 1, 0, []uint64{2, 0, 0}},
		{"a vote", logTask{hard: hardState(2, 3, 0)}, 1, 0, []uint64{2, 3, 0}},
		{"entries", logTask{entries: emptyEntries(1, 6)}, 1, 6, []uint64{2, 3, 0}},
		{"entries that replace the last", logTask{entries: emptyEntries(4, 5)}, 1, 5, []uint64{2, 3, 0}},
		{"a commit index", logTask{hard: hardState(2, 3, 4)}, 0, 5, []uint64{2, 3, 0}},
		{"a cut", logTask{truncIndex: 2, truncTerm: 2}, 0, 3, []uint64{2, 3, 0}},
		{"a hasty mark", logTask{marks: mark, hasty: true}, 0, 3, []uint64{2, 3, 0}},
		{"a mark", logTask{marks: mark}, 1, 3, []uint64{2, 3, 0}},
		{"a loss", logTask{lost: true}, 1, 3, []uint64{2, 3, 0}},
	} {
		step.task.r = r
		h.syncs.Store(0)
		must(t, h.writeTasks([]logTask{step.task, {r: r}}))
		hard, err := getUint64s(h.db, replicaKey(kindHard, r.id), 3)
		if entries := h.stored(replicaKey(kindLog, r.id)); err != nil || h.syncs.Load() != step.syncs || entries != step.entries || !slices.Equal(hard, step.hard) {
			t.Errorf("%s: %d syncs, %d entries, term, vote and commit index %v: %v", step.name, h.syncs.Load(), entries, hard, err)
		}
	}
}

func TestTasksAroundASnapshotOrAnErasureKeepTheirOrder(t *testing.T) {
	for _, erase := range []bool{false, true} {
		h := newStepped(t, 1, 1).begin()
		r := h.r()
		between := logTask{r: r, erase: true}
		if !erase {
			between = logTask{r: r, install: &staged{appliedState{index: 5, term: 2, generation: 2}}}
		}
		before, after := &replica{id: 7}, &replica{id: 8}
		must(t, h.writeTasks([]logTask{{r: before, lost: true}, {r: r, entries: emptyEntries(3, 4)}, between, {r: after, lost: true}}))
		done := len(h.events.take(nil))
		if erase && done != 3 || !erase && (done != 4 || r.disk.last != 5) {
			t.Errorf("erase %t: %d tasks are reported, and the log ends at %d", erase, done, r.disk.last)
		}
		h.powerCut()
		must(t, h.open())
		if h.keysOf(before.id) != 1 || h.keysOf(after.id) != 1 || h.stored(replicaKey(kindLog, r.id)) > 0 {
			t.Errorf("erase %t: a task is lost, or entries are left", erase)
		}
	}
}

// A start does not know which of the entries after its commit index change the configuration.
func TestAfterAStartTheCommitIndexIsWrittenOnceItPassesTheOldLog(t *testing.T) {
	for _, committed := range []bool{false, true} {
		h := newStepped(t, 1, 1).begin() // the log ends at 2
		if committed {
			batch := h.db.NewBatch()
			must(t, putUint64s(batch, replicaKey(kindHard, 1), 2, 1, 2), batch.Commit(pebble.Sync))
		}
		h.restart()
		must(t, h.writeTasks([]logTask{{r: h.r(), hard: hardState(2, 1, 3), entries: emptyEntries(3, 3)}}))
		if hard, err := getUint64s(h.db, replicaKey(kindHard, 1), 3); err != nil || (hard[2] == 3) == committed {
			t.Errorf("the old log was committed %t: on disk %v: %v", committed, hard, err)
		}
	}
}

// Whoever acknowledges an entry after a committed change must remember that it is committed (led.go).
func TestTheCommitIndexIsWrittenOnceForEachChangeOfTheConfiguration(t *testing.T) {
	h, r := newStepped(t, 1, 1).begin(), &replica{id: 7}
	change := emptyEntries(3, 3)
	change[0].Type = raftpb.EntryConfChangeV2.Enum()
	for _, step := range []struct {
		name   string
		task   logTask
		stored uint64
	}{
		{"a term", logTask{hard: hardState(2, 0, 0), entries: emptyEntries(1, 2)}, 0},
		{"the change", logTask{hard: hardState(2, 0, 1), entries: change}, 0},
		{"a vote before it is committed", logTask{hard: hardState(2, 3, 2)}, 2},
		{"its commit alone", logTask{hard: hardState(2, 3, 3)}, 2},
		{"the next entry", logTask{entries: emptyEntries(4, 4)}, 3},
		{"a later entry", logTask{hard: hardState(2, 3, 4), entries: emptyEntries(5, 5)}, 3},
	} {
		step.task.r = r
		must(t, h.writeTasks([]logTask{step.task}))
		if hard, err := getUint64s(h.db, replicaKey(kindHard, r.id), 3); err != nil || hard[2] != step.stored {
			t.Errorf("%s: term, vote and commit index are %v, want the index %d: %v", step.name, hard, step.stored, err)
		}
	}
}

// Each deleted range slows Pebble's reads down.
func TestOnlyAShorterLogCostsADeletion(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	for old, writes := range map[uint64]uint32{4: 1, 5: 1, 6: 2} {
		r, batch := &replica{id: 7}, h.db.NewBatch()
		r.disk.last = old
		if _, err := h.writeTask(batch, &logTask{r: r, entries: emptyEntries(5, 5)}); err != nil || batch.Count() != writes {
			t.Errorf("entry 5 in a log of %d takes %d writes, want %d: %v", old, batch.Count(), writes, err)
		}
		must(t, batch.Close())
	}
}
