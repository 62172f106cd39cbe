package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// stateDirPercent in use of the volume of a host's state directory, without its reserve, raises
	// STATE_DIR_NEARFULL.
	stateDirPercent = 85
	// skewMax is how far a clock may be from the others. S3 rejects requests from 15 minutes on; a
	// clock that is kept by NTP is right within milliseconds, and a host's report may be some seconds
	// old.
	skewMax = 10 * time.Second
)

// Volume is where a host keeps its own files. No new metadata is accepted below Reserve free bytes.
// Size is zero if the host has not reported it.
type Volume struct{ Size, Free, Reserve uint64 }

// Full reports whether new metadata is rejected.
func (v Volume) Full() bool { return v.Free < v.Reserve }

func (v Volume) near() bool {
	return v.Size > 0 && (v.Size-v.Free)/100 >= (v.Size-v.Reserve)/100*stateDirPercent/100
}

// each raises a code for the first hosts of a list, and one line for the rest.
func each[T any](r *raiser, code string, all []T, raise func(T)) {
	for _, one := range all[:min(len(all), r.linesMax)] {
		raise(one)
	}
	r.more(code, len(all), "service")
}

// more counts those of n subjects that got no line of their own, and reports whether there are any.
func (r *raiser) more(code string, n int, noun string) bool {
	if n > r.linesMax {
		r.add(code, "", showMore, "… and %s more.", plural(n-r.linesMax, noun))
	}
	return n > r.linesMax
}

// serversWaitingForSpace returns the sorted names of the daemons and members that wait for space.
func (r *raiser) serversWaitingForSpace() (names []string) {
	for _, s := range r.f.Services {
		if s.WaitsForSpace {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// waitingForSpace raises services that a full volume has halted. It has no subject, which would
// mean a host that is online and rejects PUTs.
func (r *raiser) waitingForSpace() {
	if names := strings.Join(r.serversWaitingForSpace(), ", "); names != "" {
		r.add(StateDirFull, "", "delete other files from the volume of /var/lib/ashlar on "+names+", or enlarge it",
			"Services on %s wait for free space in their state directories. They continue automatically. "+
				"Until then, a server that has restarted serves no reads.", names)
	}
}

// fullVolumes raises state directories that are full.
func (r *raiser) fullVolumes() {
	var full []HostFacts
	for _, h := range r.f.Hosts {
		if h.StateDir.Full() {
			full = append(full, h)
		}
	}
	each(r, StateDirFull, full, func(h HostFacts) {
		remedy, deletes := "delete objects", "continue"
		if slices.Contains(r.serversWaitingForSpace(), h.Name) {
			remedy, deletes = "delete other files", "wait"
		}
		r.add(StateDirFull, h.Name, remedy+", or enlarge the volume of /var/lib/ashlar on "+h.Name,
			"%s rejects new metadata: the volume of its state directory has %s free of %s. PUTs get 503; deletes %s.",
			h.Name, Size(h.StateDir.Free), Size(h.StateDir.Size), deletes)
	})
}

// nearlyFullVolumes raises state directories that will soon be full.
func (r *raiser) nearlyFullVolumes() {
	var near []HostFacts
	for _, h := range r.f.Hosts {
		if !h.StateDir.Full() && (h.StateDir.near() || h.StateDirGrowth.BytesPerDay > 0) {
			near = append(near, h)
		}
	}
	each(r, StateDirNearFull, near, func(h HostFacts) {
		r.add(StateDirNearFull, h.Name, "enlarge the volume of /var/lib/ashlar on "+h.Name,
			"The volume of %s's state directory has %s free of %s. Below %s new metadata is rejected.%s",
			h.Name, Size(h.StateDir.Free), Size(h.StateDir.Size), Size(h.StateDir.Reserve), h.StateDirGrowth.forecast(h.StateDir))
	})
}

// maintenance raises the hosts whose rebuild is held off, one line for each end time.
func (r *raiser) maintenance() {
	names := map[int64][]string{}
	for _, h := range r.m.Hosts {
		if h.Maintenance.After(r.f.Now) {
			names[h.Maintenance.Unix()] = append(names[h.Maintenance.Unix()], h.Name)
		}
	}
	for _, until := range slices.Sorted(maps.Keys(names)) {
		hosts := names[until]
		r.add(HostMaintenance, strings.Join(hosts, ","), "ashlar host maintenance "+strings.Join(hosts, " ")+" --end, when the work is done",
			"%s: in maintenance until %s UTC. Ashlar does not rebuild data from there before then.", list(hosts), time.Unix(until, 0).UTC().Format(time.DateTime))
		r.note()
	}
}

// slow raises hosts that do not respond to their peers in time.
func (r *raiser) slow() {
	slow := slices.DeleteFunc(slices.Clone(r.f.Hosts), func(h HostFacts) bool { return !h.Lags })
	each(r, HostSlow, slow, func(h HostFacts) {
		r.add(HostSlow, h.Name, "check the network of "+h.Name+": ip -s link, ethtool, the switch port",
			"%s reaches the placement quorum, but responds to its peers too slowly. Gateways use it last.", h.Name)
	})
}

// clocks raises clocks that differ from most. All are measured by the leader's, which may
// be the wrong one itself.
func (r *raiser) clocks() {
	type clock struct {
		name  string
		ahead time.Duration
	}
	var all []clock
	for _, m := range r.f.Members {
		all = append(all, clock{"placement member " + m.Name, m.Ahead})
	}
	for _, h := range r.f.Hosts {
		all = append(all, clock{h.Name, h.Ahead})
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b clock) int { return cmp.Compare(a.ahead, b.ahead) })
	middle := all[len(all)/2].ahead
	off := slices.DeleteFunc(all, func(c clock) bool { return (c.ahead - middle).Abs() <= skewMax })
	each(r, ClockSkew, off, func(c clock) {
		word := "ahead of"
		if c.ahead < middle {
			word = "behind"
		}
		r.add(ClockSkew, c.name, "chronyc tracking, or timedatectl, on it",
			"The clock of %s is %v %s the others.", c.name, (c.ahead - middle).Abs().Round(time.Second), word)
	})
}
