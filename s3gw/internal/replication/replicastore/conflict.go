package replicastore

import (
	"encoding/json"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// NewConflict returns a conflict about the change's key. The values tell it from others of its kind.
func NewConflict(ch *keytxn.Change, kind string, values ...any) *replication.Conflict {
	id := replication.ConflictID(append([]any{kind, ch.Bucket.ID, ch.Key}, values...)...)
	return &replication.Conflict{ID: id, Kind: kind, Found: ch.At, Bucket: ch.BucketName, Key: ch.Key}
}

func ConflictVersion(m *row.Object, remote bool) *replication.ConflictVersion {
	v := &replication.ConflictVersion{ID: row.VersionID(m.Version).String(), Null: m.NullVersion, Modified: rowconv.FromNS(m.ModifiedNs),
		Bytes: m.Bytes, DeleteMarker: m.DeleteMarker, Remote: remote}
	if !m.DeleteMarker {
		v.ETag = rowconv.ETag(m.EtagMd5, m.EtagParts)
	}
	return v
}

// Report adds a conflict to a transaction.
func Report(txn *meta.Txn, c *replication.Conflict) error {
	c.Found = c.Found.Truncate(time.Millisecond)
	value, err := json.Marshal(c)
	txn.Puts = append(txn.Puts, meta.Put{Key: writegate.Key(writegate.SortConflict, []byte(c.ID)...), Value: value})
	return err
}

// reportCovered reports a replica of two-way replication that arrives below a version which a
// client wrote here. That client cannot have seen it. Of any two such writes, one arrives below the
// other, so one of the sites notices.
func reportCovered(ch *keytxn.Change, r *Replica, m *row.Object) error {
	cur := ch.Current.Row
	if ch.Bucket.Replication == nil || r.Imported || cur.Replication.GetReplica() {
		return nil
	}
	c := NewConflict(ch, replication.ConflictWrite, m.Version)
	c.Current, c.Other = ConflictVersion(cur, false), ConflictVersion(m, true)
	c.Conditional = cur.Replication.GetConditional() || m.Replication.GetConditional()
	return Report(&ch.Txn, c)
}
