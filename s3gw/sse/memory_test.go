package sse

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

// Sealers that begin and end at different times pass their memory on, and none sees
// the bytes of another.
func TestSealersSideBySide(t *testing.T) {
	type stream struct {
		io.Reader
		want []byte
	}
	k, salt, rnd := NewKey(), NewSalt(), rand.New(rand.NewPCG(1, 2))
	plain, p := content(4*PackageBytes), make([]byte, fullBytes)
	sizes := []int{0, 1, 4096, PackageBytes, PackageBytes + 1, 3 * PackageBytes}
	var streams [4]stream
	for range 1000 {
		s := &streams[rnd.IntN(len(streams))]
		if s.Reader == nil {
			b := plain[rnd.IntN(PackageBytes):][:sizes[rnd.IntN(len(sizes))]]
			*s = stream{NewSealer(bytes.NewReader(b), k, salt, nil), seal(t, b, k, salt, nil)}
		}
		n, err := s.Read(p[:1+rnd.IntN(len(p))])
		var ok bool
		if s.want, ok = bytes.CutPrefix(s.want, p[:n]); !ok {
			t.Fatal("wrong bytes")
		}
		if err != nil {
			if err != io.EOF || len(s.want) > 0 {
				t.Fatalf("%v with %d bytes left", err, len(s.want))
			}
			s.Reader = nil
		}
	}
}

// The opener keeps nothing in the slices that it is given, whether a package fits them or not.
func TestOpeningIntoSlicesOfAnyLength(t *testing.T) {
	k, salt, rnd := NewKey(), NewSalt(), rand.New(rand.NewPCG(3, 4))
	plain, p := content(4*PackageBytes+9), make([]byte, 2*fullBytes)
	stream := seal(t, plain, k, salt, nil)
	lengths := []int{1, 25, PackageBytes, fullBytes - 1, fullBytes, len(p)}
	for round := range 200 {
		off := rnd.IntN(len(plain))
		want, end := plain[off:][:1+rnd.IntN(len(plain)-off)], io.EOF
		span := SpanOf(uint64(len(stream)), uint64(off), uint64(len(want)))
		stored := bytes.Clone(stream[span.Off:][:span.Length])
		if round%4 == 0 {
			stored[rnd.IntN(len(stored))] ^= 1
			end = ErrContent
		}
		r := NewOpener(io.NopCloser(bytes.NewReader(stored)), span, k, salt, nil)
		var err error
		for err == nil {
			clear(p)
			var n int
			var ok bool
			n, err = r.Read(p[:lengths[rnd.IntN(len(lengths))]])
			if want, ok = bytes.CutPrefix(want, p[:n]); !ok {
				t.Fatalf("round %d: wrong bytes", round)
			}
		}
		if !errors.Is(err, end) || (len(want) == 0) != (end == io.EOF) {
			t.Fatalf("round %d: %v with %d bytes left", round, err, len(want))
		}
	}
}
