// Package replicastore has the transactions of bucket replication and of imports. Package replication/replicator
// sends the versions.
//
// The sender reads a version, copies it, and then notes the delivery in its row (send.go). After a crash in
// between it sends again, and the receiver reports that it has the version.
//
// The receiver keeps the version's id (receive.go). The highest id of a key is current, so two buckets with
// the same versions agree in whatever order those came. Tags, retention and legal hold each carry a stamp,
// and the newer one wins. A deletion leaves a tombstone, so that a copy still in flight cannot bring the
// version back. An imported version never covers or replaces what a client wrote (imports.go).
package replicastore

import (
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Service runs the transactions of replication. Its methods may be called from many goroutines.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Txns    *keytxn.Service
}
