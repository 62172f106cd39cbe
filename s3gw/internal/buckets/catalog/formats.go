package catalog

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/store/row"
)

// AuditSetting is present while the object requests of a bucket are recorded.
const AuditSetting = "audit"

// Needs is what the buckets need of the cluster.
type Needs struct {
	// Formats are those that an older release would misread.
	Formats topology.StoredFormats
	// LastShard is the highest shard with a partition, and Bucket one that has a partition there.
	// Bucket is empty if there are no buckets.
	LastShard ashlar.ShardID
	Bucket    string
}

// Survey reads the records of all buckets. Errors: Unavailable.
func (c *Catalog) Survey(ctx context.Context) (needs Needs, err error) {
	for r, err := range c.DB.On(metadb.DirectoryShard).Rows(ctx, metadb.Under([]byte{row.KindBucket}, DirectoryScan)) {
		if err != nil {
			return needs, storeerr.Wrap("survey", "", err)
		}
		b, err := Decode(string(r.Key[1:]), &r)
		if err != nil {
			continue // no request can use it either
		}
		needs.Formats |= formatsOf(b.Row)
		for _, p := range b.Layout.Partitions {
			if shard := ashlar.ShardID(p.Shard); b.Exists() && (needs.Bucket == "" || shard > needs.LastShard) {
				needs.LastShard, needs.Bucket = shard, b.Name
			}
		}
	}
	return needs, nil
}

// formatsOf returns what an older release would misread in a bucket's record.
func formatsOf(rec *row.Bucket) (formats topology.StoredFormats) {
	if rec.HasRanges() {
		formats |= topology.StoresRangeSplits
	}
	if rec.MayHoldCompressed() {
		formats |= topology.StoresCompression
	}
	if rec.Merges != nil {
		formats |= topology.StoresMerges
	}
	for _, setting := range rec.Settings {
		switch {
		case setting.Name == AuditSetting:
			formats |= topology.StoresAuditedBuckets
		case setting.Name == PolicySetting && policy.HasMinIOVersion(setting.Value):
			formats |= topology.StoresMinIOPolicies
		}
	}
	return formats
}

// formatsOfPuts is formatsOf for the records among the writes of a transaction on the directory's shard.
func formatsOfPuts(puts []meta.Put) (formats topology.StoredFormats) {
	for _, put := range puts {
		if len(put.Key) == 0 || put.Key[0] != row.KindBucket {
			continue
		}
		if rec := new(row.Bucket); row.Decode(put.Key, put.Value, rec) == nil {
			formats |= formatsOf(rec)
		}
	}
	return formats
}

// RequireFormats must succeed before these formats are written.
func (c *Catalog) RequireFormats(ctx context.Context, formats topology.StoredFormats) error {
	if formats == 0 || c.RecordFormats == nil {
		return nil
	}
	return c.RecordFormats(ctx, formats)
}
