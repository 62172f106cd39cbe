package store

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/salvage"
)

// MendBuckets makes the partitions of all buckets agree with the buckets' records, and returns the
// names of those that did not. A recovery brings each shard back as of another moment.
//
// It only opens partitions, adds protection and stops lifecycle rules, and may run beside gateways.
func MendBuckets(ctx context.Context, m meta.Store) (names []string, err error) {
	return newSalvage(m).RepairBuckets(ctx)
}

// RepairSplits precedes MendBuckets if a shard was recovered from a damaged journal, which may have only some
// steps of a split. It ends the splits that cannot be trusted, makes every partition serve, adds the objects
// of forgotten targets, and returns the names of the buckets that it changed. It leaves alone the splits that
// have no rows on a damaged shard.
func RepairSplits(ctx context.Context, m meta.Store, shards int, damaged []ashlar.ShardID) (names []string, adoptions []Adoption, err error) {
	return newSalvage(m).RepairSplits(ctx, shards, damaged)
}

// Adoption says what RepairSplits found in the forgotten targets of a bucket.
type Adoption = salvage.Adoption

// Adopter adds buckets and object versions from another history of the metadata.
type Adopter = salvage.Adopter

// ErrNotAdopted says that a version does not fit the bucket as it is now.
var ErrNotAdopted = salvage.ErrNotAdopted

// NewAdopter returns an Adopter that writes to m. Its user calls Prepare for all rows, then
// MendBuckets, and then Add for all rows.
func NewAdopter(m meta.Store) *Adopter { return newSalvage(m).NewAdopter() }

func newSalvage(m meta.Store) *salvage.Service {
	s := New(m, nil, nil, Options{})
	return &salvage.Service{DB: s.db, Catalog: s.catalog, Txns: s.txns, Splits: s.splits}
}
