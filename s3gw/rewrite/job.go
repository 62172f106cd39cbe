// Package rewrite moves stored data to the erasure code and the disks of its storage class.
//
// Two kinds of work share one mechanism (store.Rewriter) and one budget. The job rewrites every
// version that does not have its class's current code, or is not compressed as its bucket's setting
// says at that moment; an operator starts it with a Plan.
// Transitions are queued by lifecycle rules and need no plan. Every gateway calls Run and takes
// shards under leases, so the work survives any restart.
//
// The job walks the object rows of all shards in rounds. It is finished after a round that found
// nothing to do, not even in the partitions that moved meanwhile (moved.go). A version that fails is
// counted and tried again in the next round.
//
//	key       value, JSON with a format   where
//	'w' 'j'   job                         shard 0
//	'w' 'p'   progress                    every shard
//
// Both rows change by compare-and-set. No data depends on them: if they are lost, a new plan
// starts over and finds what is left.
package rewrite

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	format      = 1
	metaTimeout = 10 * time.Second
	// readsAtOnce bounds the shards that are read at the same time.
	readsAtOnce = 16
)

var (
	jobKey      = []byte{row.KindRewrite, 'j'}
	progressKey = []byte{row.KindRewrite, 'p'}
)

// Cluster is what the work needs.
type Cluster struct {
	Store *store.Store
	Meta  meta.Store
	Maps  func() *topology.Map
	// Status reports the free space and the number of gateways. Only Run needs it.
	Status func(context.Context) (health.Status, error)
	// Log discards if nil.
	Log *slog.Logger
}

// target is what decides whether an extent belongs to a class.
type target struct {
	Class      string      `json:"class"`
	Large      ashlar.Code `json:"code"`
	Small      ashlar.Code `json:"small_code"`
	Table      uint8       `json:"table"`
	SmallTable uint8       `json:"small_table"`
}

func targetOf(c topology.Class) target {
	return target{c.Name, c.Large, c.Small, c.Table, c.SmallTable}
}

func targets(m *topology.Map) (all []target) {
	for _, c := range m.Classes() {
		all = append(all, targetOf(c))
	}
	return all
}

// job is what an operator has applied.
type job struct {
	Format  int      `json:"format"`
	Plan    string   `json:"plan"`
	Targets []target `json:"targets"`
	// Compression is the last change of a bucket's compression before the job began.
	Compression string `json:"compression,omitempty"`
	// Run tells the progress of this job from that of an earlier one.
	Run uint64 `json:"run"`
	// Versions and Bytes are what the plan expected.
	Versions uint64    `json:"versions"`
	Bytes    uint64    `json:"bytes"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished,omitzero"`
	Round    int       `json:"round"`
	// The round begins at Begin, after a pause of Rest if the last one achieved nothing.
	Begin time.Time     `json:"begin,omitzero"`
	Rest  time.Duration `json:"rest_ns,omitempty"`
	// Failed and Error are those of the last complete round.
	Failed uint64 `json:"failed,omitempty"`
	Error  string `json:"error,omitempty"`

	version uint64 // of the row; 0: there is none
}

// superseded reports whether a class has changed again. That needs a new plan.
func (j *job) superseded(m *topology.Map) bool {
	now := targets(m)
	return slices.ContainsFunc(j.Targets, func(t target) bool { return !slices.Contains(now, t) })
}

func (j *job) running(m *topology.Map) bool {
	return j.version != 0 && j.Finished.IsZero() && !j.superseded(m)
}

// progress is how far the job has come in one shard.
type progress struct {
	Format int    `json:"format"`
	Run    uint64 `json:"run"`
	// Versions and Bytes were rewritten in all rounds.
	Versions uint64 `json:"versions"`
	Bytes    uint64 `json:"bytes"`
	round

	version uint64
}

// round is the part of progress that each round starts again.
type round struct {
	Round  int    `json:"round"`
	Cursor []byte `json:"cursor,omitempty"`
	Done   bool   `json:"done,omitempty"`
	// Start is zero if a gateway of version 4 has had a turn.
	Start start `json:"start,omitzero"`
	// Rewrote says that something was rewritten. Failed counts what could not be, Error is the last reason.
	Rewrote bool   `json:"rewrote,omitempty"`
	Failed  uint64 `json:"failed,omitempty"`
	Error   string `json:"error,omitempty"`
	// Waiting says why the walk is paused, as of Updated.
	Waiting string    `json:"waiting,omitempty"`
	Updated time.Time `json:"updated,omitzero"`
}

func (c *Cluster) job(ctx context.Context) (j job, err error) {
	j.version, err = c.read(ctx, 0, jobKey, &j)
	return j, err
}

// progress returns that of a shard in the job's current round.
func (c *Cluster) progress(ctx context.Context, j *job, shard ashlar.ShardID) (p progress, err error) {
	version, err := c.read(ctx, shard, progressKey, &p)
	if p.Run != j.Run {
		p = progress{Run: j.Run}
	}
	if p.Round < j.Round {
		p.round = round{Round: j.Round}
	}
	p.Format, p.version = format, version
	return p, err
}

func (c *Cluster) allProgress(ctx context.Context, j *job) ([]progress, error) {
	all := make([]progress, len(c.Maps().Shards))
	return all, eachShard(len(all), func(shard ashlar.ShardID) (err error) {
		all[shard], err = c.progress(ctx, j, shard)
		return err
	})
}

func eachShard(shards int, fn func(ashlar.ShardID) error) error {
	return parallel.Try(readsAtOnce, shards, func(i int) error { return fn(ashlar.ShardID(i)) })
}

// read decodes a row and returns its version, 0 if there is none.
func (c *Cluster) read(ctx context.Context, shard ashlar.ShardID, key []byte, into any) (uint64, error) {
	const op = "rewrite: read"
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	r, err := c.Meta.Get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	var head struct{ Format int }
	if err = json.Unmarshal(r.Value, &head); err == nil && head.Format != format {
		return 0, ashlar.E(op, string(key), ashlar.Invalid, fmt.Errorf("format %d was written by a newer release; this one reads format %d", head.Format, format))
	}
	if err == nil {
		err = json.Unmarshal(r.Value, into)
	}
	if err != nil {
		return 0, ashlar.E(op, string(key), ashlar.Corrupt, err)
	}
	return r.Version, nil
}

// write replaces a row that still has the version that was read. The error is Stale if not.
func (c *Cluster) write(ctx context.Context, shard ashlar.ShardID, key []byte, version uint64, value any) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	cond := meta.Cond{Key: key, Kind: meta.CondVersion, Version: version}
	if version == 0 {
		cond.Kind = meta.CondAbsent
	}
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	return c.Meta.Commit(ctx, shard, &meta.Txn{
		ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{cond}, Puts: []meta.Put{{Key: key, Value: encoded}},
	})
}
