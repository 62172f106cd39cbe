//go:build integration

package simulation

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// exact reports whether a recovery would claim that nothing is missing.
func (j *journalRun) exact() bool {
	found, err := recovery.Examine(j.ctx, j.journal(), recovery.Options{FS: vfs.NewMem()})
	if err != nil {
		j.t.Error(err)
	}
	return err == nil && found.Shards[0].Exact
}

func TestOnlyRemovalsPassAFullJournal(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		replace := func(options meta.Options) error {
			ctx, cancel := context.WithTimeout(j.ctx, 3*time.Second)
			defer cancel()
			return meta.Bind(j.rows, options).Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{[]byte("U")}, Puts: []meta.Put{{Key: []byte("T")}}})
		}
		if !j.exact() {
			t.Error("a journal that has everything is not exact")
		}
		capacity := j.diskBytes
		j.change(func() { j.diskBytes = 1 })
		if err := replace(meta.Options{}); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("the write that finds the journal full: %v", err)
		}
		if err := replace(meta.Options{}); !ashlar.Is(err, ashlar.Full) {
			t.Errorf("a write that deletes a row too: %v", err)
		}
		if err := replace(meta.Options{Removal: true, Journaled: true}); err != nil {
			t.Errorf("a removal that writes a row too: %v", err)
		}
		if err := j.delete(j.model.objects[0]); err != nil || j.exact() {
			t.Errorf("after a delete without the journal: %v, exact %t", err, j.exact())
		}
		j.change(func() { j.diskBytes = capacity })
		time.Sleep(health.JournalLagMax)
		j.compare("with space again", j.journal())
		if !j.exact() {
			t.Error("with space again it is not exact")
		}
	})
}

// While an online disk has a copy of the witness, only a bypass marker shows a recovery that deletes are missing.
func TestRemovalsWaitForAMarkerOrUntilSlowDisksHaveDeletedTheWitness(t *testing.T) {
	threeDisks := Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for _, markerErr := range []error{errStalled, nil} {
		runJournal(t, threeDisks, func(j *journalRun) {
			capacity, slow, marked := j.diskBytes, j.disks[0], false
			j.change(func() {
				j.diskBytes, slow.hung = 1, time.Now()
				j.reject = func(r *segment.Record) error {
					if !strings.HasSuffix(r.Owner.Key, "/bypass") {
						return nil
					}
					marked = markerErr == nil
					return markerErr
				}
			})
			err := j.delete(j.model.objects[0])
			j.change(func() {
				if marked != (markerErr == nil) || marked != (err == nil) {
					t.Errorf("a marker is stored: %t, and the delete returns %v", marked, err)
				}
			})
			time.Sleep(ioTimeout)
			j.syncDisks(slow.host)
			if err := j.delete(j.model.objects[1]); err != nil {
				t.Errorf("after the disk has failed: %v", err)
			}
			j.editDisk(slow, func() { j.diskBytes, slow.hung, slow.late, j.reject = capacity, time.Time{}, nil, nil })
		})
	}
}

// A follower's older release may have freed the journal, and its leader has not changed.
func TestJournalIsVerifiedAfterAnyHostStarts(t *testing.T) {
	runJournal(t, threeHosts, func(j *journalRun) {
		j.pass(30 * time.Second)
		m := j.operator.Map()
		for _, h := range j.hosts {
			if h.name == m.Host(m.Shards[0].Replicas[1].Host).Name {
				j.erase(j.pieces("shard-0")...)
				j.crash(h, 100)
				j.start(h)
			}
		}
		time.Sleep(8 * time.Second)
		j.compare("after a start", j.journal())
	})
}

// Each attempt writes a stripe and wakes repair, so days of them would take minutes to simulate.
func TestFailingCheckpointRestsWhileSuspended(t *testing.T) {
	runJournal(t, oneDisk, func(j *journalRun) {
		attempts := map[string]bool{}
		j.change(func() {
			j.reject = func(r *segment.Record) error {
				if !strings.Contains(r.Owner.Key, "/checkpoint-") {
					return nil
				}
				attempts[r.Owner.Key] = true
				return errStalled
			}
		})
		if _, err := j.operator.AddShards(j.ctx, 2); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		j.suspend(napMax)
		j.change(func() {
			if n := len(attempts); n < 2 || n > 20 {
				t.Errorf("%d attempts in %v", n, napMax)
			}
		})
	})
}

// Each attempt begins with a stripe of changes, which full disks take from their reserve.
func TestFailingCheckpointSparesTheReserve(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	runJournal(t, oneDisk, func(j *journalRun) {
		attempts, capacity := map[string]bool{}, j.diskBytes
		count := func() (n int) {
			j.change(func() { n = len(attempts) })
			return n
		}
		j.change(func() {
			j.diskBytes = j.disks[0].used + segmentBytes/2
			j.reject = func(r *segment.Record) error {
				if !strings.Contains(r.Owner.Key, "/checkpoint-") {
					return nil
				}
				attempts[r.Owner.Key] = true
				return ashlar.E("simulation", "", ashlar.Full, errors.New("the checkpoint does not fit"))
			}
		})
		if _, err := j.operator.AddShards(j.ctx, 2); err != nil {
			t.Error(err)
		}
		time.Sleep(30 * time.Minute)
		full := count()
		if full != 4 {
			t.Errorf("%d attempts on full disks", full)
		}
		j.change(func() { j.diskBytes = capacity })
		time.Sleep(10 * time.Minute)
		if count() == full {
			t.Error("no attempt with space again")
		}
	})
}
