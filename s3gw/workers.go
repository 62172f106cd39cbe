package s3gw

import (
	"context"

	"ashlar/s3gw/inventory"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// feedWorkers returns what the gateway does for each reader of change feeds.
func (s *Server) feedWorkers(backend *store.Store, opt *Options) map[string]store.Worker {
	if opt.Metrics != nil {
		opt.Metrics.MustRegister(s.replicator)
	}
	return map[string]store.Worker{
		inventory.Reader.Name:  s.inventoryReporter(opt).Work,
		replicator.Reader.Name: s.replicator.Work,
		search.Reader.Name:     search.Keep,
	}
}

// nameSubjects lets a split divide the rows that those workers keep.
func nameSubjects(backend *store.Store) {
	backend.SetSubject(replicator.Reader.Name, replicator.Subject)
	backend.SetSubject(search.Reader.Name, search.Subject)
}

// SplitQuorum is what splits and moves of partitions need of the placement quorum.
type SplitQuorum interface {
	BeginPartitionMoves(context.Context) error
	ReportStalledPartition(func() string)
}
