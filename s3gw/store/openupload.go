package store

import (
	"context"
	"io"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/objectdata/content"
)

// DiscardChunks is AbortUpload for an upload whose parts never become an object. No client can be reading
// them, so their space is freed at once. The trash still lists them, in case that fails.
func DiscardChunks(ctx context.Context, s *Store, bucketName, key, uploadID string) error {
	var bucket *catalog.Bucket
	var extents []ashlar.Extent
	unlisted := s.withUpload(ctx, bucketName, key, uploadID, func(b *catalog.Bucket, up *openUpload) error {
		bucket, extents = b, nil
		return s.eachPart(ctx, up.sl, up.id, 0, meta.ScanRowsMax, func(p storedPart) bool {
			extents = append(extents, p.Content.Extents...)
			return true
		})
	})
	err := s.AbortUpload(ctx, bucketName, key, uploadID) // it fails if the upload was completed meanwhile
	if err == nil && unlisted == nil {
		s.data.Discard(ctx, bucket, key, extents)
	}
	return err
}

// OpenParts streams the content of all parts of an open upload, in their order. The caller closes the
// reader. Errors: ErrNoSuchBucket, ErrNoSuchUpload, ErrCustomerKey, ErrInvalidPart (they do not have so many bytes).
func OpenParts(ctx context.Context, s *Store, bucketName, key, uploadID string, bytes uint64) (r io.ReadCloser, err error) {
	err = s.withUpload(ctx, bucketName, key, uploadID, func(b *catalog.Bucket, up *openUpload) error {
		data, err := s.uploadKey(ctx, b, up, nil)
		if err != nil {
			return err
		}
		all := content.Content{Encrypted: up.enc != nil}
		err = s.eachPart(ctx, up.sl, up.id, 0, meta.ScanRowsMax, func(p storedPart) bool {
			all.Append(uint32(p.Number), p.Content)
			return true
		})
		if err != nil {
			return err
		}
		if all.Bytes() != bytes {
			return ErrInvalidPart
		}
		r, err = s.data.Open(ctx, b.ID, key, all, data, 0, bytes)
		return err
	})
	return r, fail("open parts", uploadSubject(bucketName, key, uploadID), err)
}
