// Package namekey encrypts what a data disk knows about names: the owners in record headers, and the
// metadata journal. Packages segment/format and daemon/meta/journal say where the results are stored.
//
// The names key is 32 random bytes in the cluster map. HKDF-Expand with SHA-256 and the info
// "ashlar names key 1" derives 100 bytes from it:
//
//	offset  size  meaning
//	     0    32  AES-256 key for owners
//	    32    32  AES-256 key for the journal
//	    64    32  HMAC-SHA-256 key for the journal
//	    96     4  id of the key, little-endian; 0 is replaced by 1
//
// Nothing here is random. A write that is repeated, by another host or in another history, must have
// the same bytes, because pieces of both attempts can end up in one stripe.
package namekey

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// TagBytes is the length of a Tag.
const TagBytes = aes.BlockSize

// Tag authenticates a message, and is the initial counter of its encryption.
type Tag = [TagBytes]byte

// Key is a names key. It is safe for concurrent use.
type Key struct {
	owners, journal cipher.Block
	mac             []byte
	id              uint32
}

// New returns nil for an empty secret.
func New(secret []byte) *Key {
	if len(secret) == 0 {
		return nil
	}
	b := must(hkdf.Expand(sha256.New, secret, "ashlar names key 1", 100))
	return &Key{
		owners: must(aes.NewCipher(b[:32])), journal: must(aes.NewCipher(b[32:64])),
		mac: b[64:96], id: max(binary.LittleEndian.Uint32(b[96:]), 1),
	}
}

// must is for calls that reject only lengths, which are constants here.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ID tells the key from others, and reveals nothing about it. It is 0 only for a nil Key.
func (k *Key) ID() uint32 {
	if k == nil {
		return 0
	}
	return k.id
}

// XOROwner encrypts or decrypts the owner of a stripe in place, with AES-CTR. The stripe's id is the initial
// counter. That is safe because the id contains a hash of the owner, so no two owners share it.
func (k *Key) XOROwner(stripe [16]byte, owner []byte) {
	cipher.NewCTR(k.owners, stripe[:]).XORKeyStream(owner, owner)
}

// Seal encrypts a message in place, with AES-CTR. The tag is a synthetic IV: the truncated HMAC of the length
// of label (8 bytes), label and message. So different messages get different counters, even under one label.
func (k *Key) Seal(label, message []byte) Tag {
	tag := k.tag(label, message)
	cipher.NewCTR(k.journal, tag[:]).XORKeyStream(message, message)
	return tag
}

// Open returns the message in a new slice. It is false unless Seal was called with this key and label.
func (k *Key) Open(label, sealed []byte, tag Tag) ([]byte, bool) {
	message := make([]byte, len(sealed))
	cipher.NewCTR(k.journal, tag[:]).XORKeyStream(message, sealed)
	if got := k.tag(label, message); !hmac.Equal(got[:], tag[:]) {
		return nil, false
	}
	return message, true
}

func (k *Key) tag(label, message []byte) Tag {
	h := hmac.New(sha256.New, k.mac)
	h.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(label))))
	h.Write(label)
	h.Write(message)
	return Tag(h.Sum(nil))
}
