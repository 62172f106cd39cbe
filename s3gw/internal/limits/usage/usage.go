// Package usage counts what buckets and accounts use, and enforces the quotas of accounts.
//
//	'U' 's' owner 0x00 bucket                    history: the bucket's size by month, as JSON
//	'U' 'a' owner                                counter: the sum of the last sizes
//	'U' 't' month owner 0x00 bucket 0x00 n(1)    counters: requests, received and sent bytes
//	'U' 'f' month id(16)                         a gateway's last batch of those was added
//	'U' 'x'                                      those two kinds can be on any shard: see spread.go
//	'e' "usage position"                         how far the survey is
//	'e' "usage mark"                             on each shard: which of its changes are measured (recent.go)
//
// All other rows are on shard 0, and the owner is a canonical id. The partitions' counters are the truth
// about sizes. A gateway copies them for the buckets that it has changed, and a slow survey for all
// others, which covers crashes. Requests are counted in memory and added in batches.
package usage

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// MonthsKept is for how many past months there is a report.
	MonthsKept = 24
	// bucketsMax bounds the buckets with requests, and those with changes, that wait to be stored.
	bucketsMax = 250_000
	pageRows   = 1000

	stopTimeout = 20 * time.Second
	// stepTimeout keeps a gateway that stops from waiting for a cluster that has stopped.
	stepTimeout = 2 * time.Second
)

// Config connects a Meter.
type Config struct {
	*job.Runner
	// SizeOf returns zeros if the owner has no such bucket. Saved is the part of bytes that compression has saved.
	SizeOf func(ctx context.Context, owner, bucket string) (bytes, objects, saved int64, err error)
	// Describe returns an account's id, name and quota, and ID only the first, without a read.
	Describe func(ctx context.Context, owner string) (account.Info, error)
	ID       func(owner string) string
	// RecordFormats is that of store.Options. Without it, all rows stay on shard 0.
	RecordFormats func(context.Context, topology.StoredFormats) error
}

// Meter is the usage as one gateway counts it. It is safe for concurrent use.
type Meter struct {
	Config
	sizes struct {
		sync.Mutex
		owners  map[string]*holdings
		changed int // buckets in all of them
		// pending are the owners with changes that are not stored yet. The changes of the urgent ones are
		// stored within seconds. The watched ones are the other tenants, which can get a quota at any time.
		pending, urgent, watched ownerSet
	}
	recounts singleflight.Group
	traffic  traffic
	ranking  ranking

	quotas, ranker *job.Worker
}

// subject is a bucket or, without one, its owner.
type subject struct{ owner, bucket string }

func (s subject) String() string { return s.owner + "\x00" + s.bucket }

func parseSubject(key []byte) (s subject) {
	s.owner, s.bucket, _ = strings.Cut(string(key), "\x00")
	return s
}

const kindHistory, kindTotal, kindTraffic, kindBatch, kindSpread = 's', 'a', 't', 'f', 'x'

func keyOf(kind byte, rest string) []byte { return append([]byte{row.KindUsage, kind}, rest...) }

// New returns a Meter. Run does its background work.
func New(c Config) *Meter {
	m := &Meter{Config: c}
	m.sizes.owners = map[string]*holdings{}
	m.sizes.pending, m.sizes.urgent, m.sizes.watched = ownerSet{}, ownerSet{}, ownerSet{}
	m.traffic.init()
	m.quotas = m.worker("quota", time.Minute, func(ctx context.Context, _ *job.Turn) error {
		if ashlar.Sleep(ctx, quotaInterval) != nil {
			return nil
		}
		m.findNewQuotas(ctx)
		err := m.record(ctx, m.urgentChanges(), quotaInterval)
		if m.needsQuotaTurn() {
			m.quotas.Wake(0)
		}
		return err
	})
	m.ranker = m.worker("usage metrics", time.Hour, m.rank)
	return m
}

func (m *Meter) worker(name string, every time.Duration, turn func(context.Context, *job.Turn) error) *job.Worker {
	return m.Worker(job.Job{Name: name, Shards: 1, Every: every, Lease: 3 * every, Turn: func(ctx context.Context, t *job.Turn) error {
		if err := turn(ctx, t); err != nil {
			return job.Skip(err)
		}
		return nil
	}})
}

// Run stores the counts until ctx ends, and then once more.
func (m *Meter) Run(ctx context.Context) {
	store := m.worker("usage", time.Minute, func(ctx context.Context, _ *job.Turn) (err error) {
		if m.traffic.due() {
			err = m.storeTraffic(ctx)
		}
		recordErr := m.record(ctx, m.changes(), time.Minute/2) // also if the traffic could not be stored
		m.forgetIdle()
		return cmp.Or(err, recordErr)
	})
	job.RunAll(ctx, store, m.quotas, m.ranker, m.recentWorker(), m.worker("usage survey", time.Minute, m.survey))

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	if err := m.Flush(ctx); err != nil {
		m.Log.Info("the usage report will lack this gateway's latest requests", "error", err)
	}
}

// Flush stores this gateway's requests now, and as many sizes as it can in stepTimeout.
func (m *Meter) Flush(ctx context.Context) error {
	if err := m.storeTraffic(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_ = m.record(ctx, m.changes(), 0) // the next turn or the survey does the rest
	return nil
}
