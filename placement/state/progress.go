package state

import (
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// How fast pieces get to other disks.
//
// Each host counts the bytes that it brought to their seats since it started. The machine
// adds up by how much the counters grew, and notes the sum every few seconds: that gives
// the rate of the last minutes. A host that starts again counts from nothing, so all that
// it says then is new. What it had counted before this machine first heard it is not: a new
// leader counts from its first heartbeat on. How much is left is estimated from the map
// (placement/health), which every leader has.

const (
	// rateWindow is the time over which the rate is taken.
	rateWindow  = 5 * time.Minute
	sampleEvery = 10 * time.Second
)

// progress is what the machine remembers of it.
type progress struct {
	hosts   map[ashlar.HostID]counter
	bytes   uint64   // that were brought to their seats since the machine began to listen
	samples []sample // of bytes, the oldest first
	seen    *topology.Map
	// seats are being filled; since the first of them was given away, filled others were,
	// and began is how far bytes were then.
	positions, filled int
	began             uint64
	// returned seats are being filled, but had nearly everything from the start.
	returned map[health.Filled]bool
	last     time.Time // when a byte or a seat was last done
	copied   time.Time // when a byte was
	rebuilt  int       // of the positions, those whose previous disk is offline
	jobs     map[topology.DiskNum]job
	events   []Event
}

type counter struct {
	boot ashlar.BootID
	done uint64
}

type sample struct {
	at    time.Time
	bytes uint64
}

func newProgress() progress {
	return progress{hosts: map[ashlar.HostID]counter{}, returned: map[health.Filled]bool{}, jobs: map[topology.DiskNum]job{}}
}

// hear takes in the counter of a host.
func (p *progress) hear(now time.Time, id ashlar.HostID, boot ashlar.BootID, moves *health.Moves) {
	if moves == nil {
		return
	}
	was, known := p.hosts[id]
	p.hosts[id] = counter{boot, moves.Done}
	if !known {
		return
	}
	if was.boot != boot || moves.Done < was.done {
		was.done = 0
	}
	if moves.Done > was.done {
		p.bytes += moves.Done - was.done
		p.last, p.copied = now, now
	}
}

// watch follows the map that is in the quorum, and time.
func (s *Machine) watch(now time.Time) {
	p := &s.progress
	if m := s.written; m != nil && m != p.seen {
		p.follow(m, now)
		s.tell(p.seen, m, now)
		p.seen = m
	}
	if n := len(p.samples); n == 0 || now.Sub(p.samples[n-1].at) >= sampleEvery {
		p.samples = append(p.samples, sample{now, p.bytes})
	}
	for len(p.samples) > 1 && now.Sub(p.samples[1].at) >= rateWindow {
		p.samples = p.samples[1:]
	}
}

// follow counts the seats that are being filled, and those that were.
func (p *progress) follow(m *topology.Map, now time.Time) {
	p.rebuilt = 0
	positions, returned := 0, map[health.Filled]bool{}
	for g := range m.Groups {
		for _, f := range m.Groups[g].Fills {
			positions++
			p.rebuilt += one(!m.Live(f.From))
			key := health.Filled{Group: ashlar.GroupID(g), Position: f.Position, Since: f.Since}
			if p.returned[key] || p.wasReturned(m, g, f) {
				returned[key] = true
			}
		}
	}
	if p.positions == 0 && positions > 0 {
		p.filled, p.began, p.last = 0, p.bytes, now
		p.samples = []sample{{now, p.bytes}}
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

// gaveBack reports whether a seat went back to the disk that it was being filled from.
func (p *progress) wasReturned(m *topology.Map, g int, f topology.Fill) bool {
	if p.seen == nil || len(p.seen.Groups) != len(m.Groups) {
		return false
	}
	was := p.seen.Groups[g].Fill(int(f.Position))
	return was != nil && was.Since != f.Since && was.From == m.Groups[g].Disks[f.Position]
}

// rate returns the bytes in a second over the window, 0 if it is too early to say.
func (p *progress) rate(now time.Time) uint64 {
	if len(p.samples) == 0 {
		return 0
	}
	first := p.samples[0]
	if d := now.Sub(first.at); d >= time.Second {
		return uint64(float64(p.bytes-first.bytes) / d.Seconds())
	}
	return 0
}

// moveFacts says how the pieces stand that are on their way to other disks.
func (s *Machine) moveFacts() health.MoveFacts {
	p := &s.progress
	f := health.MoveFacts{Older: s.olderThanMoves()}
	if s.seats.unplaced > 0 {
		f.NoDisk = s.seats.why
	}
	if p.positions == 0 {
		return f
	}
	f.Bytes, f.Filled, f.Returned = p.bytes-p.began, p.filled, len(p.returned)
	f.Rate, f.Idle = p.rate(s.ticked), s.ticked.Sub(p.last)
	for _, h := range s.Map().Hosts {
		if mem := s.heard[h.ID]; h.State == topology.HostUp && mem != nil && mem.moves != nil && mem.moves.Stalled != "" {
			f.Stalled = append(f.Stalled, health.Stalled{Host: h.Name, Why: mem.moves.Stalled})
		}
	}
	return f
}

// olderThanMoves names who keeps seats from moving because it is of an older release; of a
// host that was not heard yet nobody knows that.
func (s *Machine) olderThanMoves() string {
	who := s.olderService()
	for _, h := range s.Map().Hosts {
		if h.Name == who && s.heard[h.ID] == nil {
			return ""
		}
	}
	return who
}
