package s3gw

import (
	"context"

	"ashlar/s3gw/console"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// extras is what a Backend can do beyond its interface, which is released and cannot grow. A field
// is nil if it cannot.
type extras struct {
	feeds    Feeds
	quotas   console.Quotas
	replicas *store.Store
}

func extrasOf(b Backend) (e extras) {
	e.feeds, _ = b.(Feeds)
	e.quotas, _ = b.(console.Quotas)
	e.replicas, _ = b.(*store.Store)
	return e
}

// failingJob names a job that keeps failing, and the cause. Splits have a health code of their own.
func failingJob(backend *store.Store) string {
	name, cause := backend.Jobs().Failing(func(name string) bool { return name != split.Job && name != exportsJobName })
	if name == "" { // this one can last, and must not hide the others
		name, cause = backend.Jobs().Failing(func(name string) bool { return name == exportsJobName })
	}
	if name == "" {
		return ""
	}
	return name + ": " + cause
}

// feedWorkers returns what the gateway does for each reader of change feeds.
func (s *Server) feedWorkers(backend *store.Store, opt *Options) map[string]store.Worker {
	if opt.Metrics != nil {
		opt.Metrics.MustRegister(s.replicator)
	}
	return map[string]store.Worker{
		inventory.Reader.Name:  s.unlessStandby(s.inventoryReporter(opt).Work),
		replicator.Reader.Name: s.unlessStandby(s.replicator.Work),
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
