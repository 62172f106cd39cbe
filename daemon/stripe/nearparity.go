package stripe

// While zones are far apart, a read of entire rows takes the parity in its own zone instead of data pieces in others.
// Fewer bytes cross zones. And each other zone sends the same number of pieces for every stripe, so a read needs no
// connection that has been idle, and whose congestion window has shrunk.

import (
	"time"

	"ashlar"
	"ashlar/daemon/locate"
)

const (
	// Zones are far apart once farFetches in a row got their first piece from another zone at least farDelay after
	// their first from this one. Below that, decoding would cost about as much time as it saves.
	farDelay   = 10 * time.Millisecond
	farFetches = 8
)

// plannedRead is a read for decoding that no failure or hedge has caused.
type plannedRead struct {
	piece int
	*reading
}

// noteDistance learns from a piece that has arrived whether the zones are far apart.
func (f *fetch) noteDistance(a answer) {
	switch {
	case f.heardFar || f.u.stripe.Code.K == 1:
	case !a.far && f.heardNear.IsZero():
		f.heardNear = time.Now()
	case a.far && !f.heardNear.IsZero() && time.Since(f.heardNear) >= farDelay:
		f.heardFar = true
		f.c.farInRow.Add(1)
	case a.far && f.askedNear:
		f.heardFar = true
		f.c.farInRow.Store(0)
	}
}

// askNearParity starts to read the parity pieces in this zone, and marks the data pieces that need no read of their
// own. It does nothing unless half of the rebuild memory stays free, because failed and hedged reads need it too.
func (f *fetch) askNearParity() error {
	k, memory := int(f.u.stripe.Code.K), f.c.cfg.Memory.Rebuild
	if k == 1 || f.c.farInRow.Load() < farFetches || f.u.n <= (k-1)*f.cols.Len() {
		return nil
	}
	var places [ashlar.PiecesMax]locate.Places
	parity, replaced := f.nearParity(&places)
	weight := rebuildWeight(f.u)
	if len(parity) == 0 || memory.Used()+weight > memory.Budget()/2 {
		return nil
	}
	if f.extra = memory.TryLease(weight); f.extra == nil {
		return nil
	}
	for _, i := range replaced {
		f.own[i] = avoided
	}
	pieces := parity
	for i, r := range f.need {
		if f.own[i] != avoided && r != f.cols { // decoding needs all its columns
			f.own[i], pieces = avoided, append(pieces, i)
		}
	}
	for _, i := range pieces {
		read, err := f.startExtra(i, places[i], false)
		if err != nil {
			return err
		}
		f.planned = append(f.planned, plannedRead{i, read})
	}
	return nil
}

// nearParity returns parity pieces in this zone, and as many data pieces in others. Those are the last ones:
// positions alternate zones, so the rest is spread evenly. It returns none if a disk is offline or slow.
// It stores the places that it has checked, because another lookup may find no live disk.
func (f *fetch) nearParity(places *[ashlar.PiecesMax]locate.Places) (parity, replaced []int) {
	for i := f.u.stripe.Code.Pieces() - 1; i >= 0; i-- {
		at := f.places(i)
		if len(at.Live) == 0 || f.slow(at) {
			return nil, nil
		}
		places[i] = at
		switch isData, far := i < int(f.u.stripe.Code.K), f.isFar(at); {
		case !isData && !far:
			parity = append(parity, i)
		case isData && far && len(replaced) < len(parity):
			replaced = append(replaced, i)
		}
	}
	return parity[:len(replaced)], replaced
}

// awaitsFarZones reports whether a fetch with nearby parity has no piece from another zone yet. All distant
// pieces are then equally late, and a hedge would only ask for more of them. After lingerMax it reports false, because
// their disks may all hang.
func (f *fetch) awaitsFarZones(waited time.Duration) bool {
	return len(f.planned) > 0 && f.far != nil && !f.heardFar && waited < lingerMax
}

// notePlannedLate counts the planned reads that a hedge has overtaken against their disks.
func (f *fetch) notePlannedLate() {
	for _, read := range f.planned {
		if f.all[read.piece] == flying {
			read.late(f.c.slow)
		}
	}
}
