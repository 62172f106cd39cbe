package s3gw

import (
	"cmp"
	"context"
	"time"

	"ashlar/s3gw/console"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/minio/mcwatch"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/internal/reports/delivery"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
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

// openDeliveries connects the packages that send a bucket's data elsewhere without a client's request.
func (s *Server) openDeliveries() {
	s.exports = &auditexport.Guard{Store: s.backend, Log: s.audit, Operator: s.operator, IsAuditBucket: s.isAuditBucket}
	if s.replicator != nil {
		s.replicator.MaySend = s.exports.MayReplicate
	}
	s.deliveries = &delivery.Service{
		Store: s.backend, Put: s.putFor, Feeds: s.feeds, Exports: s.exports,
		Parse: s.parseForDelivery, IsAuditBucket: s.isAuditBucket, AccountID: s.accountID, Tenant: s.tenants.tenant,
		Region: s.region, HostID: s.hostID, Now: s.now,
	}
	s.accessLog = accesslog.New(accesslog.Config{Deliver: s.deliveries.DeliverLog, Lost: s.metrics.Unlogged, Now: s.now, Log: s.log})
}

func (s *Server) parseForDelivery(rec store.Access) *delivery.Bucket {
	a := s.accesses.of(rec)
	return &delivery.Bucket{Access: a.Access, Policy: a.policy, Logging: a.logging, OwnerEnforced: a.ownership == s3.OwnerEnforced, ACL: a.acl}
}

func (s *Server) inventoryReporter(opt *Options) *inventory.Reporter {
	return &inventory.Reporter{
		Gateway: s.deliveries, Day: cmp.Or(opt.LifecycleDay, 24*time.Hour), Now: s.now, Log: s.log, Metrics: inventory.NewMetrics(opt.Metrics),
	}
}

// failingJob names a job that keeps failing, and the cause. Splits have a health code of their own.
func failingJob(backend *store.Store) string {
	name, cause := backend.Jobs().Failing(func(name string) bool { return name != split.Job && name != auditexport.JobName })
	if name == "" { // a paused export can last, and must not hide the failures of other jobs
		name, cause = backend.Jobs().Failing(func(name string) bool { return name == auditexport.JobName })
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
		mcwatch.Reader.Name:    s.unlessStandby(mcwatch.Expire(backend)),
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
