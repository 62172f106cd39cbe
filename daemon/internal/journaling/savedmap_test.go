package journaling

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestTheSavedMapIsReplacedOnlyByOneThatLacksNothing(t *testing.T) {
	saved := &topology.Map{Epoch: 20, Shards: make([]topology.Shard, 4), NextReplica: 5}
	h := head{Map: &extent{Stream: journal.Stream{Kind: journal.Map, Number: uint64(saved.Epoch)}}, MapMark: saved.Mark()}
	for _, c := range []struct {
		name       string
		epoch      ashlar.Epoch
		shards     int
		overridden ashlar.Epoch
		newer      bool
	}{
		{"the same layout", 21, 4, 0, false},
		{"the same layout with an earlier epoch", 9, 4, 0, false},
		{"fewer shards", 9, 2, 0, true},
		{"fewer shards with a later epoch", 30, 2, 0, true},
		{"an earlier rollback was accepted", 30, 2, 7, true},
		{"this rollback was accepted", 30, 2, 29, false},
	} {
		m := &topology.Map{Epoch: c.epoch, Shards: make([]topology.Shard, c.shards), NextReplica: 5}
		m.Shards[0].Overridden = c.overridden
		report := health.Journal{State: health.JournalComplete}
		h.savedMap().describe(&report, m)
		if got := report.State == health.JournalMapNewer; got != c.newer || h.savedMap().newerThan(m) != c.newer || report.MapEpoch != saved.Epoch {
			t.Errorf("%s: reported %+v", c.name, report)
		}
	}
}

func TestTheSavedMapIsNewerThanOneWithoutShards(t *testing.T) {
	formed := &topology.Map{Shards: make([]topology.Shard, 1), NextReplica: 5}
	if saved := (savedMap{epoch: 20, mark: formed.Mark()}); !saved.newerThan(&topology.Map{}) {
		t.Error("a map from early in a restore would replace the saved one")
	}
}

func TestTheReportSaysWhetherPartitionsMovedInTheSavedMap(t *testing.T) {
	for _, moved := range []bool{false, true} {
		report := health.Journal{State: health.JournalComplete}
		saved := savedMap{epoch: 20, mark: topology.Mark{PartitionsMoved: moved}}
		saved.describe(&report, &topology.Map{Shards: make([]topology.Shard, 1)})
		if report.PartitionsMoved != moved {
			t.Errorf("moved %t: reported %+v", moved, report)
		}
	}
}
