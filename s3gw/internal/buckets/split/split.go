package split

import (
	"context"
	"sync"
	"sync/atomic"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Splitter splits and moves the partitions of all buckets. Its methods may be called from many goroutines.
type Splitter struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Quotas  *quotas.Service
	*shared
}

// Config has the choices of a Splitter.
type Config struct {
	// BeginPartitionMoves has the placement quorum set Map.PartitionsMoved. Without it, the Splitter cannot
	// begin the cluster's first split.
	BeginPartitionMoves func(context.Context) error
	// CopyRowsMax, unless it is zero, lowers the number of rows in one step of a copy.
	CopyRowsMax int
}

// shared is what all views of a Splitter have in common.
type shared struct {
	Config
	// Writers delays this gateway's writes for the copies of all gateways.
	Writers Writers
	// LongestPause is the longest that a switch took here, in nanoseconds.
	LongestPause atomic.Int64

	background *sync.WaitGroup
	subjects   map[string]func(rowKey []byte) string // by feed reader; see SetSubject
	helping    sync.Map                              // the buckets and splits whose switch a request is completing
	merging    sync.Map                              // the tasks that are in mergeRest, by id
	stuck      atomic.Pointer[finding]               // of the last measurement here
	switches   Switches
	load       Load
}

// New returns a Splitter for the buckets of q. It adds the goroutines of HelpSwitch to background.
func New(q *quotas.Service, background *sync.WaitGroup, config Config) *Splitter {
	return &Splitter{DB: q.DB, Catalog: q.Catalog, Quotas: q, shared: &shared{Config: config, background: background}}
}

// With returns a view of s whose calls to the metadata have these options too.
func (s *Splitter) With(options metadb.Options) *Splitter {
	q := s.Quotas.With(options)
	return &Splitter{DB: q.DB, Catalog: q.Catalog, Quotas: q, shared: s.shared}
}

// SetSubject says which object key a row of a feed reader is about, so that the row goes to the same half
// as that key. Call it before any other method.
func (s *Splitter) SetSubject(reader string, subjectOf func(rowKey []byte) string) {
	if s.subjects == nil {
		s.subjects = map[string]func([]byte) string{}
	}
	s.subjects[reader] = subjectOf
}
