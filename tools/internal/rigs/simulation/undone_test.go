//go:build integration

package simulation

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/trash"
	"ashlar/internal/integrationtest"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// runSetBack has three hosts with one disk each, and tolerates the loss of one.
func runSetBack(t *testing.T, do func(*journalRun)) {
	integrationtest.Slow(t, "takes over a second")
	mirror := ashlar.Code{K: 1, M: 1}
	runJournal(t, Shape{Hosts: 3, Zones: 3, Disks: 1, Large: mirror, Small: mirror}, func(j *journalRun) {
		j.change(func() { j.diskBytes += 16 * ashlar.MiB })
		j.pass(time.Minute)
		do(j)
	})
}

// imageDevices copies the devices of some hosts. What it returns sets them back while the hosts run.
func (j *journalRun) imageDevices(hosts []*host) (restore func()) {
	var s *snapshot
	j.change(func() { s = j.copyParts(choice{Rand: j.rand, Event: Event{Parts: partAllDevices}}, hosts, 100) })
	return func() {
		j.unplug(s.devices, 1)
		time.Sleep(reopenTime)
		j.change(func() { j.putBack(s) })
		j.unplug(s.devices, -1)
		j.disturb()
	}
}

// piecesLeft counts the pieces of some stripes on all disks.
func (j *journalRun) piecesLeft(stripes []*liveStripe) (n int) {
	j.change(func() {
		for _, s := range stripes {
			n += j.countPieces(s.Stripe, func(d *disk, key segment.Key) bool { return d.pieces[key] != nil })
		}
	})
	return n
}

func (j *journalRun) passDays() {
	for range garbageNaps {
		j.nap(napMax)
		j.pass(afterNap)
	}
}

func (j *journalRun) rewriteAll() {
	wider := ashlar.Code{K: 2, M: 1}
	if _, err := j.operator.SetClass(j.ctx, state.ClassChange{Name: topology.Standard, Large: wider, Small: wider, AcceptLess: true}); err != nil {
		j.t.Error(err)
	}
	j.pass(reportLag)
	j.rewrites = &rewrites{place: j.operator, rand: j.fork()}
	j.startRewriter()
	j.finishRewrites()
	j.rewrites = nil // its gateway has ended
}

// The previous pieces are in the trash, or they are orphans that the restore has brought back.
func TestRestoreThatUndoesAWriteFreesNoLastCopy(t *testing.T) {
	for n := range 4 {
		rewritten, freed := n&1 != 0, n&2 != 0
		remedy := "delete"
		if rewritten != freed {
			remedy = "backup"
		}
		t.Run(fmt.Sprintf("rewritten=%t,freed=%t,%s", rewritten, freed, remedy), func(t *testing.T) {
			runSetBack(t, func(j *journalRun) {
				o, other := j.model.objects[0], j.model.objects[1]
				previous, deleted := o.stripes, other.stripes
				pieces, taken := j.piecesLeft(previous), time.Now()
				var saved bytes.Buffer
				if _, err := backup.Create(j.ctx, backup.Cluster{Maps: j.operator.Map, Dial: j.operatorsHosts.Shards}, &saved); err != nil {
					t.Error(err)
				}
				restore := j.imageDevices(j.hosts)
				if rewritten {
					j.rewriteAll()
				} else {
					j.put(j.fork(), o)
				}
				if freed {
					j.nap(2 * trashGrace)
					j.pass(afterNap)
					if j.piecesLeft(previous) > 0 {
						t.Error("the trash was not freed before the restore")
					}
				}
				restore()
				j.pass(2 * searchLag)
				if remedy == "delete" && j.delete(other) != nil {
					t.Error("an object cannot be deleted")
				}
				var replaced []*liveStripe
				if remedy == "delete" {
					third := j.model.objects[2]
					j.put(j.fork(), third)
					replaced = third.stripes
					j.put(j.fork(), third)
					if j.piecesLeft(replaced) == 0 || j.piecesLeft(third.stripes) == 0 {
						t.Error("the overwrite involves no pieces")
					}
				}
				j.passDays()
				j.check()
				if !slices.Contains(j.status.UnreadableObjects, o.String()) || !j.status.KeepsReplaced {
					t.Errorf("days later the status is %s, and keeps replaced data: %t", j.summary, j.status.KeepsReplaced)
				}
				if left := j.piecesLeft(previous); left != pieces {
					t.Errorf("%d of %d previous pieces are left", left, pieces)
				}
				if remedy == "delete" {
					if j.piecesLeft(deleted) > 0 {
						t.Error("the pieces of a deleted key are kept too")
					}
					if j.piecesLeft(replaced) > 0 {
						t.Error("the replaced pieces of a readable key are kept too")
					}
					j.recover() // it deletes what is lost, and requires clean disks
					return
				}
				j.eraseQuorum()
				j.change(func() { j.mayForget(taken.Add(-1)) })
				if err := j.restore(j.ctx, saved.Bytes()); err != nil {
					t.Error(err)
				}
				j.change(func() { j.mayForget(taken.Add(-1)) })
				j.disturb()
				j.pass(time.Minute)
				if err := j.get(o); err != nil || slices.ContainsFunc(o.contents, func(c []byte) bool { return c == nil }) {
					t.Errorf("with the metadata from before: %v", err)
				}
			})
		})
	}
}

// Without a placement leader, no map shows the restore.
func TestRestoreThatNoMapShowsFreesNoLastCopy(t *testing.T) {
	runSetBack(t, func(j *journalRun) {
		o := j.model.objects[0]
		previous, restore := o.stripes, j.imageDevices(j.hosts)
		pieces := j.piecesLeft(previous)
		j.put(j.fork(), o)
		j.pass(reportLag)
		j.depose()
		restore()
		j.nap(2 * trashGrace)
		j.pass(time.Minute)
		if left := j.piecesLeft(previous); left != pieces {
			t.Errorf("%d of %d previous pieces are left", left, pieces)
		}
		j.elect()
		j.recover()
	})
}

// dropPieces takes pieces of some stripes from the disks, at most limit of each, without any other trace.
func (j *journalRun) dropPieces(stripes []*liveStripe, limit int) {
	j.change(func() {
		for _, s := range stripes {
			for i := range uint8(min(limit, s.Code.Pieces())) {
				key := segment.Key{Stripe: s.ID, Piece: i}
				for _, d := range j.disks {
					if d.pieces[key] != nil {
						d.drop(key)
						d.lost[key] = time.Now()
					}
				}
			}
		}
	})
}

// The trash becomes due when the new pieces are gone already, and no heartbeat has shown the restore yet.
func TestRestoreWithoutAnySignFreesNoLastCopy(t *testing.T) {
	runSetBack(t, func(j *journalRun) {
		j.pass(2 * searchLag)
		j.check()
		if j.status.KeepsReplaced {
			t.Error("the map shows a restore")
		}
		o, other := j.model.objects[0], j.model.objects[1]
		previous, garbage, restore := o.stripes, other.stripes, j.imageDevices(j.hosts)
		pieces := j.piecesLeft(previous)
		j.put(j.fork(), o)
		j.put(j.fork(), other)
		j.pass(reportLag)
		j.dropPieces(o.stripes, ashlar.PiecesMax)
		if err := trash.EndGrace(j.ctx, j.rows, 0, time.Now()); err != nil {
			t.Error(err)
		}
		for end := time.Now().Add(trashGrace); j.piecesLeft(garbage) > 0 && time.Now().Before(end); {
			time.Sleep(time.Second)
		}
		time.Sleep(time.Second) // both entries are on one page
		if j.piecesLeft(garbage) > 0 {
			t.Error("the trash of a readable key is kept")
		}
		if left := j.piecesLeft(previous); left != pieces {
			t.Errorf("%d of %d previous pieces are left", left, pieces)
		}
		restore()
		j.pass(2 * searchLag)
		j.recover()
	})
}

// The last copy is in the trash, or is an orphan that the restore has brought back.
func TestLastCopyIsRepaired(t *testing.T) {
	for n := range 4 {
		orphan, diskDies := n&1 != 0, n&2 != 0
		t.Run(fmt.Sprintf("orphan=%t,diskDies=%t", orphan, diskDies), func(t *testing.T) {
			runSetBack(t, func(j *journalRun) {
				o := j.model.objects[0]
				previous, restore := o.stripes, j.imageDevices(j.hosts)
				pieces := j.piecesLeft(previous)
				j.put(j.fork(), o)
				if orphan {
					j.nap(2 * trashGrace)
					j.pass(afterNap)
				}
				restore()
				j.pass(2 * searchLag)
				j.passDays() // young pieces are repaired in any case
				if diskDies {
					var holder *disk
					j.change(func() {
						holds := func(d *disk) bool { return d.pieces[segment.Key{Stripe: previous[0].ID}] != nil }
						holder = j.disks[slices.IndexFunc(j.disks, holds)]
					})
					j.destroyDisk(holder)
					j.pass(reportLag)
					j.replaceDead()
					j.pass(5 * time.Minute)
				} else {
					j.dropPieces(previous, 1)
				}
				j.passDays()
				left := 0
				j.change(func() {
					for _, s := range previous {
						left += j.countPieces(s.Stripe, func(d *disk, key segment.Key) bool { return d.exists() && d.pieces[key] != nil })
					}
				})
				if left != pieces {
					t.Errorf("%d of %d previous pieces are left", left, pieces)
				}
				j.recover()
			})
		})
	}
}

func TestDrainMovesTheLastCopy(t *testing.T) {
	runSetBack(t, func(j *journalRun) {
		o := j.model.objects[0]
		previous, restore := o.stripes, j.imageDevices(j.hosts)
		pieces := j.piecesLeft(previous)
		j.put(j.fork(), o)
		restore()
		j.pass(2 * searchLag)
		j.passDays() // a drain moves young pieces in any case
		old := slices.Clone(j.disks)
		for _, h := range j.hosts {
			j.addDisk(h, "")
		}
		j.pass(reportLag)
		if _, _, err := j.operator.Drain(j.ctx, j.numbers(old), true); err != nil {
			t.Error(err)
		}
		j.pass(5 * time.Minute)
		j.passDays()
		moved := 0
		j.change(func() {
			for _, s := range previous {
				moved += j.countPieces(s.Stripe, func(d *disk, key segment.Key) bool { return !slices.Contains(old, d) && d.pieces[key] != nil })
			}
		})
		if moved != pieces {
			t.Errorf("%d of %d previous pieces are on the new disks", moved, pieces)
		}
		j.recover()
	})
}

func TestFreeingResumesAfterOneDiskWasSetBack(t *testing.T) {
	runSetBack(t, func(j *journalRun) {
		o := j.model.objects[0]
		previous, restore := o.stripes, j.imageDevices(j.hosts[:1])
		j.put(j.fork(), o)
		j.changes(3, 100)
		j.pass(reportLag)
		restore()
		j.pass(reportLag)
		var text strings.Builder
		j.check()
		if err := j.status.Render(&text); err != nil || !strings.Contains(text.String(), "replaced data is not freed") {
			t.Errorf("%v: %s", err, &text)
		}
		j.pass(2 * searchLag)
		j.nap(2 * trashGrace)
		j.pass(afterNap)
		j.check()
		if j.status.KeepsReplaced || j.piecesLeft(previous) > 0 {
			t.Errorf("%d previous pieces are left, and the status is %+v", j.piecesLeft(previous), j.status)
		}
	})
}
