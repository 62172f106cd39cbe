// Package storeerr has the errors that package store and the packages below it have in common.
//
// Inside them, errors stay bare and are often compared with ==. Wrap adds the operation, the subject and
// the kind once, where an error leaves them. Package store exports the errors that its callers can see,
// as the same values. ErrNothing, ErrIdle, ErrKeyChanged, ErrStale and ErrGone only steer retries.
package storeerr

import (
	"errors"
	"fmt"

	"ashlar"
)

// The ways a request can fail that S3 has a word for. They are matched with
// errors.Is; anything else is evaluated by ashlar.KindOf.
var (
	ErrNoSuchBucket       = errors.New("the bucket does not exist")
	ErrBucketExists       = errors.New("the bucket exists and belongs to somebody else")
	ErrBucketOwned        = errors.New("the bucket exists and is yours")
	ErrBucketNotEmpty     = errors.New("the bucket still holds objects or versions")
	ErrNoSuchKey          = errors.New("the key does not exist")
	ErrNoSuchVersion      = errors.New("the version does not exist")
	ErrNoSuchUpload       = errors.New("the upload does not exist")
	ErrInvalidPart        = errors.New("a part is missing or its ETag differs")
	ErrInvalidPartOrder   = errors.New("the parts are not in ascending order")
	ErrEntityTooSmall     = errors.New("a part other than the last is below 5 MiB")
	ErrEntityTooLarge     = errors.New("the object is larger than the maximum")
	ErrPreconditionFailed = errors.New("a condition of the request does not hold")
	ErrDeleteMarker       = errors.New("the version is a delete marker")
	ErrConflict           = errors.New("a conflicting request was running; try again")
	// ErrQuota: the bucket would hold more than its quota.
	ErrQuota = errors.New("the bucket has reached its quota")
	// ErrQueueFull: the change would add an event to a queue that has no space for it.
	ErrQueueFull = errors.New("too many events of the bucket wait for their target")
	// ErrLocked: the version is under retention or legal hold.
	ErrLocked = errors.New("the version is protected by object lock")
	// ErrNoObjectLock: a lock was asked for in a bucket without object lock.
	ErrNoObjectLock = errors.New("the bucket has no object lock")
	// ErrBucketState: object lock needs versioning, and versioning stays with it.
	ErrBucketState = errors.New("the versioning of the bucket does not allow that")
	// ErrReplicated: replication needs versioning.
	ErrReplicated = errors.New("the bucket has a replication configuration")
	// ErrCustomerKey: the customer's key is missing, wrong, or not asked for.
	ErrCustomerKey = errors.New("the object needs the customer's key that it was stored with")
	// ErrNoSuchEncryptionKey: the keyring has no key of that name.
	ErrNoSuchEncryptionKey = errors.New("there is no such encryption key")
)

// More errors of S3.
var (
	// ErrBadDigest: the checksum given to CompleteUpload is not the object's.
	ErrBadDigest = errors.New("the checksum that the client gave does not match")
	// ErrPartChecksum: the checksum of an upload is made of those of its parts, and a
	// part was listed without.
	ErrPartChecksum = errors.New("a part was listed without its checksum")
	// ErrCopyUnchanged: an object was copied onto itself and nothing would change.
	ErrCopyUnchanged = errors.New("the copy onto itself would change nothing")
)

// Errors of the change feed.
var (
	// ErrNoFeed: nobody has subscribed to the bucket's changes, or this reader has not.
	ErrNoFeed = errors.New("the changes of the bucket are not recorded")
	// ErrCursorGone: the changes behind a cursor are not all kept. Take a snapshot.
	ErrCursorGone = errors.New("the feed does not reach back to the position")
)

// ErrSubscriptionChanged says that somebody else saved, or that the subscription has ended.
var ErrSubscriptionChanged = errors.New("the subscription was changed meanwhile")

// ErrReplicaExists says that the bucket has a version of the replica's id.
var ErrReplicaExists = errors.New("the bucket has the version already")

// ErrPartitionMoved says that a partition was split or moved since the bucket was looked up.
var ErrPartitionMoved = errors.New("a partition of the bucket was split or moved")

// ErrSplitting says that the partition is being split or moved.
var ErrSplitting = errors.New("a partition of the bucket is being split, moved or merged: wait until that is done")

var (
	ErrNotFormed  = errors.New("the cluster is not formed yet")
	ErrContended  = errors.New("too many concurrent changes of the same row")
	ErrStale      = errors.New("the bucket changed its state meanwhile")
	ErrNothing    = errors.New("there is nothing to change")
	ErrIdle       = errors.New("nothing is due")
	ErrKeyChanged = errors.New("the key changed between two reads")
	ErrGone       = errors.New("the bucket's marker is gone")
	ErrBadKey     = errors.New("a key is 1 to 1024 bytes of UTF-8 without NUL")
	ErrBadBucket  = errors.New("a bucket name is 1 to 255 bytes without NUL")
	ErrBadPart    = errors.New("a part number is 1 to 10000")
	ErrBodyLength = errors.New("the body is longer than announced")
)

// kinds gives each sentinel the kind that KindOf reports for it.
var kinds = map[error]ashlar.Kind{
	ErrNoSuchBucket: ashlar.NotFound, ErrNoSuchKey: ashlar.NotFound,
	ErrNoSuchVersion: ashlar.NotFound, ErrNoSuchUpload: ashlar.NotFound,
	ErrBucketExists: ashlar.Exists, ErrBucketOwned: ashlar.Exists,
	ErrBucketNotEmpty: ashlar.Exists, ErrPreconditionFailed: ashlar.Stale,
	ErrConflict: ashlar.Busy, ErrInvalidPart: ashlar.Invalid,
	ErrInvalidPartOrder: ashlar.Invalid, ErrEntityTooSmall: ashlar.Invalid,
	ErrEntityTooLarge: ashlar.Invalid, ErrBadDigest: ashlar.Invalid, ErrPartChecksum: ashlar.Invalid,
	ErrDeleteMarker: ashlar.NotFound, ErrCopyUnchanged: ashlar.Invalid, ErrNotFormed: ashlar.Unavailable,
	ErrLocked: ashlar.Denied, ErrQuota: ashlar.Denied, ErrNoObjectLock: ashlar.Invalid, ErrBucketState: ashlar.Invalid,
	ErrCustomerKey: ashlar.Invalid, ErrNoSuchEncryptionKey: ashlar.Invalid,
	ErrReplicated: ashlar.Invalid, ErrReplicaExists: ashlar.Exists,
	ErrNoFeed: ashlar.NotFound, ErrCursorGone: ashlar.Stale, ErrSubscriptionChanged: ashlar.Stale,
	ErrPartitionMoved: ashlar.Unavailable, ErrSplitting: ashlar.Denied,
	ErrContended: ashlar.Busy, ErrQueueFull: ashlar.Busy, ErrStale: ashlar.Busy, ErrBadKey: ashlar.Invalid,
	ErrBadBucket: ashlar.Invalid, ErrBadPart: ashlar.Invalid, ErrBodyLength: ashlar.Invalid,
}

// Wrap wraps err once, where it leaves the store. It is nil for nil.
func Wrap(op, subject string, err error) error {
	if err == nil {
		return nil
	}
	kind := ashlar.KindOf(err)
	for sentinel, k := range kinds {
		if errors.Is(err, sentinel) {
			kind = k
		}
	}
	return ashlar.E("store: "+op, subject, kind, err)
}

func Subject(bucket, key string) string { return fmt.Sprintf("bucket=%s key=%q", bucket, key) }

func Invalid(format string, args ...any) error {
	return ashlar.E("store", "", ashlar.Invalid, fmt.Errorf(format, args...))
}
