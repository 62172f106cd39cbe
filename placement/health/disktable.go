package health

// The table of disks that "ashlar disk status" and the console share.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// DiskTable lists disks, the faulty ones first, and otherwise by zone, rack, host and name.
type DiskTable []DiskRow

// DiskRow is a disk with its place. Fields are only ever added.
type DiskRow struct {
	Disk
	Host string `json:"host"`
	Zone string `json:"zone"`
	Rack string `json:"rack"`
	// Status is one word for State, Code and the state of the host.
	Status string `json:"status"`
	// Faulty is set unless the disk is known to have no fault.
	Faulty bool `json:"faulty"`
	// Current is false while its host does not report. The figures are then outdated or missing.
	Current bool `json:"current"`
	// Movement is "rebuilding" or "moving" while its data goes to other disks, or else "receiving" or empty.
	Movement string `json:"movement,omitempty"`
}

const unknownState = "unknown"

// NewDiskTable lists the disks of hosts. moves may be nil.
func NewDiskTable(hosts []Host, moves *Progress) DiskTable {
	movements := map[string]string{}
	if moves != nil {
		for _, name := range moves.Moving {
			movements[name] = "moving"
		}
		for _, name := range moves.Rebuilding {
			movements[name] = "rebuilding"
		}
	}
	var byRank [healthyRank + 1]DiskTable
	for _, h := range hosts {
		for _, d := range h.Disks {
			r := DiskRow{Disk: d, Host: h.Name, Zone: h.Zone, Rack: h.Rack, Current: d.Heard && h.State == topology.HostUp.String()}
			if d.Groups > 0 {
				r.Movement = cmp.Or(movements[d.Name], movements[h.Name])
			}
			if r.Movement == "" && d.GroupsArriving > 0 {
				r.Movement = "receiving"
			}
			r.Status = r.status()
			rank := r.rank()
			r.Faulty = rank < idleRank
			byRank[rank] = append(byRank[rank], r)
		}
	}
	return append(DiskTable{}, slices.Concat(byRank[:]...)...)
}

// StandsOut reports whether the disk is faulty for another reason than a silent host.
func (r *DiskRow) StandsOut() bool { return r.Faulty && (r.Current || r.hasOwnFault()) }

// hasOwnFault reports whether the disk's state is a fault, whatever that of its host.
func (r *DiskRow) hasOwnFault() bool {
	return r.State != "" && r.State != unknownState && r.State != diskstate.Healthy.String()
}

func (r *DiskRow) status() string {
	switch {
	case r.hasOwnFault():
		return r.State
	case r.Code == DiskSmartCode:
		return "smart-warning"
	case r.Code != "":
		return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(r.Code, "DISK_"), "_", "-"))
	case !r.Current || r.State == unknownState:
		return unknownState
	}
	return diskstate.Healthy.String()
}

// The order of the table. What often affects many disks at once comes after the faults of single ones.
const (
	failedRank = iota
	faultRank
	minorFaultRank
	silentRank
	commonRank
	idleRank
	healthyRank
)

func (r *DiskRow) rank() int {
	switch {
	case r.Code == DiskFailed:
		return failedRank
	case r.Code == DiskReplace, r.hasOwnFault() && r.Severity() == Notice:
		return minorFaultRank
	case r.hasOwnFault():
		return faultRank
	case !r.Current, r.Status == unknownState:
		return silentRank
	case r.Code == DiskFull, r.Code == ScrubOverdue:
		return commonRank
	case r.Code == DiskDraining, r.Code == DiskUnused:
		return idleRank
	case r.Code != "":
		return faultRank
	}
	return healthyRank
}

// Counts says how many disks have each status, as in "12 disks: 1 failed, 11 healthy".
func (t DiskTable) Counts() string {
	var parts []string
	for _, same := range t.GroupBy(func(r *DiskRow) string { return r.Status }) {
		parts = append(parts, fmt.Sprint(len(same), " ", same[0].Status))
	}
	if len(parts) == 0 {
		return "no disks"
	}
	return plural(len(t), "disk") + ": " + strings.Join(parts, ", ")
}

// GroupBy divides the table. The groups are in the order of their first rows.
func (t DiskTable) GroupBy(key func(*DiskRow) string) (groups []DiskTable) {
	index := map[string]int{}
	for i := range t {
		k := key(&t[i])
		if _, known := index[k]; !known {
			index[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], t[i])
	}
	return groups
}

// DiskCells are the figures of a row for people. What is not known now is empty.
type DiskCells struct {
	Used, Read, Write, Checksum string
	// Latency is that of reads, writes and flushes, in milliseconds.
	Latency, Smart, Scrub, Rebuild string
}

// Cells formats the row. moves is what NewDiskTable was given.
func (r *DiskRow) Cells(moves *Progress, now time.Time) (c DiskCells) {
	if r.Movement != "" {
		c.Rebuild = r.Movement + r.progress(moves)
	}
	if !r.Current {
		return c
	}
	if r.State != "" && r.State != diskstate.Missing.String() {
		c.Read, c.Write, c.Checksum = fmt.Sprint(r.Errors.Read), fmt.Sprint(r.Errors.Write), fmt.Sprint(r.Errors.Checksum)
	}
	c.Smart = r.Smart.word()
	if r.Code == DiskFailed || r.Code == DiskReplace {
		return c
	}
	c.Used = fmt.Sprintf("%d%%", r.UsedBytes*100/max(r.Bytes, 1))
	if r.Latency != (DiskLatency{}) {
		c.Latency = milliseconds(r.Latency.Read) + "/" + milliseconds(r.Latency.Write) + "/" + milliseconds(r.Latency.Flush)
	}
	c.Scrub = "never"
	if !r.Scrubbed.IsZero() {
		c.Scrub = span(int64(max(now.Sub(r.Scrubbed), 0)/time.Second)) + " ago"
	}
	switch {
	case !r.ScrubPausedUntil.IsZero():
		c.Scrub += ", paused"
	case r.Scrubbing:
		c.Scrub = fmt.Sprintf("running %d%%", r.ScrubPercent)
	}
	return c
}

// progress is the text that follows Movement.
func (r *DiskRow) progress(moves *Progress) string {
	switch {
	case r.MovesPaused:
		return ", paused"
	case moves != nil && (moves.Stalled != "" || moves.FullTarget == r.Name):
		return ", stalled"
	case r.BytesLeft > 0:
		return ", " + Size(r.BytesLeft) + " left"
	}
	return ""
}

func (s *DiskSmart) word() string {
	word := "ok"
	switch {
	case s == nil:
		return ""
	case s.Failing:
		word = "failing"
	case s.Concern != "":
		word = "warning"
	}
	if s.Temperature < 0 {
		return word
	}
	return fmt.Sprintf("%s %d°C", word, s.Temperature)
}

func milliseconds(d time.Duration) string {
	switch {
	case d <= 0:
		return "–"
	case d < time.Millisecond:
		return fmt.Sprintf("%.2f", d.Seconds()*1000)
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f", d.Seconds()*1000)
	}
	return fmt.Sprint(d.Milliseconds())
}

// Details says why the disk is faulty, or nothing.
func (r *DiskRow) Details() string {
	if r.Smart == nil || r.Smart.Concern == "" || r.Smart.Concern == r.Why {
		return r.Why
	}
	return strings.TrimPrefix(r.Why+"; SMART: "+r.Smart.Concern, "; ")
}
