// Package sitestore is the store's side of a pair of sites. It reads and writes buckets and versions as complete
// states, so a transfer can be repeated. Package sitesync decides what is sent when.
//
// The primary exports a state (mirror.go, bucket.go). The standby stages large content as the parts of an
// upload, and then puts the version where its id belongs in one transaction (put.go). So no client sees a
// version without its content. A deletion only marks the version at first, and Purge deletes it later
// (doom.go). The same holds for the content that an overwrite replaces (spare.go).
//
// After a promotion, the new primary merges what only the former one has (merge.go). It keeps both sides of
// a conflict, reports it, and gives only the access that both sites give (narrow.go).
//
// Each write passes the gate of its shard (package writegate), which rejects a sender whose session has ended.
package sitestore

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// Site is what a Mirror uses of its own site's store.
type Site struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Quotas  *quotas.Service
	Txns    *keytxn.Service
	Data    *stripeio.Service
	Feeds   *changefeed.Service
	Splits  *split.Splitter

	// EachVersion lists the versions of a bucket in order, until emit returns false. It begins behind the
	// key and version of behind, unless that is nil. Limit is about how many the caller wants.
	EachVersion func(ctx context.Context, b *catalog.Bucket, behind *writegate.Object, limit int, emit func(key string, r *meta.Row) bool) error
	// ReadUpload calls see for the parts of an open upload of the change's key. The result adds the end of
	// that upload to the change. Errors: storeerr.ErrNoSuchUpload, with a nil result.
	ReadUpload func(ctx context.Context, ch *keytxn.Change, id row.VersionID, see func(rowconv.PartRow)) (end func() error, err error)
	// AbortUpload ends an upload, and frees its parts. DiscardChunks frees them at once.
	AbortUpload, DiscardChunks func(ctx context.Context, bucket, key, id string) error

	// OpenDataKey opens the SSE-S3 or SSE-KMS data key of a version.
	OpenDataKey func(ctx context.Context, bucket ashlar.BucketID, key string, e *row.Encryption) (*sse.Key, error)
	// SealDataKey seals a data key with this site's keyring, and stores the result in e. It leaves SSE-C alone.
	SealDataKey func(ctx context.Context, b *catalog.Bucket, key string, e *row.Encryption, dataKey []byte) error
	// CheckDefaultKey fails if this site's keyring cannot encrypt with a bucket's default.
	CheckDefaultKey func(ctx context.Context, b *catalog.Bucket, byDefault *row.Encryption) error
}

// with returns a view of m whose calls to the metadata have these options too.
func (m *Mirror) with(options metadb.Options) *Mirror {
	s := *m.s
	s.Txns, s.Feeds, s.Splits = s.Txns.With(options), s.Feeds.With(options), s.Splits.With(options)
	s.DB, s.Catalog, s.Quotas = s.Txns.DB, s.Txns.Catalog, s.Txns.Quotas
	view := *m
	view.s = &s
	return &view
}
