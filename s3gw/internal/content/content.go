// Package content describes how the content of a version or a part is stored, and converts between the
// bytes that clients see and those on the disks.
//
// Each extent is stored by itself. So it has two lengths: that of its content, which clients see and
// quotas count, and the stored one, from which its stripes follow. No other package derives one from the other.
package content

import (
	"fmt"

	"ashlar"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// Content is the stored content of a version or a part. The zero value is that of an empty object.
type Content struct {
	// Extents have the stored lengths. A multipart object has one for each part, also for an empty one.
	Extents []ashlar.Extent
	// Sums are the checksums of the parts, one after the other, or nil.
	Sums []byte
	// Encrypted says that each extent is a stream of package sse. Salts then has their salts, one after the other.
	Encrypted bool
	Salts     []byte
}

// FromColumns reads the columns of a row, which may be nil. The error is of kind Corrupt.
func FromColumns(columns *row.Extents, encrypted bool) (Content, error) {
	extents, err := columns.List()
	return Content{Extents: extents, Sums: columns.GetPartSums(), Encrypted: encrypted, Salts: columns.GetSalts()}, err
}

// Columns is the inverse of FromColumns.
func (c Content) Columns() *row.Extents {
	columns := row.FromExtents(c.Extents)
	if columns != nil {
		columns.PartSums, columns.Salts = c.Sums, c.Salts
	}
	return columns
}

// PartBytes returns the length of the content in an extent.
func (c Content) PartBytes(i int) uint64 {
	if c.Encrypted {
		return sse.PlainBytes(c.Extents[i].Bytes)
	}
	return c.Extents[i].Bytes
}

// Bytes returns the length of the content.
func (c Content) Bytes() (sum uint64) {
	for i := range c.Extents {
		sum += c.PartBytes(i)
	}
	return sum
}

// Check asserts that this is the content of the row: an extent for each part, and as long as the object.
func (c Content) Check(m *row.Object) error {
	if sum := c.Bytes(); sum != m.Bytes || (m.EtagParts > 0 && int(m.EtagParts) != len(c.Extents)) {
		return ashlar.E("store: extents", "", ashlar.Corrupt,
			fmt.Errorf("%d extents of %d bytes for an object of %d parts and %d bytes", len(c.Extents), sum, m.EtagParts, m.Bytes))
	}
	return nil
}

// Append adds the content of a part, which has at most one extent. An empty part gets one too, so that
// extents and parts correspond.
func (c *Content) Append(number uint32, part Content) {
	if len(part.Extents) == 0 {
		part.Extents = []ashlar.Extent{{Part: number}}
	}
	c.Extents = append(c.Extents, part.Extents[0])
	if c.Encrypted {
		c.Salts = append(c.Salts, make([]byte, sse.SaltBytes)...)
		copy(c.salt(len(c.Extents)-1), part.Salts)
	}
}

func (c Content) salt(i int) []byte { return c.Salts[i*sse.SaltBytes:][:sse.SaltBytes] }

// Key encrypts and decrypts the content of one object.
type Key struct {
	Data sse.Key
	// Place is the result of PlaceOf.
	Place []byte
}

// PlaceOf binds keys and content to the place that they were made for.
func PlaceOf(b ashlar.BucketID, key string) []byte { return append(b[:], key...) }

// KeyOf returns the Key of an object, or nil if it has no data key.
func KeyOf(b ashlar.BucketID, key string, data *sse.Key) *Key {
	if data == nil {
		return nil
	}
	return &Key{Data: *data, Place: PlaceOf(b, key)}
}
