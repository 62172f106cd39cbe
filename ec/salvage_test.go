package ec

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar"
)

// flawed is a stored piece with damaged cells, or one whose reads all fail with err.
type flawed struct {
	piece    int
	data     []byte
	bad      []bool
	err      error
	failures int
}

func (f *flawed) read(off int, dst []byte) error {
	err := f.err
	if err == nil && slices.Contains(f.bad[off/checkedBytes:(off+len(dst)-1)/checkedBytes+1], true) {
		err = ashlar.E("test", "", ashlar.Corrupt, nil)
	}
	if err != nil {
		f.failures++
		clear(dst)
		return err
	}
	copy(dst, f.data[off:])
	return nil
}

const flawedCells = 19

func encodedPieces(t *testing.T, code ashlar.Code) (*Coder, [][]byte) {
	coder, err := For(code)
	if err != nil {
		t.Fatal(err)
	}
	pieces, random := make([][]byte, code.Pieces()), rand.NewChaCha8([32]byte{})
	for i := range pieces {
		pieces[i] = make([]byte, flawedCells*checkedBytes-align)
		random.Read(pieces[i])
	}
	if err := coder.Encode(pieces, 0, len(pieces[0])); err != nil {
		t.Fatal(err)
	}
	return coder, pieces
}

// recoverable is the model: each cell of the part is good in its own piece, or in k pieces.
func recoverable(code ashlar.Code, stored []*flawed, p Part) bool {
	for cell := p.Off / checkedBytes; cell*checkedBytes < p.Off+len(p.Data); cell++ {
		good := map[int]bool{}
		for _, f := range stored {
			if f.err == nil && !f.bad[cell] {
				good[f.piece] = true
			}
		}
		if !good[p.Piece] && len(good) < int(code.K) {
			return false
		}
	}
	return true
}

func TestSalvageReturnsExactlyWhatIsRecoverable(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 1, M: 2}, {K: 2}, {K: 2, M: 1}, {K: 4, M: 2}} {
		coder, pieces := encodedPieces(t, code)
		for seed := range uint64(200) {
			r := rand.New(rand.NewPCG(seed, 0))
			var stored []*flawed
			var sources []Source
			kind, rarity := ashlar.Corrupt, 2+r.IntN(20)
			for _, n := range r.Perm(len(pieces) + r.IntN(3)) {
				f := &flawed{piece: n % len(pieces), data: pieces[n%len(pieces)]}
				for range flawedCells {
					f.bad = append(f.bad, r.IntN(rarity) == 0)
				}
				switch r.IntN(16) {
				case 0:
					f.err = ashlar.E("test", "", ashlar.NotFound, nil)
				case 1:
					f.err, kind = ashlar.E("test", "", ashlar.Busy, nil), ashlar.Unavailable
				}
				stored = append(stored, f)
				sources = append(sources, Source{f.piece, f.read})
			}
			var want []Part
			for _, i := range r.Perm(len(pieces))[:1+r.IntN(len(pieces))] {
				off := r.IntN(len(pieces[i]))
				want = append(want, Part{i, off, make([]byte, 1+r.IntN(len(pieces[i])-off))})
			}
			err := coder.Salvage(sources, want)
			lost := slices.ContainsFunc(want, func(p Part) bool { return !recoverable(code, stored, p) })
			if lost != (err != nil) || lost && !ashlar.Is(err, kind) && !ashlar.Is(err, ashlar.Corrupt) {
				t.Fatalf("%v, seed %d: lost is %t, but the error is %v", code, seed, lost, err)
			}
			for _, p := range want {
				if !lost && !bytes.HasPrefix(pieces[p.Piece][p.Off:], p.Data) {
					t.Fatalf("%v, seed %d: piece %d has wrong bytes", code, seed, p.Piece)
				}
			}
			for _, f := range stored {
				if f.err != nil && f.failures > 1 || ashlar.Is(f.err, ashlar.Busy) && f.failures > 0 && ashlar.Is(err, ashlar.Corrupt) {
					t.Fatalf("%v, seed %d: %d reads failed with %v, and the result is %v", code, seed, f.failures, f.err, err)
				}
			}
		}
	}
}

func TestSalvageDoesNotReadThroughARunOfBadCells(t *testing.T) {
	coder, pieces := encodedPieces(t, ashlar.Code{K: 4, M: 2})
	var stored []*flawed
	var sources []Source
	for i := range pieces {
		f := &flawed{piece: i, data: pieces[i]}
		for cell := range flawedCells {
			f.bad = append(f.bad, i < 3 && cell/6 == i)
		}
		stored = append(stored, f)
		sources = append(sources, Source{i, f.read})
	}
	if err := coder.Salvage(sources, []Part{{Data: make([]byte, len(pieces[0]))}}); err != nil {
		t.Fatal(err)
	}
	for _, f := range stored {
		if f.failures > 1 {
			t.Errorf("%d reads of piece %d failed", f.failures, f.piece)
		}
	}
}
