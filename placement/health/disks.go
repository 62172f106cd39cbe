package health

import (
	"fmt"
	"slices"
	"strings"

	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// OlderCopyOf is followed by a disk's name and a colon in the reason why a host rejects an older copy of that disk.
const OlderCopyOf = "it is an older copy of "

// CloneOf is followed by a disk's name in the reason why a host rejects another drive with that disk's label.
const CloneOf = "it is a clone of "

// NoSpaceBelow is the reason of a disk whose device has rejected a write for lack of space.
const NoSpaceBelow = "the storage below its device has no space left, as when a thin pool is full"

// Borrowed is the reason of a disk that its host has closed for a command.
const Borrowed = "it is closed for `ashlar disk grow` or `release`"

// disks raises the health codes of single disks that have not failed.
func (r *raiser) disks() {
	full := 0
	for i, d := range r.m.Disks {
		facts, live := r.f.Disks[topology.DiskNum(i)], r.m.Live(topology.DiskNum(i))
		if d.Doubt != 0 && live { // nothing checks a disk that is offline, and it may never return
			r.add(DiskSetBack, d.Name, "wait until the check is done; unless the disk has bad sectors, find out why it was set back",
				"%s may lack data: it was set back, or its start met unreadable blocks. All its pieces are being checked.", d.Name)
		}
		if facts.Lost > 0 && live {
			r.add(DiskLostData, d.Name, "if it was restored from a snapshot, wait for the rebuild: this warning ends with the daemon's next start. "+
				"Otherwise disable its write cache or replace it: it reports flushes that have not happened",
				"%s did not have %s that it had acknowledged as flushed. They are being rebuilt.", d.Name, plural(int(facts.Lost), "record"))
		}
		taken := facts.UsedBytes * 100 / max(1, d.Bytes)
		switch {
		case !live || r.st.Room != nil && r.st.Room.GroupsFull > 0: // FULL names them
		case taken >= fullPercent || facts.Room.full():
			full++
			switch {
			case full > r.linesMax:
			case facts.Room.full():
				r.add(DiskFull, d.Name, makeRoom, "%s is full: it accepts no more pieces (%d %% of its bytes are in use).", d.Name, taken)
			default:
				r.add(DiskFull, d.Name, makeRoom, "%s is %d %% full.", d.Name, taken)
			}
		}
	}
	for _, d := range r.f.UnusedDevices[:min(len(r.f.UnusedDevices), r.linesMax)] {
		next := "ashlar disk list --all on " + d.Host + "; remove it from disks in daemon.toml, or replace or claim it"
		if d.isOlderCopy() {
			next = useNewerCopy(d.Host)
		} else if strings.Contains(d.Why, CloneOf) {
			next = "detach the clone from " + d.Host + "; to use it instead, detach the original and restart the daemon"
		}
		r.add(DeviceRefused, d.Host, next, "%s does not use %s.", d.Host, strings.TrimSuffix(d.Why, "."))
	}
	r.more(DeviceRefused, len(r.f.UnusedDevices), "device")
	r.more(DiskFull, full, "disk")
	r.leaving()
	r.unused()
}

// unused raises the disks that no placement group has. After the restore of an older map, such
// disks can hold most of the data.
func (r *raiser) unused() {
	unused, classless := 0, 0
	var holding, namesakes []string
	for i, d := range r.m.Disks {
		if !r.st.Formed || !r.m.Live(topology.DiskNum(i)) || d.Drain || !r.seats.free(i) {
			continue
		}
		old, hasPredecessor := r.m.Predecessor(topology.DiskNum(i))
		switch facts := r.f.Disks[topology.DiskNum(i)]; {
		case facts.Displaced.Bytes > 0 || !facts.Displaced.Known && facts.UsedBytes > 0:
			holding = append(holding, d.Name)
		case d.LastResort: // a plan gives it nothing, and its fault has a health code
		case hasPredecessor && r.m.Live(old):
			namesakes = append(namesakes, d.Name)
		case len(r.m.Tables) == 0 || slices.ContainsFunc(r.m.Tables, func(t topology.Table) bool { return t.Medium.Accepts(d.Medium) }):
			unused++
		default:
			classless++
		}
	}
	if len(namesakes) > 0 {
		r.add(DiskUnused, "", "to replace the old disk: ashlar disk drain "+namesakes[0],
			"A new disk holds nothing, because the old disk of the same name is still in service: %s.", list(namesakes))
	}
	if len(holding) > 0 {
		r.add(DiskUnused, "", "keep these disks until their pieces have moved; then ashlar plan",
			"%s in no placement group, but may have the only copy of some pieces: %s.", agreeing(len(holding), "disk", "is", "are"), list(holding))
		r.note()
	} else if unused > 0 {
		r.add(DiskUnused, "", "ashlar plan", "%s nothing: new, or replaced by other disks. A plan gives %s a share.",
			agreeing(unused, "disk", "holds", "hold"),
			map[bool]string{true: "it", false: "them"}[unused == 1])
		r.note()
	} else if classless > 0 {
		r.add(DiskUnused, "", "ashlar class create, or ashlar disk medium", "No storage class uses the medium of %s.", plural(classless, "disk"))
		r.note()
	} else if len(namesakes) == 0 {
		r.underused()
	}
}

// failed raises the failed disks whose pieces are still needed.
func (r *raiser) failed() {
	failed := 0
	for i, d := range r.m.Disks {
		if d.State == topology.DiskUp || !r.seats.needed(r.m, i) {
			continue
		}
		failed++
		if failed > r.linesMax {
			continue
		}
		fate := ""
		switch {
		case r.seats.has[i] > 0:
			fate = " " + agreeing(r.seats.has[i], "group", "has", "have") + " one piece fewer until it is back or its data is rebuilt."
		case r.seats.from[i] > 0:
			fate = " Its data for " + plural(r.seats.from[i], "group") + " is being rebuilt on other disks."
		case r.seats.gaps > 0:
			fate = " What it may have received during a move is being rebuilt."
		}
		if r.m.Reliable(topology.DiskNum(i)) {
			fate += " It still serves reads: do not pull it."
		} else if r.m.Readable(topology.DiskNum(i)) {
			fate += " Parts of it may still be readable: do not pull it."
		}
		if r.f.Disks[topology.DiskNum(i)].Absent && r.m.Host(d.Host) != nil && !r.hasOlderCopy(i) {
			fate += " If daemon.toml no longer names it, add it to disks there, and restart the daemon."
		}
		r.addDisk(DiskFailed, i, r.afterFailure(i), r.whyFailed(i)+"."+fate)
	}
	r.more(DiskFailed, failed, "disk")
}

// afterFailure is the remedy for a failed disk whose pieces are still needed.
func (r *raiser) afterFailure(i int) string {
	d := &r.m.Disks[i]
	switch h := r.m.Host(d.Host); {
	case h == nil || d.Replaced():
		return r.unlessBlocked("wait until the rebuild is done")
	case r.lacksSpaceBelow(i):
		return r.freeSpaceBelow(i)
	case r.hasOlderCopy(i): // replacing it would give up the pieces that the copy has
		return useNewerCopy(h.Name)
	case r.seats.has[i] > 0 && r.seats.waiting > 0 && r.f.Moves.NoDisk != "": // DISK_REPLACE would never follow
		return r.replaceFailed(i)
	case r.f.Disks[topology.DiskNum(i)].Absent:
		return "check the drive with journalctl -u ashlar-daemon on " + h.Name + "; if daemon.toml is an older copy, add the disk to it on " + h.Name +
			", and restart the daemon; if the drive is dead, exchange it, then on " + h.Name + ": " + diskCommand("replace", d)
	case r.f.Disks[topology.DiskNum(i)].Condition.State == diskstate.Overwritten:
		const check = "find out what else writes to the device, then"
		if r.f.Disks[topology.DiskNum(i)].Condition.Readable { // it still has its label
			return check + ": " + diskCommand("clear", d)
		}
		return check + " on " + h.Name + ": " + diskCommand("replace", d)
	}
	if r.blamesDrive(i) {
		return r.unlessBlocked(r.replaceFailed(i))
	}
	return r.unlessBlocked("journalctl -u ashlar-daemon on " + r.hostName(d.Host))
}

// otherCauses are parts of the reasons for a failure that is not the drive's.
var otherCauses = []string{Borrowed, "index", "another owner", "a later release"}

// blamesDrive reports whether a new drive is the remedy for a failed disk. It is not while data is unavailable:
// only the old drives can end that.
func (r *raiser) blamesDrive(i int) bool {
	facts := r.f.Disks[topology.DiskNum(i)]
	mayRespond := facts.Condition.State == diskstate.Hanging && r.m.Disks[i].State != topology.DiskOut
	otherCause := slices.ContainsFunc(otherCauses, func(cause string) bool { return strings.Contains(facts.Reason, cause) })
	return !mayRespond && !otherCause && r.st.Verdict != Unavailable
}

// replaceFailed advises the replacement of a failed disk before its data is rebuilt.
func (r *raiser) replaceFailed(i int) string {
	d := &r.m.Disks[i]
	if d.LastResort && !d.MostlyLost {
		return r.replaceBeside(i)
	}
	return "install a new drive, and keep the failed one until the rebuild is done; then on " + r.hostName(d.Host) + ": " + diskCommand("replace", d)
}

func (r *raiser) lacksSpaceBelow(i int) bool {
	return r.f.Disks[topology.DiskNum(i)].Reason == NoSpaceBelow
}

// freeSpaceBelow advises no other device, because one from the same pool would make it worse.
func (r *raiser) freeSpaceBelow(i int) string {
	d := &r.m.Disks[i]
	return "free space in the pool or file system below " + d.Name + " on " + r.hostName(d.Host) + ", or extend it; the disk then returns by itself"
}

func (d Device) isOlderCopy() bool { return strings.Contains(d.Why, OlderCopyOf) }

// hasOlderCopy reports whether the host of a disk has rejected an older copy of it.
func (r *raiser) hasOlderCopy(i int) bool {
	d := &r.m.Disks[i]
	h := r.m.Host(d.Host)
	return h != nil && slices.ContainsFunc(r.f.UnusedDevices, func(unused Device) bool {
		return unused.Host == h.Name && strings.Contains(unused.Why, OlderCopyOf+d.Name+":")
	})
}

func useNewerCopy(host string) string {
	return "on " + host + ", mount the directory that was in use last; if that is lost, delete the file that " + DeviceRefused +
		" names; then restart the daemon"
}

// afterRebuild says what has become of a failed disk's data. A rebuild also ends if some stripes cannot be read.
func (r *raiser) afterRebuild() string {
	if r.st.Verdict == Unavailable {
		return "Its rebuild has ended, but may have left out data that cannot be read"
	}
	return "Its data was rebuilt elsewhere"
}

// leaving raises the disks that may be pulled, now or once they are empty. Disks of an offline host
// are left to the health code of that host.
func (r *raiser) leaving() {
	replace, draining := 0, 0
	for i, d := range r.m.Disks {
		h := r.m.Host(d.Host)
		if !r.st.Formed || !r.seats.counted(r.m, r.f, i) || h.State != topology.HostUp {
			continue
		}
		switch dead := d.State != topology.DiskUp; {
		case dead && !r.seats.needed(r.m, i):
			replace++
			if replace <= r.linesMax {
				r.replace(i, r.whyFailed(i)+". "+r.afterRebuild())
			}
		case dead || !d.Drain:
		case r.seats.emptied(r.m, r.f, i):
			replace++
			if replace <= r.linesMax {
				r.replace(i, r.whyEmptied(i))
			}
		default:
			draining++
			if draining <= r.linesMax {
				r.add(DiskDraining, d.Name, r.unlessBlocked("wait until it is empty"), "%s is being emptied: %s.", d.Name, r.inTheWay(i))
				r.note()
			}
		}
	}
	if r.more(DiskReplace, replace, "disk") {
		r.note()
	}
	if r.more(DiskDraining, draining, "disk") {
		r.note()
	}
}

// replace raises a disk that nobody needs any more. While stripes are at risk it stays:
// somebody may still get their pieces off it.
func (r *raiser) replace(i int, why string) {
	const notYet = ". Do not pull it yet: "
	switch {
	case r.safe() && (r.seats.gaps == 0 || r.m.Live(topology.DiskNum(i))):
		r.addDisk(DiskReplace, i, r.afterPull(i), why+safeToPull)
	case r.f.mapOutdated(r.m):
		r.addDisk(DiskReplace, i, "ashlar recover", why+notYet+"the cluster map is outdated.")
	case r.f.Check.Pending && r.st.Verdict != Unavailable && r.st.Verdict != AtRisk:
		next := "wait until the data check has ended"
		switch {
		case r.f.Check.stalled():
			_, next = r.f.Check.obstacle()
		case r.f.Check.Error != "":
			next = "ashlar repair report --now"
		}
		r.addDisk(DiskReplace, i, next, why+notYet+"the data check has not ended.")
	default:
		r.addDisk(DiskReplace, i, r.unlessBlocked("wait until all pieces are repaired"), why+notYet+"there are stripes that lack pieces.")
	}
	r.note()
}

// afterPull is the remedy for a disk that is safe to pull.
func (r *raiser) afterPull(i int) string {
	d := &r.m.Disks[i]
	replace := "put a new drive in its place, then on " + r.hostName(d.Host) + ": ashlar disk replace " + d.Name
	switch {
	case d.Replaced() && d.Drain:
		return "pull the old drive"
	case d.Replaced():
		return "pull the old drive, then: " + diskCommand("clear", d)
	case r.lacksSpaceBelow(i):
		return r.freeSpaceBelow(i)
	case r.f.Disks[topology.DiskNum(i)].Absent:
		return replace + "; to continue without it: " + diskCommand("clear", d)
	}
	return replace
}

// safe reports whether the cluster can do without everything that is offline.
func (r *raiser) safe() bool {
	return r.st.Verdict != Unavailable && r.st.Verdict != AtRisk && r.f.Accounted()
}

// inTheWay says what a disk that is being drained still holds.
func (r *raiser) inTheWay(i int) string {
	left := r.f.Disks[topology.DiskNum(i)].Displaced
	switch n := r.seats.has[i] + r.seats.from[i]; {
	case n > 0:
		return fmt.Sprintf("%s to go", plural(n, "group"))
	case left.Bytes > 0:
		return Size(left.Bytes) + " of pieces exist only on it"
	}
	return "its host is still checking whether it has the only copy of any piece"
}
