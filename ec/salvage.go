package ec

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"ashlar"
)

const (
	// checkedBytes of a piece are under one checksum on a disk, so they are readable or damaged together.
	checkedBytes = 32 * ashlar.KiB
	// salvageBytes are read at once wherever enough pieces are intact for that long.
	salvageBytes = 8 * checkedBytes
)

// Source is a stored piece that may be damaged in places. A piece can have several.
type Source struct {
	Piece int
	// Read fills dst with verified bytes from off on. Corrupt means that other bytes may still be
	// readable. After any other error, the source is not read again. Different pieces are read concurrently.
	Read func(off int, dst []byte) error
}

// Part is a range of one piece, which begins at Off.
type Part struct {
	Piece, Off int
	Data       []byte
}

// Salvage fills the wanted parts from a stripe that has fewer than k intact pieces. It succeeds if every
// wanted byte is readable in its own piece, or its column in k pieces.
//
// Sources are preferred in their order. A drive needs seconds for a read that fails, so a source that has
// shown damage goes to the end of that order. The error is Corrupt if the sources lack the bytes, and
// Unavailable if one that may have them has failed for another reason.
func (c *Coder) Salvage(sources []Source, want []Part) error {
	s := salvage{coder: c, want: want, buffers: make([][]byte, c.code.Pieces()), kind: ashlar.Corrupt}
	for i := range sources {
		s.order = append(s.order, &sources[i])
	}
	all := Range{Lo: math.MaxInt}
	for _, p := range want {
		all = Range{min(all.Lo, p.Off), max(all.Hi, p.Off+len(p.Data))}
	}
	for _, long := range all.split(salvageBytes) {
		cells := long.split(checkedBytes)
		if len(cells) > 1 && s.fill(long) == nil {
			continue
		}
		for _, cell := range cells {
			if err := s.fill(cell); err != nil {
				return err
			}
		}
	}
	return nil
}

// split cuts a range at the multiples of size.
func (r Range) split(size int) (all []Range) {
	for lo := r.Lo; lo < r.Hi; {
		hi := min(r.Hi, (lo/size+1)*size)
		all = append(all, Range{lo, hi})
		lo = hi
	}
	return all
}

// salvage is the state of one call of Salvage.
type salvage struct {
	coder   *Coder
	want    []Part
	order   []*Source
	buffers [][]byte    // by piece
	dropped []error     // of the sources that have left the order
	kind    ashlar.Kind // of a failure
}

func (s *salvage) buffer(piece int, r Range) []byte {
	s.buffers[piece] = slices.Grow(s.buffers[piece][:0], r.Len())
	return s.buffers[piece][:r.Len()]
}

// fill fills the wanted parts within some columns.
func (s *salvage) fill(r Range) error {
	parts := slices.DeleteFunc(slices.Clone(s.want), func(p Part) bool { return p.Off >= r.Hi || p.Off+len(p.Data) <= r.Lo })
	good := make([][]byte, len(s.buffers))
	lacking := func(p Part) bool { return good[p.Piece] == nil }
	untried := slices.Clone(s.order)
	for need := int(s.coder.code.K); need > 0 && slices.ContainsFunc(parts, lacking); {
		var next []*Source
		next, untried = pick(untried, good, need)
		if len(next) == 0 {
			cause := fmt.Errorf("bytes %d to %d are readable in too few pieces", r.Lo, r.Hi)
			return ashlar.E("ec: salvage", s.coder.code.String(), s.kind, errors.Join(append(s.dropped, cause)...))
		}
		need -= s.read(next, r, good)
	}
	if slices.ContainsFunc(parts, lacking) {
		rebuilt := make([][]byte, len(good))
		for _, p := range parts {
			if lacking(p) {
				rebuilt[p.Piece] = s.buffer(p.Piece, r)
			}
		}
		if err := s.coder.Reconstruct(good, rebuilt); err != nil {
			return err
		}
	}
	for _, p := range parts {
		lo := max(p.Off, r.Lo)
		copy(p.Data[lo-p.Off:], s.buffer(p.Piece, r)[lo-r.Lo:])
	}
	return nil
}

// pick selects the first n sources of different pieces that are not good yet.
func pick(sources []*Source, good [][]byte, n int) (picked, rest []*Source) {
	var taken [ashlar.PiecesMax]bool
	for _, source := range sources {
		if len(picked) < n && good[source.Piece] == nil && !taken[source.Piece] {
			taken[source.Piece] = true
			picked = append(picked, source)
		} else {
			rest = append(rest, source)
		}
	}
	return picked, rest
}

// read reads the same columns of some sources in parallel. It adds those that succeed to good, and counts them.
func (s *salvage) read(sources []*Source, r Range, good [][]byte) (succeeded int) {
	errs := make([]error, len(sources))
	var wg sync.WaitGroup
	for i, source := range sources {
		dst := s.buffer(source.Piece, r)
		wg.Go(func() { errs[i] = source.Read(r.Lo, dst) })
	}
	wg.Wait()
	for i, source := range sources {
		if errs[i] == nil {
			good[source.Piece] = s.buffer(source.Piece, r)
			succeeded++
			continue
		}
		s.order = slices.DeleteFunc(s.order, func(other *Source) bool { return other == source })
		switch {
		case ashlar.Is(errs[i], ashlar.Corrupt):
			s.order = append(s.order, source)
		case !ashlar.Is(errs[i], ashlar.NotFound):
			s.kind = ashlar.Unavailable
			s.dropped = append(s.dropped, fmt.Errorf("piece %d: %v", source.Piece, errs[i])) // as text, to hide its kind
		}
	}
	return succeeded
}
