package rowconv

import (
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// Bounds that S3 states.
const (
	PartsMax = 10_000
)

// PartRow is the row of a part of an upload, as it was read.
type PartRow struct {
	PartNumber int
	Row        *row.Part
	// Content does not say whether it is encrypted: only the upload knows.
	Content content.Content
	Key     []byte
	Version uint64
}

// DecodePart reads the row of a part.
func DecodePart(r *meta.Row) (PartRow, error) {
	_, number, ok := row.PartNumber(r.Key)
	if !ok {
		return PartRow{}, storeerr.Invalid("row key %x is not that of a part", r.Key)
	}
	p := PartRow{PartNumber: number, Row: &row.Part{}, Key: r.Key, Version: r.Version}
	if err := row.Decode(r.Key, r.Value, p.Row); err != nil {
		return p, err
	}
	var err error
	p.Content, err = content.FromColumns(p.Row.Extents, false)
	return p, err
}
