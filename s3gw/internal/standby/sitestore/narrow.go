package sitestore

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// Narrow combines two sites' values of a setting into one that gives no more access than either.
// Nil is a setting that is absent.
type Narrow func(bucket, owner string, ours, theirs []byte) []byte

// settingACL names the Narrow that is also used for the grants of a version.
const settingACL = "acl"

// narrowed changes the settings of rec so that they give no more access than those of theirs. It
// returns the values that are then not in force.
func (m *Mirror) narrowed(name string, rec, theirs *row.Bucket) (withheld []string, err error) {
	for _, setting := range slices.Sorted(maps.Keys(m.narrow)) {
		own, other := catalog.SettingIn(rec.Settings, setting), catalog.SettingIn(theirs.Settings, setting)
		if bytes.Equal(own, other) {
			continue
		}
		both := m.narrow[setting](name, rec.Owner, own, other)
		withheld = append(withheld, replication.Withheld(setting, string(own), string(other), string(both))...)
		if err := catalog.PutSetting(rec, setting, both); err != nil {
			return nil, err
		}
	}
	return withheld, nil
}

// narrowBucket takes from a primary's bucket the access that a former primary's does not give.
func (m *Mirror) narrowBucket(ctx context.Context, b *catalog.Bucket, theirs *row.Bucket) error {
	err := m.s.Catalog.With(metadb.Options{Removal: true}).ChangeAs(ctx, writegate.Pass{Writer: writegate.Returning}, b.Name, func(now *catalog.Bucket, rec *row.Bucket, _ *meta.Txn) error {
		if now.ID != b.ID {
			return storeerr.ErrConflict
		}
		_, err := m.narrowed(b.Name, rec, theirs)
		if err == nil && proto.Equal(portableBucket(rec), portableBucket(now.Row)) {
			return storeerr.ErrIdle
		}
		return err
	})
	if err == storeerr.ErrIdle {
		return nil
	}
	return err
}

// reportAgain is report for a conflict that an interrupted merge may have reported already.
func (s *Site) reportAgain(ctx context.Context, txn *meta.Txn, shard ashlar.ShardID, c *replication.Conflict) error {
	earlier, err := s.DB.Get(ctx, shard, writegate.Key(writegate.SortConflict, []byte(c.ID)...))
	if err != nil {
		return err
	}
	if earlier != nil {
		c.KeepWithheld(earlier.Value)
	}
	return replicastore.Report(txn, c)
}
