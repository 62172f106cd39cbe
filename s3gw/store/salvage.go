package store

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/rowrepair"
)

// MendBuckets makes the partitions of all buckets agree with the buckets' records, and returns the
// names of those that did not. A recovery brings each shard back as of another moment.
//
// It only opens partitions, adds protection and stops lifecycle rules, and may run beside gateways.
func MendBuckets(ctx context.Context, m meta.Store) (names []string, err error) {
	return newSalvage(m).RepairBuckets(ctx)
}

// MendCompression lets rewrite plans find the compressed objects of buckets whose records went back to before
// their compression, and returns the names of those. It may run beside gateways.
func MendCompression(ctx context.Context, m meta.Store) (names []string, err error) {
	return newSalvage(m).RepairCompression(ctx)
}

// IsVersionEvent reports whether a row is an event that Adopter.Requeue may queue.
func IsVersionEvent(r meta.Row) bool { return rowrepair.IsVersionEvent(r) }

// Damage names the shards whose rows Adopter.RepairSplits must not trust. A damaged journal may have only some
// steps of a split.
type Damage = split.Damage

// Adoption says what Adopter.RepairSplits found in a bucket.
type Adoption = rowrepair.Adoption

// Adopter adds buckets and object versions from another history of the metadata.
type Adopter = rowrepair.Adopter

// ErrNotAdopted says that a version does not fit the bucket as it is now.
var ErrNotAdopted = rowrepair.ErrNotAdopted

// NewAdopter returns an Adopter that writes to m. Its user calls Prepare for all rows, then
// MendBuckets, and then Add for all rows.
func NewAdopter(m meta.Store) *Adopter { return newSalvage(m).NewAdopter() }

// Reverter returns keys whose content is lost to earlier content that is still on the disks.
type Reverter = rowrepair.Reverter

// Unreadable is a version that a Reverter has found unreadable.
type Unreadable = rowrepair.Unreadable

// NewReverter returns a Reverter that writes through s.
func NewReverter(s *Store, evidence rowrepair.Evidence) *Reverter {
	return salvageOf(s).NewReverter(s.data, evidence)
}

func newSalvage(m meta.Store) *rowrepair.Service { return salvageOf(New(m, nil, nil, Options{})) }

func salvageOf(s *Store) *rowrepair.Service {
	return &rowrepair.Service{DB: s.db, Catalog: s.catalog, Txns: s.txns, Splits: s.splits}
}
