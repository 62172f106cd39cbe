package journalread

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/ec"
)

// ReadPart fills dst with verified bytes of a piece from off on. Corrupt means that others may be readable.
type ReadPart func(ctx context.Context, off int, dst []byte) error

// AddHeadless adds a piece whose owner is unknown, because its header is damaged. It is used if
// another piece describes its stripe, and too few are intact.
func (s *Set) AddHeadless(id ashlar.StripeID, index uint8, read ReadPart) {
	s.prepare()
	s.headless[id] = append(s.headless[id], piece{index: index, readPart: read})
}

// AddRemnant adds a piece that is torn or damaged, and needs no Read. It is used like a headless one.
func (s *Set) AddRemnant(p Piece) {
	if p.inJournal() {
		s.AddHeadless(p.Stripe, p.Index, p.ReadPart)
		s.remnants = append(s.remnants, p)
		s.addBypass(p.Owner) // a marker needs no data
	}
}

// AddSalvaged adds the stripes that only remnants describe, if they can be read. The others count as
// torn writes, which are no loss.
func (s *Set) AddSalvaged(ctx context.Context) {
	for _, p := range s.remnants {
		name, ok := journal.ParseKey(p.Owner.Key)
		if !ok || s.streams[name][position(name, p.Owner)] != nil {
			continue
		}
		st := s.newStripe(p)
		if _, err := st.readHeader(ctx); !ashlar.Is(err, ashlar.Corrupt) { // its reader meets any other error again
			s.insert(name, st)
		}
	}
}

// salvage assembles the data pieces from the good parts of all pieces. Intact has those that were read
// completely. It returns nil if that is not enough.
func (st *stripe) salvage(ctx context.Context, coder *ec.Coder, intact [][]byte) [][]byte {
	var sources []ec.Source
	for i, data := range intact {
		if data != nil {
			sources = append(sources, ec.Source{Piece: i, Read: func(off int, dst []byte) error {
				copy(dst, data[off:])
				return nil
			}})
		}
	}
	for _, p := range slices.Concat(st.pieces, st.headless[st.id]) {
		if p.readPart != nil && int(p.index) < len(intact) && intact[p.index] == nil {
			sources = append(sources, ec.Source{Piece: int(p.index), Read: func(off int, dst []byte) error {
				return p.readPart(ctx, off, dst)
			}})
		}
	}
	pieces := make([][]byte, len(intact))
	var want []ec.Part
	for i := range int(st.code.K) {
		pieces[i] = make([]byte, ec.NewLayout(st.code, int(st.bytes)).PieceBytes())
		want = append(want, ec.Part{Piece: i, Data: pieces[i]})
	}
	if coder.Salvage(sources, want) != nil {
		return nil
	}
	return pieces
}
