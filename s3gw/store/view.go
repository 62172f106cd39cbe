package store

import (
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/replication/replicastore"
)

// CallOptions decide how durable the calls of a view are, what fences them, and in whose name they are
// recorded.
type CallOptions = metadb.Options

// With returns a view of s whose requests have these options too. It is cheap enough to make for one
// request. Background jobs must run on the Store that New returned.
func (s *Store) With(options CallOptions) *Store {
	view := *s
	view.txns = s.txns.With(options)
	view.db, view.catalog, view.quotas = view.txns.DB, view.txns.Catalog, view.txns.Quotas
	view.splits = s.splits.With(options)
	view.feeds = s.feeds.With(options)
	view.replicas = &replicastore.Service{DB: view.db, Catalog: view.catalog, Txns: view.txns}
	return &view
}
