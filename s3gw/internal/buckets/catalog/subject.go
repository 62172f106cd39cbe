package catalog

import (
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// ObjectOf names a version by its id.
func (b *Bucket) ObjectOf(key string, m *row.Object) writegate.Object {
	return writegate.Object{Bucket: b.Name, BucketID: b.ID, Key: key, Version: row.VersionID(m.Version)}
}

// SubjectOf names a version as the log does. All null versions of a key are one subject, so that
// one replaces the other at the standby in one transaction too.
func (b *Bucket) SubjectOf(key string, m *row.Object) writegate.Object {
	o := b.ObjectOf(key, m)
	if m.NullVersion {
		o.Version = row.VersionID{}
	}
	return o
}
