package store

import (
	"context"
	"io"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/content"
)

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
