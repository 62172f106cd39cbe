package store

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/salvage"
	"ashlar/s3gw/internal/split"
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
func IsVersionEvent(r meta.Row) bool { return salvage.IsVersionEvent(r) }

// Damage names the shards whose rows Adopter.RepairSplits must not trust. A damaged journal may have only some
// steps of a split.
type Damage = split.Damage

// Adoption says what Adopter.RepairSplits found in a bucket.
type Adoption = salvage.Adoption

// Adopter adds buckets and object versions from another history of the metadata.
type Adopter = salvage.Adopter

// ErrNotAdopted says that a version does not fit the bucket as it is now.
var ErrNotAdopted = salvage.ErrNotAdopted

// NewAdopter returns an Adopter that writes to m. Its user calls Prepare for all rows, then
// MendBuckets, and then Add for all rows.
func NewAdopter(m meta.Store) *Adopter { return newSalvage(m).NewAdopter() }

// Reverter returns keys whose content is lost to earlier content that is still on the disks.
type Reverter = salvage.Reverter

// Unreadable is a version that a Reverter has found unreadable.
type Unreadable = salvage.Unreadable

// NewReverter returns a Reverter that writes through s.
func NewReverter(s *Store, evidence salvage.Evidence) *Reverter {
	return salvageOf(s).NewReverter(s.data, evidence)
}

func newSalvage(m meta.Store) *salvage.Service { return salvageOf(New(m, nil, nil, Options{})) }

func salvageOf(s *Store) *salvage.Service {
	return &salvage.Service{DB: s.db, Catalog: s.catalog, Txns: s.txns, Splits: s.splits}
}
