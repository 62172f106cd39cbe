//go:build integration

package simulation

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// showing counts the records with a text in their owner, and the pieces of the journal with it in their data.
func (h *histories) showing(text string) (owners, journal int) {
	h.change(func() {
		for _, d := range h.disks {
			for _, r := range d.pieces {
				if strings.Contains(r.Owner.Key, text) {
					owners++
				}
				if bytes.Contains(r.Data, []byte(text)) {
					journal++
				}
			}
		}
	})
	return owners, journal
}

func (h *histories) beginHidingNames() {
	h.hideNames(choice{})
	h.wait(time.Minute)
	if !h.operator.Map().HidesNames() {
		h.t.Error("names are not hidden")
	}
}

func TestHidingNamesReplacesTheJournal(t *testing.T) {
	for name, shape := range map[string]Shape{"one disk": oneDisk, "three hosts": threeHosts} {
		t.Run(name, func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				if owners, journal := h.showing("before"); owners == 0 || journal == 0 {
					t.Errorf("at first, %d owners and %d pieces of the journal show names", owners, journal)
				}
				h.beginHidingNames()
				h.write("patient", 3)
				h.wait(2 * health.JournalLagMax)
				if _, journal := h.showing("before"); journal > 0 {
					t.Errorf("%d pieces of the journal still show earlier names", journal)
				}
				if owners, journal := h.showing("patient"); owners+journal > 0 {
					t.Errorf("%d owners and %d pieces of the journal show new names", owners, journal)
				}
				for _, r := range h.pieces("map/") {
					if _, _, err := journal.Open(r.Owner, r.Data); !errors.Is(err, journal.ErrNoKey) {
						t.Errorf("%s opens without the key: %v", r.Owner.Key, err)
					}
				}
				checkpoint := h.pieces("checkpoint")[0].Owner.Key
				h.restartAll()
				h.wait(time.Minute)
				if now := h.pieces("checkpoint")[0].Owner.Key; now != checkpoint {
					t.Errorf("a restart has replaced %s with %s", checkpoint, now)
				}
				h.compare("with the key", h.journal())
				h.recoverFromDisks()
				h.requireAll()
				if _, journal := h.showing("patient"); journal > 0 {
					t.Errorf("after a recovery, %d pieces of the journal show names", journal)
				}
			})
		})
	}
}

// The quorum returns from a snapshot that has no names key, and no gateway opens the one on the disks.
func TestAMissingNamesKeyLosesNothing(t *testing.T) {
	shape := threeHosts
	shape.Large = ashlar.Code{K: 2, M: 1}
	runHistories(t, shape, func(h *histories) {
		restore := h.imageOf(nil, false, true)
		h.beginHidingNames()
		h.write("patient", 12)
		h.wait(2 * health.JournalLagMax)
		h.change(func() { h.keysOffered = false })
		restore()
		h.restartAll()
		h.startOperator()
		h.wait(time.Minute)
		if h.operator.Map().NamesKey() != nil {
			t.Error("the map has kept its key")
		}
		encrypted := func() (all map[segment.Key]*disk) {
			all = map[segment.Key]*disk{}
			h.change(func() {
				for _, d := range h.disks {
					for key, r := range d.pieces {
						if !d.destroyed && r.NamesKey != 0 && strings.HasPrefix(h.ownerOf(r).Key, "patient") {
							all[key] = d
						}
					}
				}
			})
			return all
		}
		before := encrypted()
		holderOn := func(host *host) *disk { // the other disk of that host takes its pieces
			holders := slices.Collect(maps.Values(before))
			return host.disks[slices.IndexFunc(host.disks, func(d *disk) bool { return slices.Contains(holders, d) })]
		}
		victim := holderOn(h.hosts[0])
		requireKept := func(when string) {
			h.passDays()
			after := encrypted()
			if len(after) != len(before) || slices.Contains(slices.Collect(maps.Values(after)), victim) || h.operator.Map().NamesKey() != nil {
				t.Errorf("after %s, %d of %d pieces are left with their owners: %v", when, len(after), len(before), after)
			}
		}
		if _, _, err := h.operator.Drain(h.ctx, h.numbers([]*disk{victim}), true); err != nil {
			t.Error(err)
		}
		requireKept("a drain")
		victim = holderOn(h.hosts[1])
		h.destroyDisk(victim)
		h.wait(time.Minute)
		h.replaceDead()
		requireKept("a rebuild")
		h.change(func() { h.keysOffered = true })
		h.requireAll()
	})
}

// Everything but the disks returns to a time before names were hidden.
func TestARecoveryWithoutTheNamesKeyChangesNothing(t *testing.T) {
	runHistories(t, oneDisk, func(h *histories) {
		rollBack := h.image()
		h.beginHidingNames()
		h.write("patient", 3)
		h.wait(2 * health.JournalLagMax)
		h.change(func() { h.keysOffered = false })
		rollBack()
		h.startOperator()
		h.wait(time.Minute)
		h.requireRolledBack("without the key")
		recoverWith := func(key []byte) error {
			ctx, cancel := context.WithTimeout(h.ctx, 5*time.Minute)
			defer cancel()
			run := &recovery.Run{
				Place: h.operator, Hosts: h.operatorsHosts, WorkDir: h.dir, StartHosts: func() error { return nil },
				Out: io.Discard, AcceptDataLoss: key == nil, NamesKey: key,
			}
			_, err := run.Recover(ctx, nil)
			return err
		}
		if err := recoverWith(nil); !errors.Is(err, journal.ErrNoKey) {
			t.Errorf("a recovery without the key: %v", err)
		}
		h.requireRolledBack("after that recovery")
		if err := recoverWith(h.namesKey()); err != nil {
			t.Errorf("a recovery with the key: %v", err)
		}
		h.change(func() { h.keysOffered = true })
		h.requireAll()
	})
}

func TestABackupFromBeforeNamesWereHiddenIsRestored(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		h.beginHidingNames()
		h.restoreFrom(stream)
		if !h.operator.Map().HidesNames() {
			t.Error("names are no longer hidden")
		}
		h.requireAll()
	})
}
