package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/tools/internal/rigs/ageing"
)

// Scenario is everything that a seed decides.
type Scenario struct {
	Seed   uint64
	Shape  Shape
	Events []Event
	// Tail is the time from the last event until all faults end.
	Tail time.Duration
	// Each is set by a method such as WithUndelete.
	Undelete, Sites, AutomaticSplits bool
	// Ageing, if set, is played instead of the events.
	Ageing *ageing.Schedule
}

// Shape is the cluster at the start.
type Shape struct {
	Hosts, Zones, Disks int // Disks is per host
	Large, Small        ashlar.Code
	Groups, Shards      int
	// StripeBytes and SmallMax replace the small defaults of the simulation.
	StripeBytes, SmallMax uint32
	// Objects are written before the first event. They fill the disks to about Fill percent.
	Objects, Fill int
	Ack           wire.Ack
	Versioned     bool
	// DiskDelay and NetDelay are the mean latencies.
	DiskDelay, NetDelay time.Duration
	// ZoneDelay is added to each message between two zones. No seed sets it.
	ZoneDelay time.Duration
	// Real moves take hours. MoveDelay is added to each copy, rebuild and delete of a piece, and
	// Paused holds all moves up until an event or the end of the run resumes them.
	MoveDelay time.Duration
	Paused    bool
	// RealLogs gives each disk the segment log and its index.
	RealLogs bool
	// HardDisks makes those logs treat their devices as rotating, and lets a flush take time.
	HardDisks bool
	// LongStripes lets pieces have several cells.
	LongStripes bool
	// EmptyRanges gives the bucket partitions that can merge.
	EmptyRanges bool
	// HiddenNames gives the cluster a names key before the first request.
	HiddenNames bool
	// NoJournal starts the hosts without a journal, as version 2 had none. A test may end that, and restart them.
	NoJournal bool
	Clients
	Limits
	Compression Compression
	Hardware    Hardware
}

// Event is a failure or a command. Its targets are chosen when it happens, so it stays
// meaningful when other events are removed.
type Event struct {
	Kind Kind
	// After is the time since the previous event. For is how long a temporary state lasts.
	After, For time.Duration
	// Count is the number of targets, Pick seeds their choice.
	Count int
	Pick  uint64
	// Moving prefers targets that take part in a move, and comes early if a move begins.
	Moving bool
	// Requests is the number of client requests around the event.
	Requests int
	// At, if set, replaces After: the event happens while a call is held at that moment.
	At Moment
	// Parts is what a snapshot copies.
	Parts Parts
}

// insert adds events at an index, or later if an aimed event must follow its cause there. It
// returns the index that it has used.
func (s *Scenario) insert(at int, events ...Event) int {
	for at < len(s.Events) && s.Events[at].At != "" {
		at++
	}
	s.Events = slices.Insert(s.Events, at, events...)
	return at
}

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// Generate returns the scenario of a seed. Most are small, because small clusters run fast
// and their events collide more often.
func Generate(seed uint64) Scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Scenario{Seed: seed, Shape: newShape(r)}
	// A few kinds that recur overlap in more ways than many that occur once.
	kinds := []Kind{randomKind(r), randomKind(r), oneOf(r, moveCauses...)}
	for range r.IntN(3) {
		kinds = append(kinds, randomKind(r))
	}
	events := 2 + r.IntN(5)
	if r.IntN(50) == 0 {
		events += 10 + r.IntN(20)
	}
	for range events {
		s.Events = append(s.Events, aim(r, Event{
			Kind: oneOf(r, kinds...), After: randomSpan(r), For: randomSpan(r), Count: oneOf(r, 1, 1, 1, 1, 1, 1, 2, 2, 3, 3),
			Pick: r.Uint64(), Moving: r.IntN(2) == 0, Requests: oneOf(r, 0, 2, 4, 8),
		})...)
	}
	s.Tail = randomSpan(r)
	addClients(r, &s)
	addFullFileSystem(&s)
	addSnapshots(&s)
	addRarePaths(&s)
	addUnreadableBlocks(&s)
	addCompression(&s)
	addMerges(&s)
	addHardDisks(&s)
	addHiddenNames(&s)
	addDeadTarget(&s)
	addSharedHardware(&s)
	addFullClass(&s)
	return s
}

func newShape(r *rand.Rand) Shape {
	s := Shape{
		Hosts: oneOf(r, 1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 6), Disks: 1 + r.IntN(3),
		Large:  oneOf(r, ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 2, M: 2}, ashlar.Code{K: 3, M: 2}, ashlar.Code{K: 4, M: 2}, ashlar.Code{K: 4, M: 2}),
		Small:  ashlar.Code{K: 1, M: 2},
		Groups: oneOf(r, 2, 4, 4, 8), Shards: oneOf(r, 1, 1, 2), Objects: 5 + r.IntN(8), Fill: oneOf(r, 2, 2, 2, 5, 10, 30, 50, 80),
		Ack: oneOf(r, wire.AckQuorum, wire.AckQuorum, wire.AckAll, wire.AckFast), Versioned: r.IntN(3) == 0,
		DiskDelay: oneOf(r, time.Millisecond, 10*time.Millisecond, 10*time.Millisecond, 200*time.Millisecond),
		NetDelay:  oneOf(r, 0, 0, time.Millisecond, 20*time.Millisecond),
		MoveDelay: oneOf(r, 0, 0, time.Second, 4*time.Second), Paused: r.IntN(6) == 0,
	}
	if r.IntN(30) == 0 {
		s.Hosts, s.Groups, s.Shards, s.Objects = 7+r.IntN(6), 16, 2+r.IntN(3), 30
		s.Large = oneOf(r, s.Large, ashlar.Code{K: 6, M: 3}, ashlar.Code{K: 8, M: 4})
	}
	s.Zones = min(s.Hosts, oneOf(r, 1, 2, 3, 3, 3))
	for need := s.Large.Pieces() + r.IntN(3); s.Hosts*s.Disks < need; {
		s.Disks++
	}
	return s
}

// randomSpan favours the time scales of the cluster: a request, the detection of a failure,
// the grace of a disk, that of a host, and the search for orphans.
func randomSpan(r *rand.Rand) time.Duration {
	between := func(a, b time.Duration) time.Duration {
		return (a + time.Duration(r.Int64N(int64(b-a)))).Round(time.Millisecond)
	}
	switch n := r.IntN(100); {
	case n < 15:
		return between(time.Millisecond, time.Second)
	case n < 45:
		return between(time.Second, 8*time.Second)
	case n < 62:
		return between(8*time.Second, time.Minute)
	case n < 76:
		return between(time.Minute, 70*time.Second)
	case n < 88:
		return between(70*time.Second, 3*time.Minute)
	case n < 93:
		return between(3*time.Minute, 9*time.Minute)
	case n < 98:
		return between(10*time.Minute, 11*time.Minute)
	}
	return between(time.Hour, 72*time.Hour)
}

func (s Shape) String() string {
	return fmt.Sprintf("%d hosts of %d disks in %d zones, codes %v and %v, %d groups, %d shards, %d objects, %d %% full, ack %v, versioned %t, disk latency %v, network latency %v, move delay %v, paused %t, real logs %t",
		s.Hosts, s.Disks, s.Zones, s.Large, s.Small, s.Groups, s.Shards, s.Objects, s.Fill, s.Ack, s.Versioned, s.DiskDelay, s.NetDelay, s.MoveDelay, s.Paused, s.RealLogs)
}

func (s Scenario) String() string {
	if s.Ageing != nil {
		return s.Ageing.String()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %v, clients %+v, limits %+v\n", s.Seed, s.Shape, s.Shape.Clients, s.Shape.Limits)
	if c := s.Shape.Compression; c.Switched {
		fmt.Fprintf(&b, "  compression is on at first: %t\n", c.AtFirst)
	}
	if s.Shape.HiddenNames {
		b.WriteString("  names are hidden from the start\n")
	}
	if s.Shape.Hardware != (Hardware{}) {
		fmt.Fprintf(&b, "  hardware is shared: %+v\n", s.Shape.Hardware)
	}
	if s.Shape.EmptyRanges {
		b.WriteString("  the bucket begins with empty ranges\n")
	}
	if s.Shape.HardDisks {
		b.WriteString("  the disks rotate\n")
	}
	if s.Shape.LongStripes {
		b.WriteString("  stripes are long, and disks fail in part (-aged)\n")
	}
	if s.Undelete {
		b.WriteString("  during each event: a restore to a time (-undelete)\n")
	}
	if s.Sites {
		b.WriteString("  during each event: changes of a pair of sites (-sites)\n")
	}
	if s.AutomaticSplits {
		b.WriteString("  all the time: the gateways split partitions\n")
	}
	for _, e := range s.Events {
		when := fmt.Sprint("after ", e.After)
		if e.At != "" {
			when = "when " + string(e.At)
		}
		what := string(e.Kind)
		if e.Parts != 0 {
			what += " of " + e.Parts.String()
		}
		fmt.Fprintf(&b, "  %s: %s (count %d, for %v, %d requests)\n", when, what, e.Count, e.For, e.Requests)
	}
	fmt.Fprintf(&b, "  after %v: all faults end\n", s.Tail)
	return b.String()
}
