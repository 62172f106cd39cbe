// Package auditexport keeps the records of an audit bucket from leaving it without an auditor's consent.
//
// Replication, inventories, notifications and access logs export a bucket's objects or their keys. They
// run without a sender whose permissions could be checked. So in an audit bucket, each is paused unless
// somebody with the audit permissions has put exactly that configuration:
//
//  1. The gateway authorizes the request, and stores the configuration.
//  2. It stores the configuration's digest in the bucket (Export.Confirm).
//  3. Before each delivery, a Guard compares the configuration with that digest.
//
// A configuration has no digest if version 4 stored it, or if it is older than the log's use of the bucket.
package auditexport

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Setting is a JSON object: the digest of each confirmed configuration, by the export's name.
const Setting = "audit-exports"

// Export is a configuration that sends a bucket's objects or their keys elsewhere.
type Export struct {
	name string
	// content is encoded as JSON for the digest. It is nil if the bucket has no such configuration.
	content any
}

// Replication returns the export of a replication configuration, which may be nil.
func Replication(c *replication.Config) Export {
	e := Export{name: "replication"}
	if c != nil {
		var destinations []string // the rest of a Remote changes by itself
		for i := range c.Remotes {
			destinations = append(destinations, c.Remotes[i].String())
		}
		e.content = []any{c.Rules, destinations}
	}
	return e
}

// Inventory returns the export of the inventory configuration with an id. v may be nil.
func Inventory(id string, v *s3.Inventory) Export {
	e := Export{name: "inventory " + id}
	if v != nil && v.Enabled {
		e.content = v
	}
	return e
}

// Notification returns the export of a notification configuration, which may be nil.
func Notification(c *notify.Config) Export {
	e := Export{name: "notifications"}
	if c != nil && len(c.Rules) > 0 {
		e.content = c.Rules
	}
	return e
}

// AccessLog returns the export of a stored logging configuration, which may be nil.
func AccessLog(setting []byte) Export {
	e := Export{name: "access log"}
	if setting != nil {
		e.content = setting
	}
	return e
}

func (e Export) digest() string {
	text, _ := json.Marshal(e.content) // strings, numbers and lists of them
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// confirmedExports treats a setting that cannot be read as one that confirms nothing.
func confirmedExports(a *store.Access) map[string]string {
	var digests map[string]string
	if json.Unmarshal(a.Setting(Setting), &digests) != nil || digests == nil {
		return map[string]string{}
	}
	return digests
}

func (e Export) pausedIn(a *store.Access) bool {
	return e.content != nil && confirmedExports(a)[e.name] != e.digest()
}

// ConfirmedIn reports whether this record of a bucket lets the export run, even if it is an audit bucket.
func (e Export) ConfirmedIn(a *store.Access) bool { return !e.pausedIn(a) }

// Confirm returns the value of Setting with which the export may run in the bucket. If the export has
// no configuration, its earlier confirmation is removed.
func (e Export) Confirm(bucket store.Access) ([]byte, error) {
	digests := confirmedExports(&bucket)
	if e.content == nil {
		delete(digests, e.name)
	} else {
		digests[e.name] = e.digest()
	}
	return json.Marshal(digests)
}

// Store is what a Guard reads.
type Store interface {
	// Access may return a cached record. The other methods read the bucket, and so refresh that cache.
	Access(ctx context.Context, name string) (store.Access, error)
	HeadBucket(ctx context.Context, name string) (store.Bucket, error)
	Notification(ctx context.Context, bucket string) (*notify.Config, error)
}

// Guard decides whether exports may run.
type Guard struct {
	Store Store
	// Log is nil if the gateway has no audit log. Check then pauses nothing.
	Log *auditlog.Log
	// Operator is the canonical id of the account that owns all audit buckets.
	Operator      string
	IsAuditBucket func(context.Context, *store.Access) (bool, error)
}

// ErrPaused says that an export lacks its confirmation.
var ErrPaused = errors.New("paused, because it is not known who configured it for an audit bucket")

// Check returns an error that wraps ErrPaused if an export must not run. The record of
// the bucket may be old.
func (g *Guard) Check(ctx context.Context, bucket *store.Access, e Export) error {
	if g.Log == nil || bucket.Owner != g.Operator {
		return nil
	}
	a, err := g.Store.Access(ctx, bucket.Name)
	if err != nil {
		return err
	}
	if is, err := g.IsAuditBucket(ctx, &a); !is || err != nil || !e.pausedIn(&a) {
		return err
	}
	if _, err := g.Store.HeadBucket(ctx, a.Name); err != nil { // the cache may lack a new confirmation
		return err
	}
	if a, err = g.Store.Access(ctx, a.Name); err != nil || !e.pausedIn(&a) {
		return err
	}
	return fmt.Errorf("%s: %w: %s", e.name, ErrPaused, audit.ResumeExport)
}

// MayReplicate is replicator.Replicator.MaySend.
func (g *Guard) MayReplicate(ctx context.Context, bucket *store.Access, rules *replication.Config) error {
	return g.Check(ctx, bucket, Replication(rules))
}

// WithoutPausedEvents makes the targets discard the events of paused notifications. If those stayed in
// the queue, they would delay the events of other buckets.
func (g *Guard) WithoutPausedEvents(targets map[string]store.Deliver) map[string]store.Deliver {
	guarded := maps.Clone(targets)
	for name, send := range targets {
		guarded[name] = func(ctx context.Context, e *notify.Event) error {
			if e.Owner != g.Operator || !audit.IsKey(e.Key) || e.AuditRecords != "" { // these do not wait for their bucket's record
				return send(ctx, e)
			}
			switch err := g.checkEvent(ctx, name, e); {
			case errors.Is(err, ErrPaused):
				return notifyqueue.ErrDiscarded
			case err != nil && !errors.Is(err, store.ErrNoSuchBucket):
				return err
			}
			return send(ctx, e)
		}
	}
	return guarded
}

func (g *Guard) checkEvent(ctx context.Context, target string, e *notify.Event) error {
	a, err := g.Store.Access(ctx, e.Bucket)
	if err != nil {
		return err
	}
	if is, err := g.IsAuditBucket(ctx, &a); !is || err != nil {
		return err
	}
	config, err := g.Store.Notification(ctx, e.Bucket)
	if err != nil {
		return err
	}
	if rule := config.Match(e.Name, e.Key); rule == nil || rule.Target() != target { // it was queued under other rules
		return ErrPaused
	}
	return g.Check(ctx, &a, Notification(config))
}

// Paused lists the paused exports of all audit buckets.
func (g *Guard) Paused(ctx context.Context) (paused []audit.Export, err error) {
	buckets, err := g.Log.Buckets(ctx)
	if err != nil {
		return nil, err
	}
	for _, bucket := range buckets {
		names, err := g.pausedOf(ctx, bucket)
		if err != nil && !errors.Is(err, store.ErrNoSuchBucket) {
			return nil, err
		}
		for _, name := range names {
			paused = append(paused, audit.Export{Bucket: bucket, Name: name})
		}
	}
	return paused, nil
}

func (g *Guard) pausedOf(ctx context.Context, bucket string) (names []string, err error) {
	notifications, err := g.Store.Notification(ctx, bucket) // refreshes the cache
	if err != nil {
		return nil, err
	}
	a, err := g.Store.Access(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if is, err := g.IsAuditBucket(ctx, &a); !is || err != nil {
		return nil, err
	}
	rules, errRules := replication.Decode(a.Setting(replication.Setting))
	inventories, errInventories := inventory.Of(a)
	exports := []Export{Replication(rules), Notification(notifications), AccessLog(a.Setting(accesslog.Setting))}
	for _, v := range inventories {
		exports = append(exports, Inventory(v.ID, v))
	}
	for _, e := range exports {
		if e.pausedIn(&a) {
			names = append(names, e.name)
		}
	}
	return names, errors.Join(errRules, errInventories)
}

// JobName is the name of Guard.Job.
const JobName = "audit exports"

// Job fails while an export is paused, so that `ashlar status` shows that.
func (g *Guard) Job() job.Job {
	return job.Job{Name: JobName, Shards: 1, Every: 30 * time.Second, Turn: func(ctx context.Context, _ *job.Turn) error {
		paused, err := g.Paused(ctx)
		if err != nil {
			return job.Skip(err)
		}
		if len(paused) == 0 {
			return nil
		}
		return fmt.Errorf("the audit bucket %s has paused exports: see `ashlar audit status`", paused[0].Bucket)
	}}
}
