package namekey

import (
	"bytes"
	"encoding/hex"
	"testing"
)

var testKey = New(bytes.Repeat([]byte{7}, 32))

// These bytes are on disks, and must never change.
func TestGolden(t *testing.T) {
	owner, message := []byte("a bucket id here/and a key"), []byte("some rows")
	testKey.XOROwner([16]byte{1, 2, 3}, owner)
	tag := testKey.Seal([]byte("label"), message)
	if id := testKey.ID(); id != 0x50cf5d1a {
		t.Errorf("id %#x", id)
	}
	for want, got := range map[string][]byte{
		"1b799bc43e57241ceb4ae1b07d3cef50f8caddce81e459c7e5c5": owner,
		"e82e535603ac3c35b9665de4230fc42c":                     tag[:],
		"ef401625854c1fa203":                                   message,
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("%x, want %s", got, want)
		}
	}
}

func TestOpenNeedsKeyLabelAndBytes(t *testing.T) {
	label, sealed := []byte("label"), []byte("some rows")
	tag := testKey.Seal(label, sealed)
	if got, ok := testKey.Open(label, sealed, tag); !ok || string(got) != "some rows" {
		t.Errorf("%q, %t", got, ok)
	}
	if _, ok := New(make([]byte, 32)).Open(label, sealed, tag); ok {
		t.Error("another key opens it")
	}
	if _, ok := testKey.Open(label[1:], sealed, tag); ok {
		t.Error("another label opens it")
	}
	if _, ok := testKey.Open(label, sealed[1:], tag); ok {
		t.Error("other bytes are accepted")
	}
	if testKey.Seal(label, []byte("some cows")) == tag {
		t.Error("two messages share a counter")
	}
}
