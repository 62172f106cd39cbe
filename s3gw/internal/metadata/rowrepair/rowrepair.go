// Package rowrepair completes a recovery of the metadata. All of its parts may run beside gateways, and may be
// repeated.
//
// A recovery brings each shard back as of another moment, so a partition can disagree with its bucket's
// record. RepairBuckets opens such partitions and adds the marks that protect versions. It removes lifecycle
// rules that the record lacks but adds none, so a mistake keeps data.
//
// A damaged journal can have only some steps of a split. RepairSplits makes each partition serve where the
// record has it, and adds the objects of the slots that the record has forgotten. A version that has lost its
// manifest gets a copy of it, or is removed so that its key can be used again. RemoveLeftovers deletes the rows
// that a lost purge has left in the slot of another partition.
//
// An Adopter adds the buckets and versions of another history of the metadata. Buckets come first, then
// RepairBuckets gives them their partitions, and then the versions follow.
//
// A Reverter returns keys whose content is lost to earlier content that is still on the disks.
package rowrepair

import (
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Service brings recovered metadata into a state that gateways can serve.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Txns    *keytxn.Service
	Splits  *split.Splitter
}
