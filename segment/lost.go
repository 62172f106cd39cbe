package segment

import (
	"cmp"
	"slices"

	"ashlar/segment/format"
)

// lost finds the pieces that the index knows in a segment and the scan of it did
// not find: the device acknowledged and lost them. The footer that the segment gets
// now lists them all the same, so that they are found bad, by a scrub or without
// an index, and do not just cease to be. Lost returns them.
type lost map[uint32]*lostIn

type lostIn struct {
	seal  *seal
	found map[uint64]bool // by sequence number
}

func newLost(seals []seal) lost {
	all := lost{}
	for i := range seals {
		s := &seals[i]
		in := &lostIn{s, make(map[uint64]bool, len(s.found.entries))}
		for _, e := range s.found.entries {
			in.found[e.Sequence] = true
		}
		all[uint32(s.segment)] = in
	}
	return all
}

// has reports whether the scan has missed a record of the index.
func (l lost) has(x *row) bool {
	in := l[x.segment]
	return in != nil && x.generation == in.seal.life.Generation && !in.found[x.Sequence]
}

// noteIfDamaged is note for a record that only damage can have hidden.
func (l lost) noteIfDamaged(x *row) bool {
	return l.has(x) && l[x.segment].seal.found.isDamage(&x.Entry) && l.note(x)
}

// reportLost notes a stored piece that a scan did not find intact.
func (r *recovery) reportLost(all lost, x *row) {
	l := r.log
	f := &found{chain: chain{tail: l.segBytes}} // of a segment that keeps its footer
	if in := all[x.segment]; in != nil {
		f = &in.seal.found
	}
	if f.onBadBlock(&x.Entry) { // no sign that the device drops writes
		l.damagedRecord(*x, true)
		return
	}
	l.lost = append(l.lost, x.info())
	if f.unreadable == 0 && f.isDamage(&x.Entry) {
		l.damagedRecord(*x, false)
	} else {
		r.lostWrites = true
	}
}

func (l lost) note(x *row) bool {
	if !l.has(x) {
		return false
	}
	in := l[x.segment]
	f := &in.seal.found
	at, _ := slices.BinarySearchFunc(f.entries, x.Offset, func(e format.Entry, off uint32) int { return cmp.Compare(e.Offset, off) })
	f.entries = slices.Insert(f.entries, at, x.Entry)
	f.end = max(f.end, format.AlignUp(int64(x.Offset)+x.TotalBytes(), in.seal.block))
	f.top = max(f.top, x.Sequence)
	if f.low == 0 || x.Sequence < f.low {
		f.low = x.Sequence
	}
	return true
}
