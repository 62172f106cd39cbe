package s3

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

const (
	// retrySeconds is what Retry-After says when the cluster cannot answer now.
	retrySeconds = 1
	// fullRetrySeconds is what it says when the cluster is full: what is deleted comes back
	// after compaction at the earliest.
	fullRetrySeconds = 30
)

// clusterFull is told with SlowDown. S3 has no word for it, as S3 is never full; the code
// is one that every SDK backs off from and tries again.
const clusterFull = "The cluster is full: its disks, or the volumes that hold them, have no free space for new data. Reads and deletes continue. Delete objects or add space; `ashlar status` says what is full."

// volumeFull is told instead when the data disks are not the cause.
const volumeFull = "The state volume of a server is full: it has no free space for new metadata. Reads and deletes continue. Free space on that volume or enlarge it; `ashlar status` names the server."

const queueFull = "Too many events of this bucket wait for their notification target. Send fewer changes, repair the target, " +
	"or remove the bucket's notification rules for it, which discards those events."

var bySentinel = []struct {
	err  error
	code Code
}{
	{store.ErrStandby, ReadOnlySite},
	{store.ErrNoSuchKey, NoSuchKey},
	{store.ErrNoSuchBucket, NoSuchBucket},
	{store.ErrPreconditionFailed, PreconditionFailed},
	{store.ErrNoSuchUpload, NoSuchUpload},
	{store.ErrConflict, ConditionalRequestConflict},
	{store.ErrBucketExists, BucketAlreadyExists},
	{store.ErrBucketOwned, BucketAlreadyOwnedByYou},
	{store.ErrBucketNotEmpty, BucketNotEmpty},
	{store.ErrNoSuchVersion, NoSuchVersion},
	{store.ErrDeleteMarker, MethodNotAllowed},
	{store.ErrInvalidPart, InvalidPart},
	{store.ErrInvalidPartOrder, InvalidPartOrder},
	{store.ErrEntityTooSmall, EntityTooSmall},
	{store.ErrEntityTooLarge, EntityTooLarge},
	{store.ErrBadDigest, BadDigest},
	{store.ErrPartChecksum, InvalidRequest},
	{store.ErrCopyUnchanged, InvalidRequest},
	{store.ErrLocked, AccessDenied},
	{store.ErrQuota, QuotaExceeded},
	{store.ErrQueueFull, SlowDown},
	{store.ErrNoObjectLock, InvalidRequest},
	{store.ErrBucketState, InvalidBucketState},
	{store.ErrWrongCustomerKey, AccessDenied},
	{store.ErrCustomerKey, InvalidRequest},
	{store.ErrNoSuchEncryptionKey, KMSNotFoundException},
	{store.ErrEncryptionBlocked, AccessDenied},
	{store.ErrReplicated, InvalidBucketState},
	{store.ErrNoFeed, NoSuchConfiguration},
}

// byKind judges what has no word in S3. NotFound and Exists are here for
// things below the store (a piece, a shard): a client must never read them as
// "no such object".
var byKind = [...]Code{
	ashlar.Internal:    InternalError,
	ashlar.NotFound:    InternalError,
	ashlar.Exists:      OperationAborted,
	ashlar.Corrupt:     ServiceUnavailable,
	ashlar.Stale:       ServiceUnavailable,
	ashlar.Full:        SlowDown,
	ashlar.Busy:        SlowDown,
	ashlar.Unavailable: ServiceUnavailable,
	ashlar.Denied:      AccessDenied,
	ashlar.Invalid:     InvalidRequest,
}

const copyUnchanged = "This copy request is illegal because it is trying to copy an object to itself without changing " +
	"the object's metadata, storage class, website redirect location or encryption attributes."

// explain adds to an answer which condition or which part it is about.
func (e *Error) explain() *Error {
	var cond *store.ConditionalError
	if errors.As(e.Err, &cond) {
		return e.With("Condition", cond.Header)
	}
	var part *store.PartError
	if !errors.As(e.Err, &part) {
		return e
	}
	number, algorithm := strconv.Itoa(part.Number), strings.ToLower(part.Algorithm)
	switch part.Err {
	case store.ErrBadDigest:
		e.Message = "The " + algorithm + " you specified for part " + number + " did not match what we received."
	case store.ErrPartChecksum:
		e.Message = "The upload was created using a " + algorithm + " checksum. The complete request must include the checksum for each part. " +
			"It was missing for part " + number + " in the request."
	case store.ErrEntityTooSmall:
		e.With("ProposedSize", strconv.FormatUint(part.Bytes, 10)).With("MinSizeAllowed", strconv.Itoa(store.PartBytesMin)).
			With("PartNumber", number).With("ETag", part.ETag)
	default:
		e.With("PartNumber", number).With("ETag", part.ETag)
	}
	return e
}

// Classify turns any error into an answer. An Error inside the chain wins,
// then the store's words, then the kind. It returns nil for nil.
func Classify(err error) *Error {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	var sums *store.ChecksumTypeError
	if errors.As(err, &sums) {
		return &Error{Code: InvalidRequest, Err: err,
			Message: "Checksum Type mismatch occurred, expected checksum Type: " + strings.ToLower(sums.Want) + ", actual checksum Type: " + strings.ToLower(cmp.Or(sums.Got, "null"))}
	}
	for _, s := range bySentinel {
		if errors.Is(err, s.err) {
			e := &Error{Code: s.code, Err: err}
			switch s.err {
			case store.ErrLocked:
				e.Message = "Access Denied because object protected by object lock."
			case store.ErrEncryptionBlocked:
				e.Message = "The bucket blocks server-side encryption with customer-provided keys (SSE-C)."
			case store.ErrWrongCustomerKey:
				e.Message, e.RGW = "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key.", InvalidRequest
			case store.ErrCustomerKey:
				e.Message = "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve the object."
			case store.ErrNoObjectLock:
				e.Message = NoLockConfiguration
			case store.ErrReplicated:
				e.Message = "Versioning stays enabled while the bucket is replicated. Delete the replication configuration first."
			case store.ErrQueueFull:
				e.Message, e.RetryAfterSeconds = queueFull, retrySeconds
			case store.ErrCopyUnchanged:
				e.Message = copyUnchanged
			}
			return e.explain()
		}
	}
	if errors.Is(err, store.ErrSitePaused) {
		return &Error{Code: ServiceUnavailable, Message: "The sites are changing roles. Repeat the request.", RetryAfterSeconds: retrySeconds}
	}
	if meta.IsUnsaved(err) {
		return &Error{Code: ChangeNotSaved, Err: err}
	}
	if errors.Is(err, context.Canceled) {
		return &Error{Code: RequestTimeout, Message: "The request was cancelled.", Err: err}
	}
	code, kind := InternalError, ashlar.KindOf(err)
	if int(kind) < len(byKind) {
		code = byKind[kind]
	}
	e = &Error{Code: code, Err: err}
	if code.Status() == 503 {
		e.RetryAfterSeconds = retrySeconds
	}
	if kind == ashlar.Full {
		e.Message, e.RetryAfterSeconds = clusterFull, fullRetrySeconds
	}
	if meta.IsVolumeFull(err) {
		e.Message = volumeFull
	}
	return e
}
