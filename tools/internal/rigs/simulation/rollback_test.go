//go:build integration

package simulation

import (
	"context"
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/state"
)

// image copies the state directories of the running hosts. What it returns cuts the power, and starts from them.
func (j *journalRun) image() (rollBack func()) {
	var states []*vfs.MemFS
	j.change(func() {
		for _, h := range j.hosts {
			states = append(states, j.copyState(h, 100))
		}
	})
	store := &j.quorum.store
	store.mu.Lock()
	keys := maps.Clone(store.keys)
	store.mu.Unlock()
	return func() {
		j.depose()
		for i, h := range j.hosts {
			j.crash(h, 0)
			j.change(func() { h.state = states[i] })
		}
		store.mu.Lock()
		store.keys = keys
		store.mu.Unlock()
		j.elect()
		for _, h := range j.hosts {
			j.start(h)
		}
	}
}

func (j *journalRun) restartAll() {
	for _, h := range j.hosts {
		j.crash(h, 0)
	}
	for _, h := range j.hosts {
		j.start(h)
	}
}

// serves reports whether the shard responds to a read, from its leader or from any replica.
func (j *journalRun) serves() bool {
	ctx, cancel := context.WithTimeout(j.ctx, 3*time.Second)
	defer cancel()
	if _, err := j.rows.Scan(ctx, 0, meta.ScanRequest{}); err == nil {
		return true
	}
	for _, h := range j.operator.Map().Hosts {
		if host, err := j.registry.Shards(h.ID); err == nil {
			ctx, cancel := context.WithTimeout(j.ctx, time.Second)
			_, _, err := host.ScanAt(ctx, 0, meta.ScanRequest{}, meta.At{})
			cancel()
			if err == nil {
				return true
			}
		}
	}
	return false
}

func TestRollbackOfAllStateIsNoticed(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	threeDisks := Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	offline := func(j *journalRun, by int, disks ...*disk) {
		for _, d := range disks {
			j.editDisk(d, func() { d.failed += by })
		}
	}
	checkpoints := func(j *journalRun) {
		j.change(func() { j.diskBytes += 4 * ashlar.MiB }) // two of them, and the changes in between
		j.changes(80, 30*ashlar.KiB)
		time.Sleep(10 * time.Second)
	}
	for name, test := range map[string]struct {
		shape Shape
		since func(*journalRun)
	}{
		"one change":        {twoHosts, func(j *journalRun) { j.commitOnce() }},
		"three replicas":    {threeHosts, func(j *journalRun) { j.commitOnce(); time.Sleep(2 * time.Second) }},
		"a later session":   {oneDisk, func(j *journalRun) { j.restartAll(); j.commitOnce() }},
		"later checkpoints": {oneDisk, checkpoints},
		"a recovery":        {oneDisk, func(j *journalRun) { j.loseAllMetadata(); j.commitOnce() }},
		"m disks offline":   {threeDisks, func(j *journalRun) { j.commitOnce(); offline(j, 1, j.disks[1:]...) }},
	} {
		t.Run(name, func(t *testing.T) {
			runJournal(t, test.shape, func(j *journalRun) {
				time.Sleep(2 * health.JournalLagMax)
				rollBack := j.image()
				test.since(j)
				rollBack()
				for range 4 { // each election makes the log longer
					time.Sleep(8 * time.Second)
					if j.serves() {
						t.Error("the old rows are served")
					}
					j.restartAll()
				}
				time.Sleep(15 * time.Second)
				j.status, _ = j.operator.Status(j.ctx)
				if !j.raised(health.ShardsRolledBack) {
					t.Errorf("status: %+v", j.status.Codes)
				}
				if err := j.operator.AcceptRollback(j.ctx, 0); err != nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Second)
				j.restartAll()
				time.Sleep(10 * time.Second)
				if !j.serves() {
					t.Error("the operator's override does not last")
				}
				j.compare("after the override", j.journal())
			})
		})
	}
	t.Run("no rollback", func(t *testing.T) {
		runJournal(t, threeDisks, func(j *journalRun) {
			j.commitOnce()
			offline(j, 1, j.disks...)
			j.restartAll()
			time.Sleep(20 * time.Second)
			if j.serves() {
				t.Error("it serves although no disk could show a newer journal")
			}
			offline(j, -1, j.disks[0])
			time.Sleep(5 * time.Second)
			if !j.serves() {
				t.Error("it does not serve without m disks")
			}
		})
	})
}

func TestRolledBackQuorumTakesTheLayoutFromTheDisks(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		time.Sleep(2 * health.JournalLagMax)
		rollBack := j.image()
		if _, err := j.operator.SetClass(j.ctx, state.ClassChange{Name: "LATER", Create: true, AcceptLess: true, Large: oneDisk.Large}); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
		rollBack()
		time.Sleep(15 * time.Second)
		all, _ := j.journal().Maps(j.ctx)
		if j.serves() || all[0].Map.TableCount() != 2 {
			t.Errorf("the old map has replaced the newer one on the disks: %+v", all)
		}
		epoch, err := j.operator.Adopt(j.ctx, all[0].Map)
		time.Sleep(2 * time.Second)
		if m := j.operator.Map(); err != nil || epoch <= all[0].Epoch || m.Epoch < epoch || m.TableCount() != 2 {
			t.Errorf("the class is not back at epoch %d: %v", epoch, err)
		}
	})
}

// The image is taken after a new history has claimed its session, and before it has written anything.
func TestRollbackToTheStartOfAHistoryIsNoticed(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	for name, since := range map[string]func(*journalRun){
		"one change": (*journalRun).commitOnce,
		"later checkpoints": func(j *journalRun) {
			j.change(func() { j.diskBytes += 4 * ashlar.MiB })
			for range 80 { // a stripe each
				j.changes(1, 30*ashlar.KiB)
				time.Sleep(time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runJournal(t, threeHosts, func(j *journalRun) {
				stall := func(by int) {
					for _, d := range j.disks {
						j.editDisk(d, func() { d.stalled += by })
					}
					time.Sleep(10 * time.Second)
				}
				stall(1)
				headless := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{{journal.RowKind, 'h'}}}
				if err := j.rows.Commit(j.ctx, 0, headless); err != nil {
					t.Error(err)
				}
				j.restartAll()
				time.Sleep(10 * time.Second)
				j.restartAll()
				time.Sleep(10 * time.Second)
				if !j.serves() {
					t.Error("a restart passes for a rollback")
				}
				rollBack := j.image()
				stall(-1)
				since(j)
				time.Sleep(10 * time.Second)
				rollBack()
				time.Sleep(15 * time.Second)
				if j.serves() {
					t.Error("the old rows are served")
				}
				j.status, _ = j.operator.Status(j.ctx)
				if !j.raised(health.ShardsRolledBack) {
					t.Errorf("status: %+v", j.status.Codes)
				}
			})
		})
	}
}
