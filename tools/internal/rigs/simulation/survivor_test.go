//go:build integration

package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// One replica is left of a shard, and the journal shows that it is not the newest source.

// leaveOnly erases the metadata stores of the other hosts, and starts all hosts again.
func (h *histories) leaveOnly(survivor *host, meanwhile func()) {
	for _, one := range h.hosts {
		h.power(one, 1)
		if one != survivor {
			h.change(one.eraseState)
		}
	}
	meanwhile()
	for _, one := range h.hosts {
		h.power(one, -1)
	}
	h.wait(time.Minute)
}

// A leader that is cut off appends entries that are never committed. They make its log longer than the journal.
func TestLongLogOfAFormerLeaderDoesNotOutrankTheJournal(t *testing.T) {
	shape := Shape{Hosts: 3, Zones: 3, Disks: 1, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	for _, noCheckpoint := range []bool{false, true} {
		t.Run(fmt.Sprint("noCheckpoint=", noCheckpoint), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				shards, err := h.operator.Shards(h.ctx)
				if err != nil {
					t.Error(err)
					return
				}
				leader := h.hostNamed(shards[0].Leader)
				others := slices.DeleteFunc(slices.Clone(h.hosts), func(o *host) bool { return o == leader })
				cutOff := &cut{from: nodesOf([]*host{leader}), to: nodesOf(others)}
				h.change(func() { h.cuts = append(h.cuts, cutOff, &cut{from: cutOff.to, to: cutOff.from}) })
				ctx, cancel := context.WithTimeout(h.ctx, 300*time.Millisecond)
				defer cancel()
				var wg sync.WaitGroup
				for i := range 100 {
					txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: fmt.Append(nil, "T", i), Value: []byte("x")}}}
					wg.Go(func() { _ = h.rows.Commit(ctx, 0, txn) })
				}
				wg.Wait()
				h.power(leader, 1)
				h.change(func() { h.cuts = nil })
				h.wait(15 * time.Second)
				h.write("later", 3)
				h.wait(2 * health.JournalLagMax)
				h.leaveOnly(leader, func() {
					h.power(leader, -1)
					if noCheckpoint {
						h.erase(h.pieces("checkpoint")...)
					}
				})
				if _, err := h.recoverWith(noCheckpoint); err != nil {
					t.Error(err)
				}
				h.requireAll()
			})
		})
	}
}

// The journal cannot give the writes that the old replica lacks, but it shows that there were some.
func TestOldReplicaBesideANewerJournalNeedsConsent(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		old, want := h.hosts[0], maps.Clone(h.want)
		restore := h.imageOf([]*host{old}, false, true)
		var erased []*segment.Record
		for n := range 2 { // the first of these sessions is lost, so the second does not follow the replica
			erased = h.pieces("changes")
			h.restartAll()
			h.wait(4 * health.JournalLagMax)
			h.write(fmt.Sprint("session", n), 2)
			h.wait(2 * health.JournalLagMax)
		}
		h.leaveOnly(old, func() {
			restore()
			h.power(old, -1)
			h.erase(append(erased, h.pieces("checkpoint")...)...)
		})
		stale := filepath.Join(h.dir, fmt.Sprintf("recovered-replica-%v-0.rows", h.operator.Map().Cluster))
		if err := os.WriteFile(stale, nil, 0o600); err != nil {
			t.Error(err)
		}
		var rejection recovery.Refusal
		if _, err := h.recoverWith(false); !errors.As(err, &rejection) || !strings.Contains(err.Error(), "access keys") {
			t.Errorf("without consent: %v", err)
		} else if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(stale); err == nil {
			t.Error("the rows that an earlier run has saved are left")
		}
		h.want = want
		h.requireAll()
	})
}

// An import begins a new history in the journal. Without its checkpoints, the journal offers the one before.
func TestOldReplicaBesideASupersededJournalNeedsConsent(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		checkpoints, earlier := h.pieces("checkpoint"), map[*segment.Record]*disk{}
		remember := func() {
			for _, d := range h.disks {
				for _, r := range d.pieces {
					if strings.Contains(r.Owner.Key, "changes") || slices.Contains(checkpoints, r) {
						earlier[r] = d
					}
				}
			}
		}
		watching, stop := context.WithCancel(h.ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			for h.change(remember); ashlar.Sleep(watching, 5*time.Millisecond) == nil; {
				h.change(remember)
			}
		})
		h.leaveOnly(nil, func() {})
		if _, err := h.recoverWith(false); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		stop()
		wg.Wait()
		h.write("imported", 2)
		h.wait(2 * health.JournalLagMax)
		old := h.hosts[0]
		restore := h.imageOf([]*host{old}, false, true)
		h.write("later", 2)
		h.wait(2 * health.JournalLagMax)
		h.leaveOnly(old, func() {
			restore()
			h.power(old, -1)
			h.erase(h.pieces("checkpoint")...)
			h.change(func() { // as if the erased checkpoints had never replaced these
				for r, d := range earlier {
					if d.pieces[r.Key] == nil {
						d.put(r)
					}
				}
			})
		})
		if j, err := h.journal().Shard(h.ctx, 0); err != nil || j.Superseded.IsZero() {
			t.Errorf("the journal is not superseded: %v", err)
		}
		var rejection recovery.Refusal
		if _, err := h.recoverWith(false); !errors.As(err, &rejection) {
			t.Errorf("without consent: %v", err)
		} else if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}
