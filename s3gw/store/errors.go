package store

import (
	"errors"
	"fmt"

	"ashlar/s3gw/internal/metadata/storeerr"
)

// Errors that are answers of S3 beside those of store.go.
var (
	// ErrBadDigest: the checksum given to CompleteUpload is not the object's.
	ErrBadDigest = storeerr.ErrBadDigest
	// ErrPartChecksum: the checksum of an upload is made of those of its parts, and a
	// part was listed without.
	ErrPartChecksum = storeerr.ErrPartChecksum
	// ErrWrongCustomerKey: an object was to be read with another key than its own. It is an
	// ErrCustomerKey too.
	ErrWrongCustomerKey = fmt.Errorf("%w, not another", ErrCustomerKey)
	// ErrCopyUnchanged: an object was copied onto itself and nothing would change.
	ErrCopyUnchanged = storeerr.ErrCopyUnchanged
)

// SourceError is an error of CopyObject that is about the source.
type SourceError struct{ Err error }

func (e *SourceError) Error() string { return "source: " + e.Err.Error() }

func (e *SourceError) Unwrap() error { return e.Err }

// PartError says which line of the list given to CompleteUpload is at fault. Err is
// ErrInvalidPart, ErrEntityTooSmall, ErrBadDigest or ErrPartChecksum.
type PartError struct {
	Number    int
	ETag      string // that the client gave
	Bytes     uint64 // of the stored part, if there is one
	Algorithm string // of the checksum that is wrong or missing
	Err       error
}

func (e *PartError) Error() string { return fmt.Sprintf("part %d: %v", e.Number, e.Err) }

func (e *PartError) Unwrap() error { return e.Err }

var (
	errVersioned   = errors.New("the object is a version that must stay as it is")
	errUploadMoved = errors.New("the partition of the upload has moved")
)

// fail wraps err once, where it leaves the package. It is nil for nil.
func fail(op, subject string, err error) error { return storeerr.Wrap(op, subject, err) }

func named(bucket, key string) string { return storeerr.Subject(bucket, key) }

func invalid(format string, args ...any) error { return storeerr.Invalid(format, args...) }
