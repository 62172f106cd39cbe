package s3gw

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ashlar/placement/health"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/minio/mcwatch"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/internal/reports/delivery"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// openDeliveries connects the packages that send a bucket's data elsewhere without a client's request.
func (s *Server) openDeliveries() {
	s.exports = &auditexport.Guard{Store: s.backend, Log: s.audit, Operator: s.operator, IsAuditBucket: s.isAuditBucket}
	if s.replicator != nil {
		s.replicator.MaySend = s.exports.MayReplicate
	}
	s.deliveries = &delivery.Service{
		Store: s.backend, Put: s.putFor, Feeds: s.backend, Exports: s.exports,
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

// failingJob names a job that keeps failing, and the cause. Splits and events have health codes of their own.
func (s *Server) failingJob(backend *store.Store) string {
	name, cause := backend.Jobs().Failing(func(name string) bool {
		return name != split.Job && name != auditexport.JobName && !notifyqueue.IsSender(name)
	})
	if name == "" {
		name, cause = "access-log", s.accessLog.Problem()
	}
	if cause == "" && s.tenants != nil {
		name, cause = "rate-limits", s.tenants.limits.problem()
	}
	if cause == "" { // a paused export can last, and must not hide the failures of other jobs
		name, cause = backend.Jobs().Failing(func(name string) bool { return name == auditexport.JobName })
	}
	if cause == "" {
		return ""
	}
	return name + ": " + cause
}

// queueReport says which targets do not keep up, and whether the gateway itself does.
func (s *Server) queueReport(backend *store.Store) (r health.QueueReport) {
	r.EventsFull, r.EventsBehind = backend.Events().Problems()
	r.ReplicationBehind, r.Overload = s.replicator.Behind(time.Now()), s.overload()
	return r
}

// freeForMetadata returns store.Options.FreeBytes. The metadata needs space in the state directories, and
// its journal on the data disks.
func freeForMetadata(status func(context.Context) (health.Status, error)) func(context.Context) (uint64, error) {
	const journalCopies = 3
	if status == nil {
		return nil
	}
	return func(ctx context.Context) (uint64, error) {
		st, err := status(ctx)
		if err != nil || st.StateFreeBytes == nil {
			return 0, cmp.Or(err, errors.New("the status does not have it"))
		}
		c := st.Capacity
		return min(*st.StateFreeBytes, (c.RawBytes-min(c.UsedBytes, c.RawBytes))/journalCopies), nil
	}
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
