package content

import (
	"errors"
	"io"
	"math"
	"reflect"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/objectdata/compress"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// halved returns an encrypted part that compression has shrunk to half.
func halved(number uint32, size uint64) Content {
	return Content{
		Extents:   []ashlar.Extent{{Write: ashlar.NewWriteID(), Part: number, Bytes: sse.SealedBytes(size / 2), StripeBytes: ashlar.MiB}},
		Encrypted: true, Salts: sse.NewSalt(), Compression: []Compression{{Bytes: size, Plain: size / 4}},
	}
}

func TestRowHoldsTheLargestObject(t *testing.T) {
	const parts = 10_000
	c := Content{Encrypted: true, Sums: make([]byte, parts*64)}
	for n := range uint32(parts) {
		c.Append(n+1, halved(n+1, 5*ashlar.GiB))
	}
	value, err := row.Encode(&row.Manifest{Format: row.Format, Extents: c.Columns()})
	if err != nil || len(value) > meta.ValueBytesMax/2 { // a split logs it once more in the same transaction
		t.Fatalf("a manifest of %d bytes: %v", len(value), err)
	}
	var m row.Manifest
	if err := row.Decode(nil, value, &m); err != nil || m.Format != row.FormatCompressed {
		t.Fatalf("format %d: %v", m.Format, err)
	}
	back, err := FromColumns(m.Extents, true)
	if err != nil || !reflect.DeepEqual(back, c) {
		t.Fatalf("the content has changed: %v", err)
	}
	if err := back.Check(&row.Object{Bytes: parts * 5 * ashlar.GiB, EtagParts: parts, SavedBytes: new(int64(parts * 5 * ashlar.GiB / 2))}); err != nil {
		t.Error(err)
	}
}

func TestRowThatContradictsItselfIsCorrupt(t *testing.T) {
	for name, spoil := range map[string]func(*row.Object){
		"":                    func(*row.Object) {},
		"a missing column":    func(m *row.Object) { m.Extents.PlainBytes = nil },
		"a longer column":     func(m *row.Object) { m.Extents.ContentBytes = append(m.Extents.ContentBytes, 1) },
		"another length":      func(m *row.Object) { m.Extents.ContentBytes[0]++ },
		"an impossible start": func(m *row.Object) { m.Extents.PlainBytes[0]++ },
		"no saving":           func(m *row.Object) { m.SavedBytes = nil },
		"another saving":      func(m *row.Object) { *m.SavedBytes++ },
	} {
		c := halved(0, ashlar.GiB)
		m := &row.Object{Bytes: c.Bytes(), Extents: c.Columns(), SavedBytes: c.SavedBytes()}
		spoil(m)
		c, err := FromColumns(m.Extents, true)
		if err == nil {
			err = c.Check(m)
		}
		if (err == nil) != (name == "") || err != nil && !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// The request for the index is observed. That for the blocks is at most two which have not shrunk.
func TestSmallRangeOfAHugeExtentReadsAtMostOneMiB(t *testing.T) {
	const length, headerBytesMax = 4 * ashlar.KiB, 64
	errStop := errors.New("the index is not there")
	for _, size := range []uint64{ashlar.GiB, 5 * ashlar.GiB} {
		c := halved(0, size)
		var blocks, index uint64
		for off := uint64(0); off < sse.PackageBytes; off++ {
			blocks = max(blocks, sse.SpanOf(math.MaxInt64, off, 2*(compress.BlockBytes+headerBytesMax)).Length)
		}
		from := Source{Key: &Key{}, Fetch: func(_ []ashlar.Extent, _, n uint64) (io.ReadCloser, error) {
			index = max(index, n)
			return nil, errStop
		}}
		for edge := size / 4; edge < size; edge += compress.BlockBytes {
			if _, err := c.Open(from, edge-length/2, length); err != errStop {
				t.Fatalf("at %d: %v", edge, err)
			}
		}
		t.Logf("%d GiB: at most %d bytes of index and %d of blocks", size/ashlar.GiB, index, blocks)
		if index+blocks > ashlar.MiB {
			t.Error("that is more than 1 MiB")
		}
	}
}
