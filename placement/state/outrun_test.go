package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// restoredRig is a quorum whose map is older than saved, with a spare disk and a drain that it has not begun.
type restoredRig struct {
	*shardRig
	saved *topology.Map
}

func newRestoredRig(t *testing.T, version4 bool, change func(*topology.Map)) restoredRig {
	r := restoredRig{shardRig: newShardRig(t, 1)}
	h := &r.hosts[0]
	h.Disks = append(h.Disks, Disk{ID: diskID("e"), Name: "h1/e", Bytes: 1 << 30})
	h.Moves, h.Service.Level, h.Cluster = &health.Moves{}, topology.Level6, r.s.Current().Cluster
	h.Check = &health.Check{}
	r.settle()
	image := r.s.Current().Clone()
	image.Disks[0].Drain = true
	if version4 {
		image.Revised = 0
	}
	r.saved = r.s.Current().Clone()
	r.saved.Epoch += 100
	change(r.saved)
	r.s, h.Seen = New(r.s.cfg, image, r.now), r.saved.Epoch // the host has kept running
	r.report.Journal = health.Journal{State: health.JournalComplete, MapEpoch: r.saved.Epoch}
	return r
}

// follow plays a leader of shard 0 that takes each map, and compares it with the saved one.
func (r restoredRig) follow(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); {
		r.run(time.Second / 2)
		r.hosts[0].Seen = r.s.Current().Epoch
		r.report.Journal = health.Journal{State: health.JournalComplete, MapEpoch: r.saved.Epoch, PartitionsMoved: r.saved.PartitionsMoved}
		if r.s.Current().LacksChangesOf(r.saved) {
			r.report.Journal.State = health.JournalMapNewer
		}
	}
}

// The saved map is lost with the disks. A recovery gives the quorum what it can derive, or the operator gives the rest up.
func TestAQuorumLearnsThatPartitionsMovedWithoutTheMap(t *testing.T) {
	for _, moved := range []bool{false, true} {
		for _, remedy := range []string{"recover", "accept-rollback"} {
			r := newRestoredRig(t, false, func(m *topology.Map) { m.PartitionsMoved, m.NextReplica = moved, m.NextReplica+3 })
			r.follow(2 * time.Second)
			if !r.s.forgotMap() {
				t.Fatalf("moved %t: the quorum is not outdated", moved)
			}
			derived := r.saved.Clone()
			derived.PartitionsMoved = false
			var err error
			if remedy == "recover" {
				err = r.s.Adopt(r.now, derived)
			} else {
				err = r.s.AcceptRollback(r.now, 0, ashlar.NewID())
			}
			r.follow(2 * time.Second)
			if got := r.s.Current().PartitionsMoved; err != nil || got != moved || remedy == "recover" && r.s.forgotMap() {
				t.Errorf("moved %t, %s: the map says %t, outdated %t: %v", moved, remedy, got, r.s.forgotMap(), err)
			}
		}
	}
}

// Moved and Revised are epochs, so one change of an older quorum would pass for all that it lacks.
func TestAnOlderQuorumDoesNotOutrunTheSavedMap(t *testing.T) {
	lacked := map[string]func(*topology.Map){
		"a move":    func(m *topology.Map) { m.Groups[0].Moved = m.Epoch },
		"a setting": func(m *topology.Map) { m.Settings.OutAfter, m.Revised = time.Hour, m.Epoch },
		"a class":   func(m *topology.Map) { m.Groups = slices.Repeat(m.Groups, 2) },
	}
	events := map[string]func(restoredRig){
		"nothing":      func(restoredRig) {},
		"a pause":      func(r restoredRig) { r.s.SetMoves(0, true) },
		"a revocation": func(r restoredRig) { r.s.Revoke(r.now, "gateway", "stolen") },
		"a plan":       func(r restoredRig) { _ = r.s.Give(r.s.Map(), []layout.Change{{From: 0, To: 1}}) },
		"a doubling":   func(r restoredRig) { _ = r.s.Double(2 * len(r.s.Map().Groups)) },
		"a new class": func(r restoredRig) {
			_ = r.s.SetClass(ClassChange{Name: "COLD", Create: true, AcceptLess: true}, func(*topology.Map) error { return nil })
		},
		"a new leader": func(r restoredRig) {
			r.s = New(r.s.cfg, r.s.Current(), r.now)
		},
		"a new leader of shard 0": func(r restoredRig) {
			r.report.Journal = health.Journal{State: health.JournalStarting}
			r.run(2 * time.Second)
		},
	}
	for change, apply := range lacked {
		for event, happen := range events {
			for _, version4 := range []bool{false, true} {
				r := newRestoredRig(t, version4, apply)
				r.follow(5 * time.Second)
				happen(r)
				r.follow(2 * compareMax)
				if !r.s.Current().LacksChangesOf(r.saved) || !r.s.Facts().Outdated {
					t.Errorf("the quorum lacks %s, and passes for current after %s (image of version 4: %t)", change, event, version4)
				}
			}
		}
	}
}

func TestANewLeaderMovesDataOnceItsMapIsCompared(t *testing.T) {
	r := newRestoredRig(t, false, func(*topology.Map) {})
	r.follow(3 * time.Second)
	if !r.s.Current().Filling() {
		t.Error("a current map begins no drain")
	}
	r = newRestoredRig(t, false, func(*topology.Map) {})
	r.report = nil
	r.run(compareMax + time.Second)
	if !r.s.Current().Filling() {
		t.Error("a silent shard 0 holds back the drain for ever")
	}
}

func TestAQuorumThatWentBackWithShard0WaitsForRecovery(t *testing.T) {
	r := newRestoredRig(t, false, func(m *topology.Map) { m.Groups[0].Moved, m.Revised = m.Epoch, m.Epoch })
	r.report.Journal = health.Journal{State: health.JournalNewer}
	r.run(2 * compareMax)
	r.s.SetMoves(0, true)
	r.run(time.Second)
	if mark := r.s.Current().Mark(); r.saved.Lacks(mark) {
		t.Errorf("the mark %+v is ahead of that of the disks, %+v", mark, r.saved.Mark())
	}
}

func TestAnOlderQuorumRejectsTheEndOfADrain(t *testing.T) {
	r := newRestoredRig(t, false, func(m *topology.Map) { m.Generation++ })
	r.follow(5 * time.Second)
	if err := r.s.Drain([]topology.DiskNum{0}, false); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("positions are given back: %v", err)
	}
}

// Repair does not wait for shard 0, so the quorum changes its map before anybody has compared it.
func TestChangesWhileShard0IsSilentHideNoOlderQuorum(t *testing.T) {
	lacked := map[string]func(*topology.Map){
		"nothing":    func(*topology.Map) {},
		"a move":     func(m *topology.Map) { m.Groups[0].Moved = m.Epoch },
		"a setting":  func(m *topology.Map) { m.Settings.OutAfter, m.Revised = time.Hour, m.Epoch },
		"a doubling": func(m *topology.Map) { m.Double(m.Epoch) },
		"a replica":  func(m *topology.Map) { m.NextReplica++ },
	}
	events := map[string]func(restoredRig){
		"the drain":    func(restoredRig) {},
		"a revocation": func(r restoredRig) { r.s.Revoke(r.now, "gateway", "stolen") },
		"a doubling":   func(r restoredRig) { _ = r.s.Double(2 * len(r.s.Map().Groups)) },
		"a replica":    func(r restoredRig) { r.s.edit().NextReplica++ },
	}
	for change, apply := range lacked {
		for event, happen := range events {
			for _, newLeader := range []bool{false, true} {
				name := fmt.Sprintf("lacks %s, after %s, new leader %t", change, event, newLeader)
				r := newRestoredRig(t, false, apply)
				report := r.report
				r.report = nil
				r.run(compareMax + time.Second)
				if !r.s.Current().Filling() {
					t.Fatalf("%s: no data moves", name)
				}
				happen(r)
				r.run(time.Second)
				if newLeader {
					r.s = New(r.s.cfg, r.s.Current(), r.now)
				}
				r.report, r.hosts[0].Seen = report, 0 // the report is not about this map yet
				r.follow(5 * time.Second)
				if older := change != "nothing"; r.s.Facts().Outdated != older {
					t.Errorf("%s: outdated is %t", name, !older)
					continue
				}
				if err := r.s.Adopt(r.now, r.saved); err != nil {
					t.Fatal(err)
				}
				r.follow(5 * time.Second)
				if r.s.Facts().Outdated || !r.saved.LacksChangesOf(r.s.Current()) {
					t.Errorf("%s: the mark stays at %+v, and the disks have %+v", name, r.s.Current().Mark(), r.saved.Mark())
				}
			}
		}
	}
}
