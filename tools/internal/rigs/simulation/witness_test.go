//go:build integration

package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/tools/internal/recovery"
)

func TestWitnessLeavesSlowDisksBeforeADeleteBypassesTheJournal(t *testing.T) {
	copies := ashlar.Code{K: 1, M: 2}
	runJournal(t, Shape{Hosts: 1, Zones: 1, Disks: 3, Large: copies, Small: copies, MoveDelay: 4 * time.Second}, func(j *journalRun) {
		j.changes(1, 1)
		time.Sleep(time.Minute)
		if n := len(j.pieces("witness")); n != copies.Pieces() {
			t.Errorf("%d copies at first", n)
		}
		j.change(func() {
			for _, d := range j.disks {
				d.crammed++
			}
		})
		if err := j.delete(j.model.objects[0]); err != nil || len(j.pieces("witness")) > 0 {
			t.Errorf("the DELETE returns %v, and %d copies are left", err, len(j.pieces("witness")))
		}
	})
}

// exactWithout reports whether a recovery that lacks some disks would claim that nothing is missing.
func (j *journalRun) exactWithout(lost ...*disk) bool {
	found, err := recovery.Examine(j.ctx, j.journal(lost...), recovery.Options{FS: vfs.NewMem()})
	if err != nil {
		j.t.Error(err)
		return false
	}
	return found.Shards[0].Exact
}

func TestARecoveryDoesNotRuleOutADeleteThatNoDiskWithTheWitnessHasSeen(t *testing.T) {
	copies := ashlar.Code{K: 1, M: 1}
	for offline := range copies.Pieces() + 1 {
		for _, restarts := range []int{0, 3} {
			t.Run(fmt.Sprintf("%d offline, %d restarts", offline, restarts), func(t *testing.T) {
				runJournal(t, Shape{Hosts: 1, Zones: 1, Disks: 4, Large: copies, Small: copies}, func(j *journalRun) {
					j.deleteWithOfflineWitness(offline, restarts)
				})
			})
		}
	}
}

func (j *journalRun) deleteWithOfflineWitness(offline, restarts int) {
	j.changes(1, 1)
	time.Sleep(time.Minute)
	if !j.exact() {
		j.t.Error("at first it is not exact")
	}
	witness := j.pieces("witness")
	var holders []*disk
	j.change(func() {
		for _, r := range witness {
			holders = append(holders, j.disks[slices.IndexFunc(j.disks, func(d *disk) bool { return d.pieces[r.Key] != nil })])
		}
		for _, d := range j.disks {
			d.crammed++
		}
		for _, d := range holders[:offline] {
			d.failed++
		}
	})
	j.syncDisks(j.hosts[0])
	time.Sleep(10 * time.Second)
	if err := j.delete(j.model.objects[0]); err != nil || len(j.pieces("witness")) != offline {
		j.t.Errorf("the DELETE returns %v, and %d copies are left", err, len(j.pieces("witness")))
	}
	for range restarts {
		j.crash(j.hosts[0], 0)
		j.start(j.hosts[0])
		time.Sleep(time.Minute)
	}
	if n := len(j.pieces("bypass")); n > 2*len(witness) {
		j.t.Errorf("%d copies of markers have gathered", n)
	}

	// Repair or a move can restore every copy of the witness from one that was left.
	j.change(func() {
		for i, r := range witness {
			holders[i].put(r)
		}
	})
	if j.exact() {
		j.t.Error("it is exact without the delete")
	}
	for _, d := range j.disks {
		if j.exactWithout(d) {
			j.t.Errorf("it is exact without the delete, if %s is lost", d.name)
		}
	}

	j.change(func() {
		for _, d := range j.disks {
			d.crammed, d.failed = 0, 0
		}
	})
	j.syncDisks(j.hosts[0])
	time.Sleep(time.Minute)
	j.compare("with space again", j.journal())
	if !j.exact() {
		j.t.Error("with space again it is not exact")
	}
}
