package rewrites

import (
	"context"
	"errors"
	"io"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// A conversion is a rewrite that compresses or decompresses. It copies the content instead of the stored
// bytes, so it needs the data key, and its copies have other lengths and new salts.

// conversion is what a Swap has besides if it converts.
type conversion struct {
	compress bool
	data     *sse.Key          // nil unless the version is encrypted
	parts    []content.Content // one for each of the Swap's copies
}

// Unconverted returns the extents that Convert would replace. A version of SSE-C has none: only its
// client has the key. What was tried and did not shrink counts as converted in both directions.
func Unconverted(v keytxn.Version, compress bool) (extents []ashlar.Extent) {
	for _, i := range unconverted(v, compress) {
		extents = append(extents, v.Extents[i])
	}
	return extents
}

// NeedsCustomerKey reports whether only SSE-C keeps a version from being converted.
func NeedsCustomerKey(v keytxn.Version, compress bool) bool {
	return v.Row.GetEncryption().GetMode() == row.Encryption_SSE_C && len(inOtherForm(v.Content, compress)) > 0
}

func unconverted(v keytxn.Version, compress bool) (positions []int) {
	if v.Row.GetEncryption().GetMode() == row.Encryption_SSE_C {
		return nil
	}
	return inOtherForm(v.Content, compress)
}

func inOtherForm(c content.Content, compress bool) (positions []int) {
	for i, x := range c.Extents {
		if k := c.CompressionOf(i); x.Bytes > 0 && (compress && !k.Tried() || !compress && k.Shrank()) {
			positions = append(positions, i)
		}
	}
	return positions
}

// Convert compresses or decompresses all extents of a version. The copies get the current layout of its
// class. A version that is gone is no error.
func (s *Service) Convert(ctx context.Context, b *catalog.Bucket, key, version string, compress bool, admit Admit) (done Rewritten, err error) {
	if compress && !b.MayHoldCompressed() { // nothing would keep an older release away from it
		return done, ashlar.E("store: convert", b.Name, ashlar.Invalid, errors.New("compression was never turned on for the bucket"))
	}
	ctx = ashlar.WithIOClass(ctx, ashlar.IORepair)
	for switched := false; ; switched = true {
		m, err := s.DB.Formed()
		if err != nil {
			return done, err
		}
		var found keytxn.Version
		if b, found, err = s.find(ctx, b, key, version); err != nil {
			return done, err
		}
		batch := firstBatch(unconverted(found, compress), found.PartBytes)
		if len(batch) == 0 {
			if switched && found.Live() {
				done.Versions++
			}
			return done, nil
		}
		w := &Swap{Found: found, Label: rowconv.ClassOf(found.Row), Positions: batch, conversion: &conversion{compress: compress}}
		if found.Encrypted {
			if w.conversion.data, err = s.OpenDataKey(ctx, b.ID, key, found.Row.Encryption); err != nil {
				return done, err
			}
		}
		class, _ := m.Class(w.Label)
		n, err := s.RewriteBatch(ctx, b, key, w, class, admit)
		done.Bytes += n
		if err != nil {
			return done, err
		}
	}
}

// open streams an extent: its content for a conversion, and otherwise its stored bytes.
func (s *Service) open(ctx context.Context, b *catalog.Bucket, key string, w *Swap, part content.Content) (r io.ReadCloser, length uint64, err error) {
	if w.conversion == nil {
		length = part.Extents[0].Bytes
		r, err = s.Data.Read(ctx, b.ID, key, part.Extents, 0, length)
	} else {
		length = part.Bytes()
		r, err = s.Data.Open(ctx, b.ID, key, part, w.conversion.data, 0, length)
	}
	return r, length, err
}

// readBack is open for a copy, of which every stored byte must be intact.
func (s *Service) readBack(ctx context.Context, b *catalog.Bucket, key string, w *Swap, part content.Content) (io.ReadCloser, error) {
	if w.conversion == nil {
		return s.Data.Read(ctx, b.ID, key, part.Extents, 0, part.Extents[0].Bytes)
	}
	return s.Data.Verify(ctx, b.ID, key, part, w.conversion.data)
}

// write stores what open has returned for an extent, and adds the copy to the swap, also one that is then rejected.
func (s *Service) write(ctx context.Context, req wire.WriteRequest, w *Swap, original content.Content, body io.Reader) (made content.Content, err error) {
	if c := w.conversion; c != nil {
		made, err = content.Write(ctx, s.Data, req, body, content.Encoding{Key: content.KeyOf(req.Bucket, req.Key, c.data), Compress: c.compress})
		c.parts = append(c.parts, made)
	} else {
		var x ashlar.Extent
		req = content.Request(req, original.Encrypted, original.CompressionOf(0))
		if x, err = s.Data.WriteStripes(ctx, req, body); err == nil {
			made = original
			made.Extents = []ashlar.Extent{x}
		}
	}
	w.copies = append(w.copies, made.Extents...)
	return made, err
}
