package journal

import (
	"bufio"
	"bytes"
	"io"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
)

func readRow(b []byte) (key, value []byte, err error) {
	return ReadRow(bufio.NewReader(bytes.NewReader(b)))
}

// An empty value must not become a deletion, and a row that is cut must not pass for the end.
func TestRowsAreReadExactlyOrNotAtAll(t *testing.T) {
	const keyMax = meta.KeyBytesMax + 8 // that of a row in a sequence
	for _, keyBytes := range []int{0, 1, 128, keyMax, keyMax + 1} {
		for _, valueBytes := range []int{-1, 0, 1, 127, meta.ValueBytesMax, meta.ValueBytesMax + 1} {
			var value []byte
			if valueBytes >= 0 {
				value = bytes.Repeat([]byte{'v'}, valueBytes)
			}
			key := bytes.Repeat([]byte{'k'}, keyBytes)
			encoded := AppendRow(nil, key, value)
			gotKey, gotValue, err := readRow(encoded)
			if keyBytes == 0 || keyBytes > keyMax || valueBytes > meta.ValueBytesMax {
				if !ashlar.Is(err, ashlar.Corrupt) {
					t.Errorf("a key of %d bytes with a value of %d: %v", keyBytes, valueBytes, err)
				}
				continue
			}
			if err != nil || !bytes.Equal(gotKey, key) || !bytes.Equal(gotValue, value) || (gotValue == nil) != (value == nil) {
				t.Errorf("a key of %d bytes with a value of %d is read as %d and %d: %v", keyBytes, valueBytes, len(gotKey), len(gotValue), err)
			}
			for _, cut := range []int{1, 2, len(encoded) / 2, len(encoded) - 1} {
				if _, _, err := readRow(encoded[:cut]); !ashlar.Is(err, ashlar.Corrupt) {
					t.Errorf("%d of %d bytes: %v", cut, len(encoded), err)
				}
			}
		}
	}
	if _, _, err := readRow(nil); err != io.EOF {
		t.Errorf("after the last row: %v", err)
	}
}
