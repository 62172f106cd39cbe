package state

import (
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// Event is something that happened to a disk. The leader logs it once the quorum has stored the map
// with that change.
type Event struct {
	Code string
	Text string
	// Fields are alternating names and values.
	Fields []any
	// Bad is set for an event that needs attention.
	Bad bool
}

// The codes of events that are no health codes.
const (
	DiskBack    = "DISK_BACK"
	RepairBegun = "REPAIR_BEGUN"
	RepairDone  = "REPAIR_DONE"
	DrainBegun  = "DRAIN_BEGUN"
	DrainDone   = "DRAIN_DONE"
)

// job is the rebuild or the drain of one disk.
type job struct {
	lost      bool
	positions int
	// at and bytes are the time and the count of moved bytes when it began; zero if that was under
	// another leader.
	at    time.Time
	bytes uint64
}

// Events returns what happened since the last call.
func (s *Machine) Events() []Event {
	all := s.progress.events
	s.progress.events = nil
	return all
}

func (s *Machine) event(bad bool, code, text string, fields ...any) {
	s.progress.events = append(s.progress.events, Event{Code: code, Text: text, Fields: fields, Bad: bad})
}

// tell derives events from two consecutive maps. Was is nil for a machine that has just taken over.
func (s *Machine) tell(was, m *topology.Map, now time.Time) {
	if was != nil {
		s.tellDisks(was, m)
	}
	leaving := leavingDisks(m)
	left := make([]int, len(m.Disks)) // the positions that are being filled from a disk, or have yet to leave it
	for g := range m.Groups {
		for _, n := range m.Groups[g].Disks {
			left[n] += one(leaving[n])
		}
		for _, f := range m.Groups[g].Fills {
			left[f.From]++
			if _, known := s.progress.jobs[f.From]; known || !f.Lost && !m.Disks[f.From].Drain {
				continue
			}
			j := job{lost: f.Lost}
			if was != nil {
				j.at, j.bytes = now, s.progress.bytes
			}
			s.progress.jobs[f.From] = j
		}
	}
	for i := range m.Disks { // in their order
		n := topology.DiskNum(i)
		j, known := s.progress.jobs[n]
		switch {
		case !known:
		case left[n] == 0:
			delete(s.progress.jobs, n)
			s.ended(m, n, j, now)
		case j.positions == 0 && !j.at.IsZero():
			s.begun(m, n, j, left[n])
		}
		if known && left[n] > 0 {
			j.positions = max(j.positions, left[n])
			s.progress.jobs[n] = j
		}
	}
}

// tellDisks adds the events of disks that have failed or are back.
func (s *Machine) tellDisks(was, m *topology.Map) {
	for i := range min(len(was.Disks), len(m.Disks)) {
		before, d := was.Disks[i].State, &m.Disks[i]
		switch r := s.reports[d.ID]; {
		case before == topology.DiskUp && d.State != topology.DiskUp:
			fields := []any{"disk", d.Name, "cause", r.Reason, "groups", positionsOf(m, topology.DiskNum(i)), "bytes", r.Used}
			if r.Smart.Serial != "" {
				fields = append(fields, "serial", r.Smart.Serial)
			}
			s.event(true, health.DiskFailed, "a disk failed; reads go to other pieces", fields...)
		case before != topology.DiskUp && d.State == topology.DiskUp:
			n := topology.DiskNum(i) // it gets the positions back that are not filled yet
			s.event(false, DiskBack, "a disk is back", "disk", d.Name, "groups", positionsOf(m, n)+fillsOf(m, n))
		}
	}
}

func (s *Machine) begun(m *topology.Map, n topology.DiskNum, j job, positions int) {
	d := &m.Disks[n]
	fields := []any{"disk", d.Name, "groups", positions, "bytes", s.reports[d.ID].Used}
	if j.lost {
		s.event(true, RepairBegun, "a disk is marked out; its pieces are being rebuilt on other disks", fields...)
		return
	}
	s.event(false, DrainBegun, "a disk is being emptied", fields...)
}

// ended adds the event that a disk has no pieces left that others lack. Its bytes are all that were
// moved in the cluster during that time.
func (s *Machine) ended(m *topology.Map, n topology.DiskNum, j job, now time.Time) {
	if positionsOf(m, n) > 0 {
		return // it keeps them: it is back, or its drain was stopped
	}
	fields := []any{"disk", m.Disks[n].Name, "groups", j.positions}
	if !j.at.IsZero() {
		took := now.Sub(j.at)
		bytes := s.progress.bytes - j.bytes
		fields = append(fields, "bytes", bytes, "took", took.Round(time.Second), "bytes_per_second", uint64(float64(bytes)/max(took.Seconds(), 1)))
	}
	if j.lost {
		s.event(false, RepairDone, "the pieces of a disk that was marked out have been rebuilt", fields...)
		return
	}
	s.event(false, DrainDone, "the pieces of a disk that is to be emptied are on others", fields...)
}

func fillsOf(m *topology.Map, n topology.DiskNum) (fills int) {
	for g := range m.Groups {
		for _, f := range m.Groups[g].Fills {
			fills += one(f.From == n)
		}
	}
	return fills
}

func positionsOf(m *topology.Map, n topology.DiskNum) int {
	return countPositions(m, func(d topology.DiskNum) bool { return d == n })
}

func countPositions(m *topology.Map, on func(topology.DiskNum) bool) (positions int) {
	for g := range m.Groups {
		for _, d := range m.Groups[g].Disks {
			positions += one(on(d))
		}
	}
	return positions
}
