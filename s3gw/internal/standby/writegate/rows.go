package writegate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// Kind is the first byte of the keys of all rows that a pair of sites needs.
const Kind = 'S'

// The second byte of such a key is its sort, which says what the row is. The package comment has the formats. The
// rows of SortRemoval and SortUpload are called tasks: each sort is a queue of work, ordered by time.
const (
	SortLog       = 'q'
	SortNote      = 'n'
	SortTombstone = 't'
	SortRemoval   = 'r'
	SortUpload    = 'u'
	SortConflict  = 'c'
	SortRenamed   = 'm'
	SortLocal     = 'l'
	SortState     = 's'
)

// Lane is a part of the log. The lanes are sent side by side, so that a revocation waits for no object.
type Lane byte

// The lanes.
const (
	Identities Lane = 'i'
	Buckets    Lane = 'b'
	Objects    Lane = 'o'
)

// Key returns Kind, sort and rest as one key. With a partial rest, that is a prefix for a scan.
func Key(sort byte, rest ...byte) []byte { return append([]byte{Kind, sort}, rest...) }

// Object names a version of an object.
type Object struct {
	Bucket   string
	BucketID ashlar.BucketID
	Key      string
	// Version is zero for the key's null version, whatever id that has.
	Version row.VersionID
}

func (o Object) String() string { return fmt.Sprintf("bucket %s, key %q", o.Bucket, o.Key) }

func (o Object) appendTo(key []byte) []byte {
	return slices.Concat(key, o.BucketID[:], []byte(o.Key), []byte{0}, o.Version[:])
}

// Subject is one thing that the sites keep equal: a row of shard 0 (a bucket or an identity), or an object version.
type Subject struct {
	Row    []byte `json:",omitempty"`
	Object Object `json:",omitzero"`
}

// Lane returns the subject's lane.
func (s Subject) Lane() Lane {
	switch {
	case len(s.Row) == 0:
		return Objects
	case s.Row[0] == row.KindBucket:
		return Buckets
	}
	return Identities
}

// LogKey returns the key of the subject's entry in the log. A later change overwrites the entry, so a shard has at
// most one for each subject.
func (s Subject) LogKey() []byte {
	key := Key(SortLog, byte(s.Lane()))
	if s.Lane() == Objects {
		return s.Object.appendTo(key)
	}
	return append(key, s.Row...)
}

// Changed returns the entry which says that the subject has changed.
func (s Subject) Changed(at time.Time) meta.Put {
	return meta.Put{Key: s.LogKey(), Value: append(stamp(at), s.Object.Bucket...)}
}

// Noted returns the entry which says that bucket replication has changed its notes in a version. It is kept apart from
// the log, because a merge takes an entry there for a client's change.
func (o Object) Noted(at time.Time) meta.Put {
	return meta.Put{Key: o.appendTo(Key(SortNote)), Value: append(stamp(at), o.Bucket...)}
}

// TombstoneKey is the key of a version's tombstone.
func (o Object) TombstoneKey() []byte { return o.appendTo(Key(SortTombstone)) }

// Tombstone returns the row which says that the version was dropped.
func (o Object) Tombstone(at time.Time) meta.Put {
	return meta.Put{Key: o.TombstoneKey(), Value: stamp(at)}
}

// Task returns the row that queues work on o at a time. sort is SortRemoval or SortUpload.
func (o Object) Task(sort byte, at time.Time) meta.Put {
	return meta.Put{Key: o.appendTo(Until(sort, at)), Value: append(stamp(at), o.Bucket...)}
}

// Removal returns the task for a version that the primary has deleted. The queue is ordered by arrived, the time at
// which the standby learned of the deletion.
func (o Object) Removal(deleted, arrived time.Time) meta.Put {
	return meta.Put{Key: o.Task(SortRemoval, arrived).Key, Value: o.Task(SortRemoval, deleted).Value}
}

// Until returns the end key for a scan of one queue of tasks. The scan then covers the tasks that were queued before
// at.
func Until(sort byte, at time.Time) []byte { return Key(sort, stamp(at)...) }

func stamp(at time.Time) []byte {
	if at.Unix() < 0 {
		at = time.Unix(0, 0)
	}
	return binary.BigEndian.AppendUint64(nil, uint64(at.UnixNano()))
}

// Entry is a row of the log, a note entry, a tombstone or a task.
type Entry struct {
	Subject
	At time.Time
	// Stored is the row.
	Stored meta.Row
}

// IsNote reports whether the entry is a result of Noted.
func (e Entry) IsNote() bool { return bytes.HasPrefix(e.Stored.Key, Key(SortNote)) }

// Queued returns the time by which a task is ordered in its queue.
func (e Entry) Queued() time.Time {
	return time.Unix(0, int64(binary.BigEndian.Uint64(e.Stored.Key[2:]))).UTC()
}

// Parse reads an Entry. Errors: Corrupt.
func Parse(r meta.Row) (Entry, error) {
	const timeBytes, idBytes = 8, len(row.VersionID{})
	corrupt := func() (Entry, error) {
		return Entry{}, ashlar.E("site: row", fmt.Sprintf("key=%q", r.Key), ashlar.Corrupt, nil)
	}
	if len(r.Key) < 4 || len(r.Value) < timeBytes {
		return corrupt()
	}
	e, rest := Entry{At: time.Unix(0, int64(binary.BigEndian.Uint64(r.Value))).UTC(), Stored: r}, r.Key[2:]
	switch sort := r.Key[1]; {
	case sort == SortLog && Lane(rest[0]) != Objects:
		e.Row = rest[1:]
		return e, nil
	case sort == SortLog:
		rest = rest[1:]
	case sort != SortTombstone && sort != SortNote:
		rest = rest[min(timeBytes, len(rest)):]
	}
	if len(rest) < 2*idBytes+1 {
		return corrupt()
	}
	e.Object = Object{Bucket: string(r.Value[timeBytes:]), BucketID: ashlar.BucketID(rest[:idBytes]),
		Key: string(rest[idBytes : len(rest)-idBytes-1]), Version: row.VersionID(rest[len(rest)-idBytes:])}
	return e, nil
}

// Item is a subject in a comparison of two sites. Items are in the order of their positions.
type Item struct {
	Subject
	Position []byte
	// Digest is equal at both sites if they agree.
	Digest []byte
	// Notes is a digest of what bucket replication has noted in a version, or nil. It is no part of Digest, because a
	// site of version 5 neither sends nor stores changes of the notes.
	Notes []byte `json:",omitempty"`
	// Modified is when a version was written.
	Modified time.Time `json:",omitzero"`
}

// Merge says how a primary treats what a former one has of a row or version.
type Merge struct {
	// Term distinguishes the conflicts after one promotion from those after another.
	Term int64
	// Trusted says that the former primary has not gone back in time. Its state then counts where
	// the primary has changed nothing since they last agreed.
	Trusted bool
	// Known is the time up to which the primary has heard of every bucket and version. If it lacks an older one,
	// that one was deleted.
	Known time.Time
	// Keeps says that the operator has chosen to keep what the former primary destroyed in the bucket.
	// Only the primary sets it.
	Keeps bool `json:"-"`
}
