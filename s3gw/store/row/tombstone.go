package row

import (
	"encoding/binary"
	"time"
)

// KindTombstone is the kind of the rows that keep replicas of deleted versions out.
const KindTombstone = 'z'

// TombstonePeriod is the span of time that one such row is for.
const TombstonePeriod = time.Hour

// Tombstones is the prefix of the rows for the period of a time.
func Tombstones(at time.Time) []byte {
	return binary.BigEndian.AppendUint32([]byte{KindTombstone}, uint32(at.UnixNano()/int64(TombstonePeriod)))
}

// Tombstone is the key of the row of a version for the period of a time.
func (s Slot) Tombstone(at time.Time, id VersionID) []byte {
	return append(append(Tombstones(at), s.Bucket[:]...), id[:]...)
}
