package ageing

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"ashlar"
)

// piece is a record with the state of its cells at the time of a survey.
type piece struct {
	*record
	drive *Drive
	// good says of each cell whether it and the header that identifies it are intact.
	good []bool
	// mayBeRejected: it is in the last batch since its drive was erased. A daemon that notices the erasure rejects
	// the write in progress, which reaches the drive all the same.
	mayBeRejected bool
}

func (p piece) whole() bool { return !slices.Contains(p.good, false) }

// stripe is the pieces of one stripe. During a move, one may be on several drives.
type stripe []piece

// survey is what the drives hold at one moment.
type survey struct {
	objects map[string][]stripe // by key
	journal []stripe
}

func takeSurvey(drives []*Drive) survey {
	var order []ashlar.StripeID
	stripes := map[ashlar.StripeID]stripe{}
	for _, d := range drives {
		for _, p := range d.pieces() {
			if stripes[p.Stripe] == nil {
				order = append(order, p.Stripe)
			}
			stripes[p.Stripe] = append(stripes[p.Stripe], p)
		}
	}
	s := survey{objects: map[string][]stripe{}}
	for _, id := range order {
		if id.IsJournal() {
			s.journal = append(s.journal, stripes[id])
			continue
		}
		key := stripes[id][0].Owner.Key
		s.objects[key] = append(s.objects[key], stripes[id])
	}
	return s
}

// pieces returns those of which anything is left. A drive without a label has none: it accepts writes until
// its daemon notices, but cannot be opened again.
func (d *Drive) pieces() (all []piece) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mode == dead || !slices.ContainsFunc(d.labels(), d.intactLocked) {
		return nil
	}
	for _, r := range d.contents.pieces() {
		p := piece{record: r, drive: d, mayBeRejected: d.erased && r.flush > d.erasedAt && r.flush == d.contents.lastBatch}
		for i, cell := range r.cells {
			p.good = append(p.good, d.intactLocked(r.head) && d.intactLocked(cell) && !slices.Contains(r.void, i))
		}
		if slices.Contains(p.good, true) {
			all = append(all, p)
		}
	}
	return all
}

// A filter says whether an intact cell of a piece counts.
type filter func(s stripe, p piece, cell int) bool

func anywhere(stripe, piece, int) bool { return true }

func responding(_ stripe, p piece, _ int) bool { return p.drive.responds() && !p.mayBeRejected }

func inWholePieces(_ stripe, p piece, _ int) bool    { return p.whole() }
func onWritableDrives(_ stripe, p piece, _ int) bool { return p.drive.mode != readOnly }

// untouchedBy leaves out what damage would hit. It also leaves out the other copies of that, because
// the cluster may be about to delete them.
func untouchedBy(d *Drive, damage span) filter {
	return func(s stripe, p piece, cell int) bool {
		return !p.mayBeRejected && !slices.ContainsFunc(s, func(twin piece) bool {
			return twin.drive == d && twin.Piece == p.Piece && (damage.overlaps(twin.head) || damage.overlaps(twin.cells[cell]))
		})
	}
}

// spare returns how many more pieces the stripe can lose at its worst place. It is negative if the
// stripe cannot be decoded.
func (s stripe) spare(counts filter) int {
	least := ashlar.PiecesMax
	for cell := range s[0].cells {
		var indexes uint32
		for _, p := range s {
			if p.good[cell] && counts(s, p, cell) {
				indexes |= 1 << p.Piece
			}
		}
		least = min(least, bits.OnesCount32(indexes))
	}
	return least - int(s[0].Code.K)
}

// holds reports whether the stripes of one upload that have so many spare pieces add up to the object.
func (s survey) holds(o *object, spare int, counts filter) bool {
	bytes := map[ashlar.WriteID]int{}
	for _, st := range s.objects[o.key] {
		if st.spare(counts) < spare {
			continue
		}
		upload := st[0].Stripe.Write()
		bytes[upload] += int(st[0].StripeBytes)
		if bytes[upload] >= len(o.content) {
			return true
		}
	}
	return false
}

func (s survey) readable(o *object, counts filter) bool { return s.holds(o, 0, counts) }

// describe lists the pieces of an object, for a failure.
func (s survey) describe(o *object) string {
	var b strings.Builder
	for _, st := range s.objects[o.key] {
		fmt.Fprintf(&b, "\n  stripe %v (%v)", st[0].Stripe, st[0].Code)
		for _, p := range st {
			fmt.Fprintf(&b, "\n    piece %d on %s (drive %d, %s) at %#x, intact cells: %v", p.Piece, p.drive.Name, p.drive.Number, p.drive.mode, p.head.from, p.good)
		}
	}
	return b.String()
}
