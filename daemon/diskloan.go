package daemon

// How the host lends a disk to "ashlar disk grow" and "ashlar disk release".

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/internal/diskloan"
	"ashlar/placement/health"
)

func (d *disks) loanOf(id ashlar.DiskID) diskloan.State {
	return diskloan.StateOf(d.cfg.Dir, id.String())
}

// followLoan closes a disk that a command has borrowed, and opens or drops it afterwards. It reports whether
// the watcher must leave the slot alone.
func (d *disks) followLoan(ctx context.Context, s *slot) bool {
	state := d.loanOf(s.id)
	if state != diskloan.None && !s.lent.Swap(true) {
		d.log.Info("the disk is closed for a command", "disk", s.name, "path", s.path)
		d.retire(s, health.Borrowed)
		d.saveFaults(s)
	}
	switch {
	case state == diskloan.Released:
		d.log.Info("the disk is released", "disk", s.name, "path", s.path)
		d.drop(s)
	case state == diskloan.None && s.lent.Load():
		d.takeBack(ctx, s)
	}
	return state != diskloan.None
}

func (d *disks) takeBack(ctx context.Context, s *slot) {
	defer s.lent.Store(false)
	if !s.faults.HasOtherOwner() {
		s.retry.schedule()
		d.reopen(ctx, s, s.path)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason == health.Borrowed {
		s.reason = "it could not be opened again after a command"
	}
}

// drop removes a closed slot, and ends its watcher.
func (d *disks) drop(s *slot) {
	s.dropped = true
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slots = slices.DeleteFunc(d.slots, func(other *slot) bool { return other == s })
}

// forgetReleased removes the files of the released disks that have no slot. Nothing opens such a disk until
// the file of its loan is gone.
func (d *disks) forgetReleased() {
	for _, name := range diskloan.AllReleased(d.cfg.Dir) {
		var id ashlar.DiskID
		if id.UnmarshalText([]byte(name)) != nil || d.has(id) {
			continue
		}
		err := errors.Join(os.RemoveAll(d.indexDir(id)), os.RemoveAll(d.faultsFile(id)), os.RemoveAll(d.openingFile(id)))
		if err == nil {
			err = ashlar.RemoveFile(diskloan.File(d.cfg.Dir, name))
		}
		if err != nil {
			d.log.Warn("the files of a released disk are not removed", "disk", id, "error", err)
		}
	}
}

func (d *disks) indexDir(id ashlar.DiskID) string {
	return filepath.Join(d.cfg.Dir, "index", id.String())
}
