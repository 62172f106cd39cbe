package store

import (
	"sync"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/internal/objectdata/stripeio"
)

type internals struct {
	DB         *metadb.DB
	Catalog    *catalog.Catalog
	Quotas     *quotas.Service
	Txns       *keytxn.Service
	Data       *stripeio.Service
	Splits     *split.Splitter
	Feeds      *changefeed.Service
	Rewrites   *rewrites.Service
	Keys       *Keys
	Background *sync.WaitGroup
}

// Internals returns the mechanisms of the Store, so that their packages can test them as they are wired here.
// It is only for those tests.
func (s *Store) Internals() internals {
	return internals{s.db, s.catalog, s.quotas, s.txns, s.data, s.splits, s.feeds, s.rewrites, &s.keys, &s.background}
}
