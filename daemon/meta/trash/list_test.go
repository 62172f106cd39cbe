package trash

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash/trashpb"
)

func (b *bench) put(t *testing.T, key, value []byte) {
	t.Helper()
	if err := b.Store.Commit(t.Context(), 1, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: value}}}); err != nil {
		t.Fatal(err)
	}
}

// putDamaged adds a row that does not decode.
func (b *bench) putDamaged(t *testing.T, age time.Duration) []byte {
	t.Helper()
	key := append(before(b.now.Add(-age)), make([]byte, 8)...)
	b.put(t, key, []byte{0xff})
	return key
}

func TestEachListsAllEntriesOrFails(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "young", time.Minute, extents(1, 1))
	b.throw(t, 1, "old", time.Hour, extents(1, 1))
	var keys []string
	note := func(e Entry) { keys = append(keys, e.Key) }
	if err := Each(t.Context(), b.Store, 1, note); err != nil || !slices.Equal(keys, []string{"old", "young"}) {
		t.Errorf("%v, %v", keys, err)
	}
	if err := Each(t.Context(), &failingStore{Store: b.Store, failing: 1}, 1, note); !errors.Is(err, errStore) {
		t.Errorf("a failed scan: %v", err)
	}
	b.putDamaged(t, time.Second)
	if err := Each(t.Context(), b.Store, 1, note); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a damaged row: %v", err)
	}
}

func TestHasBefore(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "key", 0, extents(1, 1))
	for after, want := range map[time.Duration]bool{-1: false, 0: false, 1: true} {
		if got, err := HasBefore(t.Context(), b.Store, 1, b.now.Add(after)); got != want || err != nil {
			t.Errorf("%v after the entry was dropped: %t, %v", after, got, err)
		}
	}
}

// A number that is cut to a byte would name the pieces of another stripe.
func TestDecodeRejectsNumbersOutOfRange(t *testing.T) {
	key := append(before(time.Unix(1, 0)), make([]byte, 8)...)
	for x, valid := range map[*trashpb.Extent]bool{
		{LargeK: ashlar.PiecesMax}: true, {LargeK: ashlar.PiecesMax + 1}: false,
		{Table: math.MaxUint8}: true, {Table: math.MaxUint8 + 1}: false,
	} {
		value, err := proto.Marshal(&trashpb.Row{Format: formatWithTable, Bucket: make([]byte, len(ashlar.BucketID{})), Extents: []*trashpb.Extent{x}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Decode(meta.Row{Key: key, Value: value}); valid && err != nil || !valid && !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%v: %v", x, err)
		}
	}
}

// Older releases reject the second format, and would never free the entry.
func TestARowWithoutAnotherTableHasTheFirstFormat(t *testing.T) {
	put, err := Row(Entry{Extents: extents(2, 5)})
	var row trashpb.Row
	if err = errors.Join(err, proto.Unmarshal(put.Value, &row)); err != nil || row.Format != 1 {
		t.Errorf("format %d: %v", row.Format, err)
	}
}
