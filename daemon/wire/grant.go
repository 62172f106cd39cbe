package wire

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"ashlar"
)

// Grant permits its holder to create the pieces of one upload.
//
// The upload's WriteID, which ends the id of each of its stripes, is a MAC of all other fields under
// Secret. So any host can check a grant without state or key, and a grant cannot be made for a
// WriteID that exists already, short of trying 2^64 secrets. The secret is never stored: once the
// upload has ended, nobody can add to it.
type Grant struct {
	Bucket ashlar.BucketID
	Key    string
	Extent ashlar.Extent
	Began  time.Time
	Secret [32]byte
}

// NewGrant returns the grant of a new upload, whose extent is e with a WriteID of its own.
func NewGrant(bucket ashlar.BucketID, key string, e ashlar.Extent) *Grant {
	return newGrant(bucket, key, e, false)
}

// NewOpenGrant is NewGrant for a body of unknown length. It stays valid if the extent's Bytes and Table
// change, so each call states the extent as far as it is known.
func NewOpenGrant(bucket ashlar.BucketID, key string, e ashlar.Extent) *Grant {
	return newGrant(bucket, key, e, true)
}

func newGrant(bucket ashlar.BucketID, key string, e ashlar.Extent, open bool) *Grant {
	g := &Grant{Bucket: bucket, Key: key, Extent: e, Began: time.Now()}
	for {
		rand.Read(g.Secret[:]) // never fails
		g.Extent.Write = g.writeID(open)
		if g.Valid() {
			return g
		}
	}
}

// Valid reports whether the secret is that of the extent, and no field was changed that must not.
func (g *Grant) Valid() bool {
	w := g.Extent.Write
	return (w == g.writeID(false) || w == g.writeID(true)) && w != 0 && w != ashlar.JournalWrite
}

func (g Grant) writeID(open bool) ashlar.WriteID {
	g.Extent.Write = 0
	c := &codec{b: []byte("ashlar grant 1")}
	if open {
		c.b, g.Extent.Bytes, g.Extent.Table = []byte("ashlar open grant 1"), 0, 0
	}
	c.grant(&g)
	mac := hmac.New(sha256.New, g.Secret[:])
	mac.Write(c.b[:len(c.b)-len(g.Secret)])
	return ashlar.WriteID(binary.BigEndian.Uint64(mac.Sum(nil)))
}

func (c *codec) grant(g *Grant) {
	c.raw(g.Bucket[:])
	c.string(&g.Key)
	c.extent(&g.Extent)
	c.time(&g.Began)
	c.raw(g.Secret[:])
}
