package simulation

// A storage class whose disks are full while others have space.

import (
	"math/rand/v2"
	"slices"
	"time"

	"ashlar/segment"
)

// Redundant is the property of writes to full disks.
const Redundant Property = "(r) full disks cost an acknowledged object no redundancy"

const (
	fullClassStream = 0x66756c6c
	// pathHandedOff counts the stripes that were acknowledged although a position was full.
	pathHandedOff = "stripe with a full position"
	// fullLag is the time within which such a stripe must have its pieces.
	fullLag = 10 * time.Second
)

// handoffDomains are what fails together.
var handoffDomains = []struct {
	name string
	of   func(*disk) string
}{
	{"disks", func(d *disk) string { return string(d.id[:]) }},
	{"hosts", func(d *disk) string { return d.host.name }},
	{"drives", (*disk).physicalDrive},
	{"machines", func(d *disk) string { return d.host.machine }},
	{"zones", func(d *disk) string { return d.host.zone }},
}

// addFullClass gives one to a fifth of the seeds above olderSeeds, except those whose schedules are pinned.
func addFullClass(s *Scenario) {
	if r := rand.New(rand.NewPCG(s.Seed, fullClassStream)); s.Seed > olderSeeds && !slices.Contains(seedsWithoutMerges, s.Seed) && r.IntN(5) == 0 {
		e := Event{Kind: "class-fills", After: randomSpan(r), For: randomSpan(r) % (20 * time.Minute), Count: 1 + r.IntN(2), Pick: r.Uint64(), Requests: 4}
		s.insert(oneOf(r, 0, r.IntN(len(s.Events)+1)), e)
	}
}

// classFills fills some or all disks of a placement group of any class, and writes objects.
func (w *world) classFills(c choice) string {
	m := w.operator.Map()
	if !m.Formed() {
		return ""
	}
	group := oneOf(c.Rand, m.Groups...)
	disks := slices.DeleteFunc(w.existingDisks(), func(d *disk) bool {
		known, n := m.DiskByID(d.id)
		return known == nil || !slices.Contains(group.Disks, n)
	})
	if c.IntN(3) > 0 {
		disks = choose(c, disks, w.moving)
	}
	targets := temporary(w, c.For+time.Minute, disks, func(d *disk, by int) { w.change(func() { d.filled += by }) })
	if targets != "" {
		w.writeToFullDisks(c.Rand, 8)
	}
	return targets
}

// writeToFullDisks sends PUTs, and checks the stripes of which a filled disk has rejected a piece. It checks
// nothing if a fault may keep a writer from learning that a disk is full.
func (w *world) writeToFullDisks(r *rand.Rand, objects int) {
	w.hurry(2*reportLag + fullLag)
	w.mu.Lock()
	informed := w.connected() && !slices.ContainsFunc(w.disks, func(d *disk) bool { return d.filled > 0 && !d.responds() })
	w.mu.Unlock()
	w.pass(reportLag)
	began, recoveries := time.Now(), 0
	w.change(func() { w.rejected, recoveries = map[segment.Key][]*disk{}, w.model.recoveries })
	for range objects {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		w.clients.Go(func() { w.put(own, nil) })
	}
	w.pass(reportLag + fullLag)
	w.mu.Lock()
	defer w.mu.Unlock()
	for s, holders := range w.eachStripe((*disk).exists) {
		if informed && w.model.undisturbed(recoveries) && s.since.After(began) && time.Since(s.since) >= fullLag {
			w.checkHandedOff(s, holders)
		}
	}
	w.rejected = nil
}

// checkHandedOff requires each piece that its position has rejected to be on a disk of its own. If the stripe's
// disks are all online, it must survive as many hosts and zones as it would have at its positions.
func (w *world) checkHandedOff(s *liveStripe, actual holders) {
	m, usual, full, online := w.operator.Map(), make(holders, len(actual)), false, true
	for i := range actual {
		position := m.Seat(s.ID, i)
		at := slices.IndexFunc(w.disks, func(d *disk) bool { return d.id == position.Disk })
		if at < 0 {
			return
		}
		usual[i] = w.disks[at : at+1]
		rejected := w.rejected[segment.Key{Stripe: s.ID, Piece: uint8(i)}]
		switch {
		case len(rejected) == 0 || rejected[0] != w.disks[at]:
			online = online && slices.Contains(actual[i], w.disks[at])
		case len(actual[i]) == 0:
			w.failLocked(Redundant, "%v is acknowledged without piece %d of stripe %v, which %v had no space for", s.of, i, s.ID, rejected)
		default:
			full = true
		}
	}
	if !full {
		return
	}
	w.count(pathHandedOff, nil)
	for _, domain := range handoffDomains {
		for n := 1; n <= int(s.Code.M) && online; n++ {
			if usual.survives(int(s.Code.K), n, domain.of) && !actual.survives(int(s.Code.K), n, domain.of) {
				w.failLocked(Redundant, "%v does not survive %d %s: stripe %v is on %v instead of %v", s.of, n, domain.name, s.ID, actual, usual)
			}
		}
	}
}
