package client

import (
	"context"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/wire"
)

// ReportGateway has the quorum told about a gateway's secrets. Report is called every second
// and must not block.
func (c *Client) ReportGateway(report func() health.GatewayReport) { c.gateway.Store(&report) }

// ReportStalledPartition does the same for a split or move that a gateway cannot complete.
func (c *Client) ReportStalledPartition(report func() string) { c.stalled.Store(&report) }

// ReportFailingJob does the same for another background job.
func (c *Client) ReportFailingJob(report func() string) { c.failing.Store(&report) }

// ReportMissingShard does the same for a bucket with a shard that the map lacks.
func (c *Client) ReportMissingShard(report func() health.BucketShard) { c.missing.Store(&report) }

// ReportSite does the same for a pair of sites.
func (c *Client) ReportSite(report func() health.SiteReport) { c.site.Store(&report) }

// ReportQueues does the same for the targets of events and of bucket replication.
func (c *Client) ReportQueues(report func() health.QueueReport) { c.queues.Store(&report) }

// ReportWaitsForSpace does the same for a daemon whose state volume is full, and which may send no heartbeats.
func (c *Client) ReportWaitsForSpace(report func() bool) { c.waitsForSpace.Store(&report) }

// BackedUp records that a backup was completed now. BACKUP_OLD is raised if no other follows
// within maxAge.
func (c *Client) BackedUp(ctx context.Context, maxAge time.Duration) error {
	_, err := command(ctx, c, "placement: record backup", member.BackedUp, &wire.BackedUpRequest{MaxAgeNanos: int64(maxAge)})
	return err
}
