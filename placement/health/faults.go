package health

import (
	"cmp"
	"fmt"
	"strings"

	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// DiskErrors counts the errors of a disk since they were last cleared. Fields are only ever added.
type DiskErrors struct {
	Read      uint64 `json:"read"`
	Write     uint64 `json:"write"`
	Checksum  uint64 `json:"checksum"`
	BadBlocks uint64 `json:"bad_blocks"`
	Outages   uint64 `json:"outages"`
}

// String lists the counts that are not zero.
func (e DiskErrors) String() string {
	var counts []string
	for _, c := range []struct {
		n    uint64
		noun string
	}{{e.BadBlocks, "bad block"}, {e.Read, "read error"}, {e.Write, "write error"}, {e.Checksum, "checksum error"}, {e.Outages, "outage"}} {
		if c.n > 0 {
			counts = append(counts, plural(int(c.n), c.noun))
		}
	}
	return strings.Join(counts, ", ")
}

// fault is a state of a disk that is in service.
type fault struct {
	state diskstate.State
	code  string
	// minor faults are notices until the disk is failing.
	minor bool
	// check is what to look at besides the drive.
	check string
}

// faults has the gravest first.
var faults = []fault{
	{diskstate.Overwritten, DiskOverwritten, false, "find out what else writes to the device"},
	{diskstate.Flapping, DiskFlapping, false, "check its cable, power and controller"},
	{diskstate.Slow, DiskSlow, false, "check its cable and what else uses the device"},
	{diskstate.Corrupting, DiskCorrupting, true, "check its cable and controller, and the host's memory"},
	{diskstate.BadSectors, DiskBadSectors, true, "read smartctl -x"},
}

// faultOf returns the zero value for a disk without one.
func faultOf(facts DiskFacts) fault {
	for _, f := range faults {
		if f.state == facts.Condition.State {
			f.minor = f.minor && !facts.Condition.Failing
			return f
		}
	}
	return fault{}
}

// emptied reports whether a drained disk has nothing that other disks lack.
func (t *seats) emptied(m *topology.Map, f Facts, i int) bool {
	return m.Disks[i].Drain && t.free(i) && f.Disks[topology.DiskNum(i)].Displaced == Displaced{Known: true}
}

// state adds the states that a daemon cannot know to those that it reports.
func (t *seats) state(m *topology.Map, f Facts, i int) diskstate.State {
	facts, failed := f.Disks[topology.DiskNum(i)], m.Disks[i].State != topology.DiskUp
	switch {
	case facts.Absent:
		return diskstate.Missing
	case failed && !t.needed(m, i), !failed && t.emptied(m, f, i):
		return diskstate.AwaitingReplacement
	case failed && facts.Condition.State < diskstate.Hanging:
		return diskstate.Failed
	}
	return facts.Condition.State
}

// faults raises the faulty disks that are in service. Warnings come first, so that notices cannot displace them.
func (r *raiser) faults() {
	disks := map[fault][]int{}
	for i := range r.m.Disks {
		n := topology.DiskNum(i)
		if f := faultOf(r.f.Disks[n]); f.code != "" && r.m.Live(n) && !r.seats.emptied(r.m, r.f, i) {
			disks[f] = append(disks[f], i)
		}
	}
	for _, minor := range []bool{false, true} {
		for _, f := range faults {
			f.minor = minor
			first := len(r.out)
			for _, i := range disks[f][:min(len(disks[f]), r.linesMax)] {
				fate, next := r.afterFault(i, f)
				r.addDisk(f.code, i, next, r.whyFaulty(i)+"."+fate)
			}
			r.more(f.code, len(disks[f]), "disk")
			for i := first; i < len(r.out); i++ {
				r.out[i].Note = minor
			}
		}
	}
}

// afterFault says what becomes of a faulty disk that is in service, and the remedy.
func (r *raiser) afterFault(i int, f fault) (fate, next string) {
	d, facts := &r.m.Disks[i], r.f.Disks[topology.DiskNum(i)]
	keep := "to keep it, " + f.check + ", then: " + diskCommand("clear", d)
	replace := r.replaceBeside(i) + "; " + keep
	switch {
	case d.Drain:
		return " It serves reads until it is empty.", r.unlessBlocked("wait until it is empty")
	case f.minor:
		return " It stays in service.", keep
	case !facts.Condition.Failing:
		return " It stays in service.", keep + "; otherwise " + r.replaceBeside(i)
	case d.NoAutoDrain:
		return " It is failing, and an operator has cancelled its drain.", replace
	case facts.NotDrained != "":
		return " It is failing, but is not emptied, because " + facts.NotDrained + ".", replace
	}
	return " It is failing.", replace
}

// replaceBeside is the remedy for a disk that is needed as a source.
func (r *raiser) replaceBeside(i int) string {
	d := &r.m.Disks[i]
	if d.Replaced() {
		return "add a drive with ashlar disk claim, then: " + diskCommand("drain", d)
	}
	return "install a new drive beside it, then on " + r.hostName(d.Host) + ": " + diskCommand("replace", d)
}

func diskCommand(verb string, d *topology.Disk) string {
	if d.Replaced() {
		return fmt.Sprintf("ashlar disk %s '%s'", verb, d.Name)
	}
	return "ashlar disk " + verb + " " + d.Name
}

// addDisk raises a code for a disk, with what a person needs to find the drive.
func (r *raiser) addDisk(code string, i int, next, text string) {
	d := &r.m.Disks[i]
	drive := driveOf(d, r.f.Disks[topology.DiskNum(i)])
	var where []string
	if drive.Serial != "" {
		where = append(where, "serial "+drive.Serial)
	}
	if h := r.m.Host(d.Host); h != nil && code == DiskReplace {
		where = append(where, "host "+h.Name)
	}
	if drive.Slot != "" {
		where = append(where, "drive bay "+drive.Slot)
	}
	name := d.Name
	if len(where) > 0 {
		name += " (" + strings.Join(where, ", ") + ")"
	}
	r.add(code, d.Name, next, "%s: %s", name, text)
	r.out[len(r.out)-1].DiskState = r.seats.state(r.m, r.f, i).String()
}

// driveOf completes a host's report from the map, which also knows a missing drive.
func driveOf(d *topology.Disk, facts DiskFacts) Drive {
	drive := facts.Drive
	drive.Serial = cmp.Or(drive.Serial, facts.Smart.Serial, d.Serial)
	drive.Slot = cmp.Or(drive.Slot, d.Bay)
	return drive
}

func (r *raiser) whyFaulty(i int) string {
	facts := r.f.Disks[topology.DiskNum(i)]
	return withCounts(cmp.Or(facts.Condition.Why, facts.Condition.State.String()), facts.Errors)
}

func withCounts(why string, errors DiskErrors) string {
	if errors == (DiskErrors{}) {
		return why
	}
	return fmt.Sprintf("%s (%v)", why, errors)
}

// whyFailed leaves out the error counts of a dead device, which only say how often it was asked.
func (r *raiser) whyFailed(i int) string {
	facts := r.f.Disks[topology.DiskNum(i)]
	why := cmp.Or(facts.Reason, facts.Condition.Why, "its daemon fenced it")
	switch state := facts.Condition.State; state {
	case diskstate.Hanging, diskstate.ReadOnly, diskstate.Overwritten:
		if !strings.Contains(why, state.String()) {
			why = fmt.Sprintf("it is %v: %s", state, why)
		}
		return withCounts(why, facts.Errors)
	}
	return why
}

func (r *raiser) whyEmptied(i int) string {
	switch d := &r.m.Disks[i]; {
	case r.f.Disks[topology.DiskNum(i)].Condition.State != diskstate.Healthy:
		return r.whyFaulty(i) + ". It is emptied"
	case d.AutoDrain && !d.Replaced():
		return "it was failing, and is emptied"
	}
	return "it is emptied"
}

// orUseReplaced advises a replaced disk that still works, for PUTs that lack disks. Only an operator takes it back.
func (r *raiser) orUseReplaced() string {
	for i, d := range r.m.Disks {
		if d.Replaced() && d.Drain && r.m.Live(topology.DiskNum(i)) {
			return ", or use a replaced disk again: " + diskCommand("drain --cancel", &d)
		}
	}
	return ""
}
