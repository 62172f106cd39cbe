package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// modelRebuild has six hosts with equal shares. Each spends the first half of its time on pieces of one length,
// and the second on those of another. No position is complete before the end.
type modelRebuild struct {
	took       time.Duration
	pieceBytes [2]uint64
	newLeader  bool
}

// done returns a host's work after some time. Its disks cost more for each piece than the estimate assumes.
func (r modelRebuild) done(after time.Duration) (w health.Work) {
	for _, bytes := range r.pieceBytes {
		pieces := uint64(min(max(after, 0), r.took/2).Seconds() * 400e6 / float64(bytes+47*ashlar.KiB))
		w = w.Plus(health.Work{Bytes: pieces * bytes, Pieces: pieces})
		after -= r.took / 2
	}
	return w
}

// begin fills the disks, loses one, and returns the number of its positions.
func (r modelRebuild) begin(c *crew) int {
	lost, _ := c.positions(1, 1)
	for h := range c.beats {
		for d := range c.beats[h].Disks {
			has, _ := c.positions(h, d)
			c.beats[h].Disks[d].Used = r.done(r.took).Bytes * uint64(6*has) / uint64(lost)
		}
	}
	c.fail(1, 1, true)
	for !c.m().Filling() {
		c.pass(time.Second)
	}
	return lost
}

func (r modelRebuild) check(t *testing.T) {
	c := newCrew(t)
	positions := r.begin(c)
	const step, listing = 500 * time.Millisecond, 1300 * time.Millisecond
	knownFrom := r.took / 10
	for at := -listing; at < r.took; at += step {
		for h := range c.beats {
			done := r.done(at)
			moves := &health.Moves{Done: done.Bytes}
			moves.PiecesDone = done.Pieces
			moves.Listed = health.Listed{Positions: float64(positions) / 6, Left: r.done(r.took).Minus(done)}
			c.beats[h].Moves = moves
		}
		if r.newLeader && at >= r.took/2 {
			c.s, r.newLeader, knownFrom = New(c.cfg, c.m(), c.now), false, at+step+r.took/10
		}
		c.pass(step)
		if at < knownFrom+step {
			continue
		}
		p := health.Judge(c.m(), c.s.Facts()).Moves
		got, want := float64(p.SecondsLeft), (r.took-at).Seconds()+1
		if got > 1.2*want+0.5 || got < want/1.2-0.5 {
			t.Fatalf("after %v, %.1f s are left: %v", at, want, p)
		}
	}
}

func TestEstimateIsTrueAfterATenth(t *testing.T) {
	const large, small = 4 * ashlar.MiB, 16 * ashlar.KiB
	for _, took := range []time.Duration{5 * time.Second, 10 * time.Second, 30 * time.Second} {
		var all []modelRebuild
		for _, sizes := range [][2]uint64{{large, large}, {small, small}, {large, small}, {small, large}} {
			all = append(all, modelRebuild{took, sizes, false}, modelRebuild{took, sizes, true})
		}
		for _, r := range all {
			t.Run(fmt.Sprint(took, r.pieceBytes, r.newLeader), r.check)
		}
	}
}

func TestRateIsMeasuredAgainWhenConditionsChange(t *testing.T) {
	for name, slowDown := range map[string]func(*topology.Map){
		"a pause":           func(m *topology.Map) { m.Settings.MovesPaused = true },
		"a budget":          func(m *topology.Map) { m.Settings.MoveBytes = 1 },
		"an offline source": func(m *topology.Map) { m.Disks[0].State = topology.DiskOut },
		"an offline target": func(m *topology.Map) { m.Disks[1].State = topology.DiskOut },
	} {
		newMap := func() *topology.Map {
			return &topology.Map{
				Hosts: []topology.Host{{ID: 1}}, Disks: []topology.Disk{{Host: 1}, {Host: 1}},
				Groups: []topology.Group{{Disks: []topology.DiskNum{1}, Fills: []topology.Fill{{From: 0}}}},
			}
		}
		p, now, moves := newProgress(), time.Unix(1, 0), &health.Moves{}
		work := func(seconds int, rate uint64) {
			for range seconds {
				now = now.Add(time.Second)
				moves.Done += rate
				p.hear(now, 1, ashlar.BootID{}, moves)
			}
		}
		slow := newMap()
		slowDown(slow)
		p.follow(slow, now)
		work(10, 1)
		work(300, 0)
		p.follow(newMap(), now)
		if p.last.Equal(now) != slow.Settings.MovesPaused {
			t.Errorf("after %s, the moves count as idle for %v", name, now.Sub(p.last))
		}
		work(10, 1000)
		if rate, _ := p.hosts[1].meter.rates(); rate != 1000 {
			t.Errorf("after %s, the rate is %d", name, rate)
		}
	}
}

func TestNoTimeIsGivenForPausedMovesBesideARebuild(t *testing.T) {
	c := newCrew(t)
	modelRebuild{took: time.Minute, pieceBytes: [2]uint64{ashlar.MiB, ashlar.MiB}}.begin(c)
	m, facts := c.m().Clone(), c.s.Facts()
	facts.Moves.Bytes, facts.Moves.Rate = ashlar.GiB, ashlar.MiB
	m.Settings.MovesPaused = true
	if p := health.Judge(m, facts).Moves; p.SecondsLeft == 0 {
		t.Errorf("the rebuild alone: %+v", *p)
	}
	g := slices.IndexFunc(m.Groups, func(g topology.Group) bool { return len(g.Fills) > 0 })
	m.Groups[g].Fills[0].From = 0 // a disk that is online
	if p := health.Judge(m, facts).Moves; p.SecondsLeft != 0 {
		t.Errorf("with a move: %+v", *p)
	}
}

func TestRateLeavesOutTheSlowStart(t *testing.T) {
	now := time.Unix(1, 0)
	meter := newRateMeter(now)
	for beat := range 20 {
		now = now.Add(100 * time.Millisecond)
		meter.add(now, health.Work{Bytes: min(uint64(1)<<beat, 256)})
	}
	if rate, _ := meter.rates(); rate < 2550 || rate > 2570 {
		t.Errorf("the rate is %d, want 2560", rate)
	}
}
