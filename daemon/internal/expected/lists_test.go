package expected

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestListsReturnWhatWasAdded(t *testing.T) {
	rng, model := rand.New(rand.NewPCG(1, 1)), make([][][]byte, 4) // the last stays empty
	l := NewLists(len(model), t.TempDir(), nil)
	defer l.Close()
	for n := range 5000 {
		nth, entry := rng.IntN(3), bytes.Repeat([]byte{byte(n)}, rng.IntN(400))
		if n == 100 {
			entry = make([]byte, 2*blockBytes)
		}
		model[nth] = append(model[nth], entry)
		if l.Add(nth, entry) != nil {
			t.Fatal("an entry is rejected")
		}
	}
	if l.file.file.Size() == 0 {
		t.Error("all entries are in memory")
	}
	for nth, want := range model {
		var got [][]byte
		number := 0
		for more := true; more; number++ {
			var block []byte
			var err error
			if block, more, err = l.Block(nth, number); err != nil {
				t.Fatal(err)
			}
			for entry, err := range Entries(block) {
				got = append(got, entry)
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, _, err := l.Block(nth, number); err == nil || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("list %d has %d of %d entries, and past its end: %v", nth, len(got), len(want), err)
		}
	}
}

func TestATruncatedBlockIsAnError(t *testing.T) {
	for _, block := range [][]byte{{1, 'a', 2, 'b'}, {1, 'a', 0x80}} {
		var last error
		for _, last = range Entries(block) {
		}
		if last == nil {
			t.Errorf("%q is accepted", block)
		}
	}
}
