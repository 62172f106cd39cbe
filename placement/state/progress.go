package state

import (
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// The speed of rebuilds and moves.
//
// Each host counts the bytes and pieces that it has brought to their positions since it started. The machine
// adds up the increases of these counters, and keeps each host's rate (rate.go). A host that restarts counts from
// zero, so all that it reports then is new. What a host had counted before its first heartbeat to this machine is
// not: a new leader counts from there. placement/health estimates the remaining work.

// progress is the machine's record of the moves.
type progress struct {
	hosts map[ashlar.HostID]*counter
	bytes uint64 // moved since the machine took over
	seen  *topology.Map
	// positions are being filled now. filled counts those that were completed since the first was
	// reassigned, and began is the value of bytes at that time.
	positions, filled int
	began             uint64
	// returned positions are being filled, but had nearly everything from the start.
	returned map[health.Filled]bool
	last     time.Time // when a byte was last moved, or a position filled
	copied   time.Time // when a byte was last moved
	rebuilt  int       // of the positions, those whose previous disk is offline
	jobs     map[topology.DiskNum]job
	events   []Event

	measured rateConditions // under which the meters have run
}

// rateConditions are those whose change makes the rate so far a bad estimate.
type rateConditions struct {
	filling, rebuilding, paused, targetOffline bool
	budget                                     uint64
}

type counter struct {
	boot  ashlar.BootID
	done  health.Work
	meter rateMeter
}

func newProgress() progress {
	return progress{hosts: map[ashlar.HostID]*counter{}, returned: map[health.Filled]bool{}, jobs: map[topology.DiskNum]job{}}
}

// hear records a host's counter.
func (p *progress) hear(now time.Time, id ashlar.HostID, boot ashlar.BootID, moves *health.Moves) {
	if moves == nil {
		return
	}
	c, done := p.hosts[id], health.Work{Bytes: moves.Done, Pieces: moves.PiecesDone}
	if c == nil {
		p.hosts[id] = &counter{boot, done, newRateMeter(now)}
		return
	}
	if c.boot != boot || done.Bytes < c.done.Bytes {
		c.done = health.Work{}
	}
	added := done.Minus(c.done)
	c.boot, c.done = boot, done
	c.meter.add(now, added)
	if added.Bytes > 0 {
		p.bytes += added.Bytes
		p.last, p.copied = now, now
	}
}

// watch updates the record for the stored map and the current time.
func (s *Machine) watch(now time.Time) {
	p := &s.progress
	if m := s.written; m != nil && m != p.seen {
		p.follow(m, now)
		s.tell(p.seen, m, now)
		p.seen = m
	}
}

// follow counts the positions that are being filled, and those that were completed.
func (p *progress) follow(m *topology.Map, now time.Time) {
	p.rebuilt = 0
	positions, returned := 0, map[health.Filled]bool{}
	conditions := rateConditions{paused: m.Settings.MovesPaused, budget: m.Settings.MoveBytes}
	for g := range m.Groups {
		for _, f := range m.Groups[g].Fills {
			positions++
			p.rebuilt += one(!m.Live(f.From))
			if !m.Live(m.Groups[g].Disks[f.Position]) {
				conditions.targetOffline = true
			}
			key := health.Filled{Group: ashlar.GroupID(g), Position: f.Position, Since: f.Since}
			if p.returned[key] || p.wasReturned(m, g, f) {
				returned[key] = true
			}
		}
	}
	if p.positions == 0 && positions > 0 {
		p.filled, p.began, p.last = 0, p.bytes, now
	}
	if p.measured.paused && !conditions.paused {
		p.last = now // a pause is no stall
	}
	conditions.filling, conditions.rebuilding = positions > 0, p.rebuilt > 0
	if conditions != p.measured {
		p.measured = conditions
		for _, c := range p.hosts {
			c.meter = newRateMeter(now)
		}
	}
	if p.seen != nil && len(p.seen.Groups) == len(m.Groups) {
		for g := range p.seen.Groups {
			for _, f := range p.seen.Groups[g].Fills {
				if m.Groups[g].Fill(int(f.Position)) == nil {
					p.filled++
					p.last = now
				}
			}
		}
	}
	p.positions, p.returned = positions, returned
}

// wasReturned reports whether a position went back to the disk that it was being filled from.
func (p *progress) wasReturned(m *topology.Map, g int, f topology.Fill) bool {
	if p.seen == nil || len(p.seen.Groups) != len(m.Groups) {
		return false
	}
	was := p.seen.Groups[g].Fill(int(f.Position))
	return was != nil && was.Since != f.Since && was.From == m.Groups[g].Disks[f.Position]
}

// moveFacts returns the progress of the moves, for the status.
func (s *Machine) moveFacts() health.MoveFacts {
	p := &s.progress
	var f health.MoveFacts
	if s.seats.unplaced > 0 {
		f.NoDisk = s.seats.why
	}
	if p.positions == 0 {
		return f
	}
	f.Bytes, f.Filled, f.Returned = p.bytes-p.began, p.filled, len(p.returned)
	f.Idle = s.ticked.Sub(p.last)
	for _, h := range s.Map().Hosts {
		mem := s.heard[h.ID]
		if h.State != topology.HostUp || mem == nil || mem.moves == nil {
			continue
		}
		bytes, effort := p.hosts[h.ID].meter.rates()
		f.Rate += bytes
		f.EffortRate += effort
		f.Listed.Add(mem.moves.Listed)
		if mem.moves.Stalled != "" {
			f.Stalled = append(f.Stalled, health.Stalled{Host: h.Name, Why: mem.moves.Stalled})
		}
	}
	return f
}
