package ageing

import (
	"slices"
	"time"

	"ashlar"
)

// fault is a kind of step. Its function gets a drive that is in use and not impaired.
type fault struct {
	name   string
	weight int
	local  bool // it damages only some blocks
	apply  func(*run, *Drive)
}

// Sector errors are the most common fault. They come in bursts, and near earlier ones.
var faults = []fault{
	{"bad sectors in data", 3, true, (*run).badData},
	{"bad sectors on several drives", 2, true, (*run).badBatch},
	{"bursts grow", 3, true, (*run).growBursts},
	{"bad sectors in the journal", 2, true, (*run).badJournal},
	{"bad labels and anchors", 2, true, (*run).badLabels},
	{"bad segment headers and footers", 3, true, (*run).badSegment},
	{"silent corruption", 3, true, (*run).corrupt},
	{"damage all over a stripe", 2, true, (*run).scatter},
	{"an object is destroyed", 1, false, (*run).destroyObject},
	{badAreaFault, 0, true, (*run).scratch}, // each schedule has one
	{"a slow drive", 1, false, (*run).slowDown},
	{"a hanging drive", 2, false, (*run).hang},
	{"a read-only drive", 2, false, (*run).protect},
	{"an erased drive", 2, false, (*run).erase},
	{"a dead drive", 2, false, (*run).kill},
	{"a controller drops drives", 2, false, (*run).dropDrives},
}

// survivable reports whether every object outlasts the loss of a part of a drive.
func (r *run) survivable(d *Drive, part span) bool {
	s := takeSurvey(r.drives)
	return !slices.ContainsFunc(r.objects, func(o *object) bool { return !o.doomed && !s.readable(o, untouchedBy(d, part)) })
}

// damage spoils a part of a drive and reports true, unless that would destroy an object or the last label.
func (r *run) damage(d *Drive, part span, with defect, aim string) bool {
	part = span{max(part.from, 0), min(part.to, d.Bytes())}
	var labelled bool
	d.locked(func() {
		labelled = slices.ContainsFunc(d.labels(), func(l span) bool { return !l.overlaps(part) && d.intactLocked(l) })
	})
	if !labelled || !r.survivable(d, part) {
		return false
	}
	r.Logf("  %s: %#x to %#x is %v", d.Name, part.from, part.to, with)
	d.spoil(part, with, aim)
	if with.unreadable() {
		d.bursts = append(d.bursts, part)
	}
	return true
}

func (r *run) badSector() defect { return oneOf(r.rand, pending, pending, unwritable, worn) }
func (r *run) anyDefect() defect { return oneOf(r.rand, r.badSector(), r.badSector(), flipped, zeroed) }

// stripes returns those of the objects, in random order.
func (r *run) stripes() (all []stripe) {
	s := takeSurvey(r.drives)
	for _, o := range r.objects {
		all = append(all, s.objects[o.key]...)
	}
	return shuffled(r.rand, all)
}

// piecesOn returns at most n pieces of the stripes that are on the drive.
func piecesOn(d *Drive, stripes []stripe, n int) []piece {
	all := slices.DeleteFunc(slices.Concat(stripes...), func(p piece) bool { return p.drive != d })
	return all[:min(n, len(all))]
}

// burst makes up to 64 KiB unreadable, beginning in a piece.
func (r *run) burst(p piece, aim string) {
	part := oneOf(r.rand, p.head, oneOf(r.rand, p.cells...)).middle()
	part.to = part.from + oneOf[int64](r.rand, 1, 1, 2, 4, 16)*blockBytes
	r.damage(p.drive, part, r.badSector(), aim)
}

func (r *run) badData(d *Drive) {
	for _, p := range piecesOn(d, r.stripes(), oneOf(r.rand, 1, 2, 3, 14)) {
		r.burst(p, pathBadData)
	}
}

const badAreaFault = "a contiguous bad area"

// scratch makes up to a quarter of a drive unreadable, around one of its pieces.
func (r *run) scratch(d *Drive) {
	bytes := d.newBytes / 4 / ashlar.MiB * ashlar.MiB / oneOf[int64](r.rand, 1, 1, 8, 128)
	for _, p := range piecesOn(d, r.stripes(), 1) {
		from := max(firstSegment, blockAt(p.head.from-r.rand.Int64N(bytes)).from)
		r.damage(d, span{from, from + bytes}, r.badSector(), pathBadArea)
	}
}

// badBatch hits more drives than the erasure code can lose.
func (r *run) badBatch(*Drive) {
	for _, d := range shuffled(r.rand, r.drives)[:parity+1+r.rand.IntN(3)] {
		for _, p := range piecesOn(d, r.stripes(), 1) {
			r.burst(p, pathBadData)
		}
	}
}

func (r *run) growBursts(first *Drive) {
	if !slices.ContainsFunc(r.drives, func(d *Drive) bool { return len(d.bursts) > 0 }) {
		r.badData(first)
	}
	for _, d := range r.drives {
		for _, b := range d.bursts[max(0, len(d.bursts)-2):] {
			more := (1 + r.rand.Int64N(16)) * blockBytes
			r.damage(d, oneOf(r.rand, span{b.from - more, b.from}, span{b.to, b.to + more}), r.badSector(), pathGrown)
		}
	}
}

// badJournal hits up to m pieces of a few of the journal's stripes.
func (r *run) badJournal(*Drive) {
	journal := shuffled(r.rand, takeSurvey(r.drives).journal)
	for _, s := range journal[:min(3, len(journal))] {
		for _, p := range shuffled(r.rand, s)[:min(len(s), 1+r.rand.IntN(parity))] {
			r.damage(p.drive, p.cells[0].middle(), r.anyDefect(), pathBadJournal)
		}
	}
}

func (r *run) badLabels(d *Drive) {
	for _, l := range shuffled(r.rand, d.labels())[:1+r.rand.IntN(3)] {
		r.damage(d, l, r.anyDefect(), pathBadLabel)
	}
	for _, a := range shuffled(r.rand, d.anchors())[:r.rand.IntN(3)] {
		r.damage(d, a, r.anyDefect(), pathBadAnchor)
	}
}

// badSegment hits segments with live data. The footer of an open one is yet to be written.
func (r *run) badSegment(d *Drive) {
	for _, p := range piecesOn(d, r.stripes(), 2) {
		s := d.segmentAround(p.head.from)
		for _, block := range shuffled(r.rand, []int64{0, 1, -2, -1})[:1+r.rand.IntN(3)] {
			if block >= 0 {
				r.damage(d, blockAt(s.from+block*blockBytes), r.anyDefect(), pathBadHeader)
			} else {
				r.damage(d, blockAt(s.to+block*blockBytes), r.anyDefect(), pathBadFooter)
			}
		}
	}
}

func (r *run) corrupt(d *Drive) {
	for _, p := range piecesOn(d, r.stripes(), oneOf(r.rand, 1, 3, 14)) {
		r.damageCell(p, r.rand.IntN(len(p.cells)), oneOf(r.rand, flipped, zeroed))
	}
}

func (r *run) damageCell(p piece, number int, with defect) {
	d, cell := p.drive, p.cells[number]
	// A cell without a block of its own is also read with its neighbours, and then not verified.
	if r.damage(d, cell.middle(), with, pathBadData) && with == flipped && cell.contains(cell.middle()) {
		d.locked(func() { d.corrupted = append(d.corrupted, corruption{p.record, cell}) })
	}
}

// scatter damages more than m pieces of a stripe, at different places.
func (r *run) scatter(*Drive) {
	for _, s := range r.stripes() {
		if len(s[0].cells) < 3 {
			continue
		}
		for i, p := range shuffled(r.rand, s)[:min(len(s), parity+1+r.rand.IntN(4))] {
			r.damageCell(p, i%len(p.cells), r.anyDefect())
		}
		return
	}
}

// destroyObject damages more than m pieces of a stripe at the same place. Its owner then deletes the object.
func (r *run) destroyObject(*Drive) {
	o := oneOf(r.rand, r.objects...)
	o.doomed = true
	s := oneOf(r.rand, takeSurvey(r.drives).objects[o.key]...)
	cell := r.rand.IntN(len(s[0].cells))
	for _, p := range shuffled(r.rand, s)[:min(len(s), parity+1)] {
		r.damageCell(p, cell, r.anyDefect())
	}
}

// setMode changes a drive, and what the server's kernel says of it.
func (r *run) setMode(d *Drive, to mode) {
	r.Logf("  %s is %s", d.Name, to)
	from := d.mode
	d.suspect = true
	d.setMode(to)
	if from == readOnly || to == readOnly {
		r.must(r.SetReadOnly(d, to == readOnly))
	}
	if to == dropped {
		r.must(r.Unplug(d))
	}
	if from == dropped {
		r.must(r.Plug(d))
	}
}

// impair changes the mode of a drive until the end of the step.
func (r *run) impair(d *Drive, to mode) {
	r.setMode(d, to)
	r.recovering = append(r.recovering, d)
}

func (r *run) slowDown(d *Drive) {
	d.locked(func() { d.slowTime = oneOf(r.rand, 500*time.Millisecond, time.Second) })
	r.impair(d, slow)
}

func (r *run) hang(d *Drive) { r.impair(d, hanging) }

// protect makes a drive read-only, and a stripe depend on it.
func (r *run) protect(d *Drive) {
	if r.survivable(d, wholeDrive) && r.rand.IntN(2) == 0 {
		r.setMode(d, readOnly)
	} else {
		r.impair(d, readOnly)
	}
	r.later = func() {
		for _, s := range r.stripes() {
			others := slices.DeleteFunc(slices.Clone(s), func(p piece) bool { return p.drive == d })
			if len(others) == len(s) {
				continue
			}
			for _, p := range others[:min(parity, len(others))] {
				r.damageCell(p, 0, r.anyDefect())
			}
			return
		}
	}
}

// erase zeroes a drive, or its first half as an interrupted dd does.
func (r *run) erase(d *Drive) {
	if !r.survivable(d, wholeDrive) {
		return
	}
	part := span{0, oneOf[int64](r.rand, d.Bytes(), d.Bytes(), d.Bytes()/2)}
	r.Logf("  %s is erased up to %#x", d.Name, part.to)
	d.locked(func() { d.masked = slices.ContainsFunc(d.labels(), func(l span) bool { return !d.intactLocked(l) }) })
	d.erase(part)
}

func (d *Drive) erase(part span) {
	if !d.erased {
		d.locked(func() { d.erasedAt = d.contents.flushes })
	}
	d.spoil(part, zeroed, "")
	d.erased = true
}

func (r *run) kill(d *Drive) {
	if r.survivable(d, wholeDrive) {
		r.setMode(d, dead)
	}
}

// dropDrives takes several drives of a server off the bus.
func (r *run) dropDrives(first *Drive) {
	all := slices.DeleteFunc(r.inUse(), func(d *Drive) bool { return d.Server != first.Server })
	for _, d := range shuffled(r.rand, all)[:min(len(all), 2+r.rand.IntN(3))] {
		r.impair(d, dropped)
	}
}
