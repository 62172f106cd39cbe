package topology

// Pieces without a row are also kept for a replaced metadata replica that cannot be compared with its shard. There is
// no backup or recovery to name then. So Restore.Backup has a prefix, and the time before which pieces are kept.
// That id outlasts the release: it tells a host that its request was released, and not forgotten.

import (
	"bytes"
	"encoding/binary"
	"time"

	"ashlar"
)

const replicaKeepPrefix = "replica:"

// ReplicaKeepID returns the Restore.Backup with which the pieces from before a time are kept for such replicas.
func ReplicaKeepID(before time.Time) ashlar.ID {
	return ashlar.ID(binary.BigEndian.AppendUint64([]byte(replicaKeepPrefix), uint64(before.UnixNano())))
}

// ForReplica reports whether pieces were last kept for such a replica. They may have been released since.
func (r Restore) ForReplica() bool { return bytes.HasPrefix(r.Backup[:], []byte(replicaKeepPrefix)) }

// KeepsForReplica reports whether they are still kept.
func (r Restore) KeepsForReplica() bool { return r.ForReplica() && !r.Created.IsZero() }

// GrantedBefore returns the time of the last such request, which is in force or was released. It is zero without one.
func (r Restore) GrantedBefore() time.Time {
	if !r.ForReplica() {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(r.Backup[len(replicaKeepPrefix):]))).UTC()
}
