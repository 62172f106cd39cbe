// Package rewrites copies the data of a version to the current erasure code of its storage class, or to
// another class for a lifecycle transition. Package s3gw/rewrite decides when, and how fast.
//
// A Rewriter finds the versions. For each batch of their extents, the steps are:
//
//  1. Check that every disk of the copy is online. On handoff disks it would survive less than the original.
//  2. Copy the bytes as they are stored, which needs no encryption key, and wait for all pieces. A conversion
//     copies the content instead, and compresses or decompresses it.
//  3. Read the copy back, and compare it.
//  4. Switch the row, if it still has the extents that were copied. The same transaction puts the originals
//     into the trash.
//
// Until step 4 the row names only originals, so a crash leaves at most a copy for the search for orphans.
package rewrites

import (
	"context"
	"sync/atomic"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// Service copies the data of versions to another erasure code or storage class.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Txns    *keytxn.Service
	Data    *stripeio.Service
	// OpenDataKey opens that of SSE-S3 or SSE-KMS, for a conversion.
	OpenDataKey func(ctx context.Context, bucket ashlar.BucketID, key string, e *row.Encryption) (*sse.Key, error)
	*Counters
}

// Counters are shared by a Service and its views.
type Counters struct {
	// Transitioned counts the versions that moved to another class, RewrittenBytes what was copied for
	// any reason, and Errors the copies that were begun and failed.
	Transitioned, RewrittenBytes, Errors atomic.Int64
}
