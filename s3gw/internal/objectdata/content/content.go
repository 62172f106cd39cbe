// Package content describes how the content of a version or a part is stored, and converts between the
// bytes that clients see and those on the disks.
//
//	content ──compress──► stream ──sse──► extent
//
// Both steps are optional, and each extent takes them by itself. So it has two lengths: that of its content,
// which clients see and quotas count, and the stored one, from which its stripes follow. No other package
// derives one from the other.
package content

import (
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/s3gw/internal/objectdata/compress"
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
	// Compression has an entry for each extent, or is nil if none was tried.
	Compression []Compression
}

// Compression is what compression has made of an extent. It is zero if that was not tried.
type Compression struct {
	// Bytes is the length of the content, and Plain that of its beginning, which is stored as it is.
	Bytes, Plain uint64
}

// Tried reports whether the extent has passed the encoder.
func (k Compression) Tried() bool { return k.Bytes > 0 }

// Shrank reports whether the extent has compressed blocks. Otherwise it is stored as if it had not been tried.
func (k Compression) Shrank() bool { return k.Plain < k.Bytes }

// FromColumns reads the columns of a row, which may be nil. The error is of kind Corrupt.
func FromColumns(columns *row.Extents, encrypted bool) (Content, error) {
	extents, err := columns.List()
	c := Content{Extents: extents, Sums: columns.GetPartSums(), Encrypted: encrypted, Salts: columns.GetSalts()}
	lengths, plain := columns.GetContentBytes(), columns.GetPlainBytes()
	if err != nil || len(lengths)+len(plain) == 0 {
		return c, err
	}
	if len(lengths) != len(extents) || len(plain) != len(extents) {
		return c, corrupt(errors.New("columns of different lengths"))
	}
	c.Compression = make([]Compression, len(extents))
	for i := range extents {
		c.Compression[i] = Compression{Bytes: lengths[i], Plain: plain[i]}
	}
	return c, nil
}

func corrupt(why error) error { return ashlar.E("store: extents", "", ashlar.Corrupt, why) }

// Columns is the inverse of FromColumns.
func (c Content) Columns() *row.Extents {
	columns := row.FromExtents(c.Extents)
	if columns == nil {
		return nil
	}
	columns.PartSums, columns.Salts = c.Sums, c.Salts
	if slices.ContainsFunc(c.Compression, Compression.Tried) {
		for _, k := range c.Compression {
			columns.ContentBytes, columns.PlainBytes = append(columns.ContentBytes, k.Bytes), append(columns.PlainBytes, k.Plain)
		}
	}
	return columns
}

// CompressionOf returns what compression has made of an extent.
func (c Content) CompressionOf(i int) Compression {
	if c.Compression == nil {
		return Compression{}
	}
	return c.Compression[i]
}

// HasCompressed reports whether any extent has compressed blocks.
func (c Content) HasCompressed() bool { return slices.ContainsFunc(c.Compression, Compression.Shrank) }

// layout returns the lengths of an extent before it was encrypted.
func (c Content) layout(i int) compress.Layout {
	stream := c.Extents[i].Bytes
	if c.Encrypted {
		stream = sse.PlainBytes(stream)
	}
	if k := c.CompressionOf(i); k.Tried() {
		return compress.Layout{Bytes: k.Bytes, Plain: k.Plain, Stored: stream}
	}
	return compress.Layout{Bytes: stream, Plain: stream, Stored: stream}
}

// PartBytes returns the length of the content in an extent.
func (c Content) PartBytes(i int) uint64 { return c.layout(i).Bytes }

// SavedBytes returns that field of an object row: what compression has saved, or nil without a compressed extent.
func (c Content) SavedBytes() *int64 {
	if !c.HasCompressed() {
		return nil
	}
	var saved int64
	for i := range c.Extents {
		l := c.layout(i)
		saved += int64(l.Bytes) - int64(l.Stored)
	}
	return &saved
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
		return corrupt(fmt.Errorf("%d extents of %d bytes for an object of %d parts and %d bytes", len(c.Extents), sum, m.EtagParts, m.Bytes))
	}
	if saved := c.SavedBytes(); (saved == nil) != (m.SavedBytes == nil) || saved != nil && *saved != *m.SavedBytes {
		return corrupt(errors.New("the extents and the object disagree on what compression has saved"))
	}
	for i, k := range c.Compression {
		if !k.Tried() {
			continue
		}
		if err := c.layout(i).Check(); err != nil {
			return corrupt(err)
		}
	}
	return nil
}

// Part returns one extent as content of its own, without a checksum.
func (c Content) Part(i int) Content {
	part := Content{Extents: []ashlar.Extent{c.Extents[i]}, Encrypted: c.Encrypted, Salts: c.salt(i)}
	if k := c.CompressionOf(i); k.Tried() {
		part.Compression = []Compression{k}
	}
	return part
}

// Clone returns a copy that SetPart may change.
func (c Content) Clone() Content {
	c.Extents, c.Salts, c.Compression = slices.Clone(c.Extents), slices.Clone(c.Salts), slices.Clone(c.Compression)
	return c
}

// SetPart replaces an extent by the only one of part, with all that is needed to read it.
func (c *Content) SetPart(i int, part Content) {
	c.Extents[i] = part.Extents[0]
	copy(c.salt(i), part.Salts)
	if k := part.CompressionOf(0); k.Tried() || c.Compression != nil {
		c.Compression = append(c.Compression, make([]Compression, len(c.Extents)-len(c.Compression))...)
		c.Compression[i] = k
	}
}

// Append adds the content of a part, which has at most one extent. An empty part gets one too, so that
// extents and parts correspond.
func (c *Content) Append(number uint32, part Content) {
	if len(part.Extents) == 0 {
		part = Content{Extents: []ashlar.Extent{{Part: number}}}
	}
	c.Extents = append(c.Extents, ashlar.Extent{})
	if c.Encrypted {
		c.Salts = append(c.Salts, make([]byte, sse.SaltBytes)...)
	}
	c.SetPart(len(c.Extents)-1, part)
}

// salt returns nil if the extent has none.
func (c Content) salt(i int) []byte {
	if end := (i + 1) * sse.SaltBytes; end <= len(c.Salts) {
		return c.Salts[i*sse.SaltBytes : end : end]
	}
	return nil
}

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
