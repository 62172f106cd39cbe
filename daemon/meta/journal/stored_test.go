package journal

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"ashlar"
)

func TestJournalCoversAllButItsOwnAndPeriodicRows(t *testing.T) {
	for kind := range 256 {
		want := !bytes.ContainsRune([]byte("jegs"), rune(kind))
		if got := Covers([]byte{byte(kind)}); got != want {
			t.Errorf("a key that begins with %q: %t", byte(kind), got)
		}
	}
	if Covers(nil) {
		t.Error("the empty key is covered")
	}
}

// A recovery waits for a disk that is offline, but gives up a record that is damaged.
func TestAFailedReadIsNotDamage(t *testing.T) {
	offline := ashlar.E("test", "", ashlar.Unavailable, nil)
	row := AppendRow(nil, []byte("key"), []byte("value"))
	for n := range len(row) {
		r := bufio.NewReader(io.MultiReader(bytes.NewReader(row[:n]), iotest.ErrReader(offline)))
		if key, value, err := ReadRow(r); err != offline {
			t.Errorf("after %d bytes: %q, %q, %v", n, key, value, err)
		}
	}
}

func TestMarkIsDecodedOnlyIfComplete(t *testing.T) {
	mark := Mark{Session: 1, Term: 2, Index: 3}
	b := mark.Append(nil)
	if got := DecodeMark(b); got != mark {
		t.Errorf("decoded as %v", got)
	}
	for n := range len(b) {
		if got := DecodeMark(b[:n]); got != (Mark{}) {
			t.Errorf("%d bytes are decoded as %v", n, got)
		}
	}
}

func TestStoredLineageKeepsTheLatestHandovers(t *testing.T) {
	var l Lineage
	for i := range uint64(lineageMax + 2) {
		l = append(l, Handover{From: Mark{i, i + 1, i + 2}, Time: time.UnixMilli(int64(i)).UTC(), To: i + 1, Accepted: i&1 != 0, Imported: i&2 != 0})
	}
	b := l.Row().Value
	if got := DecodeLineage(b); !slices.Equal(got, l[2:]) {
		t.Errorf("decoded as %v", got)
	}
	b[0]++
	if got := DecodeLineage(b); got != nil {
		t.Errorf("another version is decoded as %v", got)
	}
}

// The term of the other log says nothing about this one.
func TestHistoriesThatPartAtOneIndexKeepTheOwnMark(t *testing.T) {
	ours := Lineage{{From: Mark{Session: 1000, Term: 3, Index: 50}, To: 2000}}
	theirs := Lineage{{From: Mark{Session: 1000, Term: 4, Index: 50}, To: 3000}}
	if at, from := ours.Outnumbered(theirs); at != 0 || from != ours[0].From {
		t.Errorf("outnumbered at %d from %v", at, from)
	}
}

func TestALengthThatOverflowsIsDamage(t *testing.T) {
	row := slices.Concat([]byte{0x81}, bytes.Repeat([]byte{0x80}, 9), []byte{0, 'k'})
	if key, _, err := readRow(row); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("%q, %v", key, err)
	}
}
