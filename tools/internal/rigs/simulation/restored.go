package simulation

// After the restore of a snapshot, the operator does what the status prints.

import (
	"slices"
	"strings"
	"time"

	"ashlar/placement/health"
)

// afterRestore reads every object and sends other requests. The operator looks at the status within
// seconds, or after the days in which the garbage is collected.
func (w *world) afterRestore(c choice, e excuse) {
	if w.over() {
		return
	}
	w.restored = time.Now()
	w.disturb()
	w.requests(c.Rand, 4, 2*eventPace)
	w.readAll(eventPace)
	if len(e.unseen) > 0 {
		w.checkReturn(e.unseen)
		return
	}
	wait := oneOf(c.Rand, noticeMax, noticeMax, noticeMax, time.Minute, garbageNaps*napMax)
	for i := range recoveriesMax {
		w.after(wait+time.Duration(i)*noticeMax, w.followStatus)
	}
	if c.IntN(4) > 0 { // otherwise the next events come first
		w.pass(wait + step)
	}
}

// followStatus runs the commands that the status prints for older parts.
func (w *world) followStatus() {
	w.check()
	if w.raised(health.KeyringMismatch) || w.raised(health.KeyringsDiffer) || w.raised(health.SecretFileProblem) {
		w.change(w.restoreKeys)
	}
	switch {
	case w.status.Verdict == "" || w.trouble() == "":
	case w.listDisks():
	case w.rolledBack() && w.intact() && w.allDisksServe():
		w.recoverShards()
	}
}

// rolledBack reports whether the status asks for `ashlar recover` after a snapshot.
func (w *world) rolledBack() bool {
	return w.raised(health.ShardsRolledBack) || w.raised(health.QuorumOutdated)
}

// listDisks adds the disks to the configurations that lack them, and restarts those daemons. It
// reports whether there were any.
func (w *world) listDisks() (added bool) {
	for _, h := range w.existingHosts() {
		if !slices.ContainsFunc(h.disks, func(d *disk) bool { return d.unlisted && d.exists() }) {
			continue
		}
		added = true
		w.note("the configuration of %s names all its disks again", h.name)
		w.stop(h)
		w.change(func() {
			for _, d := range h.disks {
				d.unlisted = false
			}
		})
		w.start(h)
		w.disturb()
	}
	return added
}

// reopenSetBack ends the warning about records that a device has lost. It lasts until the disk is opened again.
// Blocks that stay unreadable can raise it at every start, and then the remedy is a new disk.
func (w *world) reopenSetBack() {
	for _, c := range w.status.Codes {
		if c.Code != health.DiskLostData {
			continue
		}
		name, _, _ := strings.Cut(c.Subject, "/")
		h := w.hostNamed(name)
		if i := slices.IndexFunc(h.disks, func(d *disk) bool { return d.name == c.Subject && !d.destroyed }); i >= 0 && h.disks[i].device.bad != nil {
			d := h.disks[i]
			if d.device.bad.reopened && w.status.Reads.Disks > 0 {
				w.reached(pathBadBlocksLast)
				w.destroyDisk(d)
				w.note("replaced: %s", w.replaceDead())
				w.disturb()
				return // the next one waits for the rebuild
			}
			d.device.bad.reopened = true
		}
		w.stop(h)
		w.start(h)
		w.disturb()
	}
}

// trustHosts ends the doubt about restored replicas once the cluster calls itself HEALTHY: every
// object must then be readable. The caller holds mu.
func (w *world) trustHosts() {
	for _, h := range w.hosts {
		if h.outdated {
			h.outdated, w.read = false, false
			h.unheard = slices.DeleteFunc(slices.Clone(w.disks), w.heard)
		}
	}
}

// doubtHosts renews that doubt when a disk returns that the cluster could not ask: it may show that
// the replicas are older. The caller holds mu.
func (w *world) doubtHosts() {
	for _, h := range w.hosts {
		if slices.ContainsFunc(h.unheard, w.heard) {
			h.outdated, h.unheard, w.restored = true, nil, time.Now()
		}
	}
}

func (w *world) heard(d *disk) bool { return d.responds() && w.connected() }
