//go:build integration

package simulation

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

var agedServer = Shape{Hosts: 1, Zones: 1, Disks: 6, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, LongStripes: true}

// getAll requires that every object is read at once, and that the status calls none unreadable.
func (j *journalRun) getAll(when string) {
	for _, o := range slices.Clone(j.model.objects) {
		if err := j.get(o); err != nil {
			j.t.Errorf("%s: GET %v: %v", when, o, err)
		}
	}
	j.check()
	if len(j.status.UnreadableObjects) > 0 {
		j.t.Errorf("%s: the status names %v", when, j.status.UnreadableObjects)
	}
}

// pullWhenEmptied destroys disks at the moment at which no placement group names them any more.
func (j *journalRun) pullWhenEmptied(disks []*disk) {
	emptied := func() bool {
		m := j.operator.Map()
		for _, g := range m.Groups {
			for _, n := range g.Holders() {
				if slices.Contains(disks, j.diskWith(m.Disks[n])) {
					return false
				}
			}
		}
		return true
	}
	j.recovering = true // no naps
	j.passUntil(20*time.Minute, emptied)
	if !emptied() {
		j.t.Errorf("%s are still needed: %s", names(disks), j.trouble())
	}
	for _, d := range disks {
		j.destroyDisk(d)
	}
	j.disturb()
	j.pass(reportLag)
}

func TestReadOnlyDisksServeUntilTheyAreRebuilt(t *testing.T) {
	threeServers := agedServer
	threeServers.Hosts, threeServers.Zones, threeServers.Disks = 3, 3, 2
	for name, c := range map[string]struct {
		shape    Shape
		readOnly int
	}{"the only disk": {oneDisk, 1}, "three of six": {agedServer, 3}, "all six": {agedServer, 6}, "three servers": {threeServers, 3}} {
		t.Run(name, func(t *testing.T) {
			runJournal(t, c.shape, func(j *journalRun) {
				r := rand.New(rand.NewPCG(1, 0))
				for range 8 {
					j.put(r, nil)
				}
				j.pass(time.Minute)
				old := slices.Clone(j.disks[:c.readOnly])
				for _, d := range old {
					j.makeReadOnly(d, 1)
				}
				j.disturb()
				_ = j.delete(j.model.objects[0]) // it fails if no disk is writable
				j.pass(searchLag)
				j.getAll("with read-only disks")
				j.crash(j.hosts[0], 100)
				j.start(j.hosts[0])
				j.disturb()
				j.pass(time.Minute)
				j.getAll("after a restart")
				for _, d := range old {
					j.addDisk(d.host, "")
				}
				j.pullWhenEmptied(old)
				j.getAll("after the rebuild")
				j.compare("after the rebuild", j.journal())
			})
		})
	}
}

func TestADrainOfADiskWithDamagedPiecesEnds(t *testing.T) {
	runJournal(t, agedServer, func(j *journalRun) {
		o := j.putLong(rand.New(rand.NewPCG(1, 0)))
		j.change(func() {
			for i, d := range j.disks[:3] {
				for key := range d.pieces {
					if i == 0 || key.Stripe == o.stripes[0].ID {
						d.badCells[key] = i
					}
				}
			}
		})
		j.addDisk(j.hosts[0], "")
		j.pass(reportLag)
		if _, _, err := j.operator.Drain(j.ctx, j.numbers(j.disks[:1]), true); err != nil {
			t.Error(err)
		}
		j.pullWhenEmptied(j.disks[:1])
		j.getAll("after the drain")
	})
}

func TestBadSectorsOnTheOnlyDiskCostOnlyTheirObject(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		j.pass(2 * health.JournalLagMax)
		o, d := j.putLong(rand.New(rand.NewPCG(1, 0))), j.disks[0]
		j.change(func() {
			for key := range d.pieces {
				if key.Stripe.IsJournal() || key.Stripe == o.stripes[0].ID {
					d.badCells[key] = 0
				}
			}
		})
		_ = j.reportBadCells() // it finds them
		j.disturb()
		j.pass(searchLag)
		j.check()
		if !slices.Equal(j.status.UnreadableObjects, []string{o.String()}) {
			t.Errorf("the status names %v", j.status.UnreadableObjects)
		}
		if err := j.delete(o); err != nil {
			t.Error(err)
		}
		j.disturb()
		j.pass(searchLag)
		j.getAll("after the delete")
		j.change(func() {
			for key := range d.badCells {
				d.drop(key)
			}
		})
		j.compare("without the damaged pieces", j.journal())
	})
}

func TestTheOnlyDiskIsWaitedForWhenItIsSlow(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		j.pass(time.Minute)
		j.change(func() { j.disks[0].slowBy = 3 * time.Second })
		j.crash(j.hosts[0], 100)
		j.start(j.hosts[0])
		j.disturb()
		j.pass(time.Minute)
		j.getAll("after a restart")
		for client := range uint64(4) {
			j.clients.Go(func() {
				r := rand.New(rand.NewPCG(client, 0))
				time.Sleep(time.Duration(client) * time.Second)
				for range 5 {
					if err := j.putKey(r, write{}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		j.clients.Wait()
	})
}
