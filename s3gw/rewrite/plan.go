package rewrite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	// A plan looks at sampleRows versions in all, and at least sampleRowsMin of each shard.
	sampleRows    = 200_000
	sampleRowsMin = 100
	// sampleTime ends that early.
	sampleTime = 15 * time.Second
	// formerCodeLingers is how long after a rewrite the data check may still list the old code.
	formerCodeLingers = 48 * time.Hour
	// silentAfter is the age from which a shard's reason for waiting no longer counts.
	silentAfter = time.Minute
)

// Plan says what the job would rewrite. Fields are only ever added.
type Plan struct {
	// ID is empty if there is nothing to start.
	ID      string      `json:"id"`
	Classes []ClassPlan `json:"classes,omitempty"`
	// Compress and Decompress are the versions that are not stored as their bucket's setting says.
	// CustomerEncrypted counts further ones that stay so, because only their clients have the keys (SSE-C).
	Compress          ConversionPlan `json:"compress,omitzero"`
	Decompress        ConversionPlan `json:"decompress,omitzero"`
	CustomerEncrypted uint64         `json:"customer_encrypted,omitempty"`
	// Estimated: the numbers come from a sample of the versions.
	Estimated bool `json:"estimated"`
	// Seconds is about how long it takes at the budget.
	Seconds float64 `json:"seconds"`
	// Running is the job, if one is under way.
	Running *Report `json:"running,omitempty"`
}

// ClassPlan is what would be rewritten into one class.
type ClassPlan struct {
	Class     string      `json:"class"`
	Code      ashlar.Code `json:"code"`
	SmallCode ashlar.Code `json:"small_code"`
	Versions  uint64      `json:"versions"`
	Bytes     uint64      `json:"bytes"`
	// RawBytes is what those take on the disks now, RawBytesAfter afterwards.
	RawBytes      uint64 `json:"raw_bytes"`
	RawBytesAfter uint64 `json:"raw_bytes_after"`
}

// PlanID names the plan for the classes of a map. It is empty if all stored data must have its
// class's layout: there is one class, no former erasure code, and no bucket has ever had compression.
// Once a bucket's compression was switched, it is only the beginning of the name: see CurrentID.
func PlanID(m *topology.Map) string {
	if m.TableCount() == 1 && len(m.Table(0).Former) == 0 && m.Stored&topology.StoresCompression == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, m.Cluster, targets(m)))
	return fmt.Sprintf("plan-%x", sum[:4])
}

// CurrentID returns the only name that Apply starts a job for.
func (c *Cluster) CurrentID(ctx context.Context) (string, error) {
	m := c.Maps()
	change, err := c.compressionChange(ctx, m)
	return planID(m, change), err
}

// planID appends six digits for the last change of a bucket's compression, which no map shows.
func planID(m *topology.Map, change string) string {
	if change == "" {
		return PlanID(m)
	}
	sum := sha256.Sum256([]byte(change))
	return fmt.Sprintf("%s%x", PlanID(m), sum[:3])
}

// Plan finds out what is to be rewritten. It changes nothing.
func (c *Cluster) Plan(ctx context.Context) (Plan, error) {
	m := c.Maps()
	j, err := c.job(ctx)
	if err != nil {
		return Plan{}, err
	}
	change, err := c.compressionChange(ctx, m)
	if err != nil {
		return Plan{}, err
	}
	id := planID(m, change)
	applied := j.Plan == id
	var p Plan
	if j.running(m) {
		if p.Running, err = c.report(ctx, &j); err != nil || applied {
			return p, err
		}
	}
	if id == "" {
		return p, nil
	}
	if err := c.sample(ctx, m, &p); err != nil {
		return p, err
	}
	// A sample proves nothing. A finished job does, unless an old code outlives it.
	covered := applied && !j.Finished.IsZero() && (!hasFormerCode(m) || time.Since(j.Finished) < formerCodeLingers)
	if len(p.Classes) > 0 || p.Compress.Versions+p.Decompress.Versions > 0 || p.Estimated && !covered {
		p.ID = id
	}
	return p, nil
}

func hasFormerCode(m *topology.Map) bool {
	for t := range m.TableCount() {
		if len(m.Table(t).Former) > 0 {
			return true
		}
	}
	return false
}

// sample adds up what the first versions of each shard need, scaled to what the shard holds.
func (c *Cluster) sample(ctx context.Context, m *topology.Map, p *Plan) error {
	rewriter, until := c.Store.Rewriter(), time.Now().Add(sampleTime)
	var mu sync.Mutex
	sums := map[string]ClassPlan{}
	err := eachShard(len(m.Shards), func(shard ashlar.ShardID) error {
		found := map[string]ClassPlan{}
		var converted conversions
		var versions, bytes uint64
		var from []byte
		for rows := max(sampleRows/len(m.Shards), sampleRowsMin); ; {
			page, err := rewriter.Outdated(ctx, shard, from, min(rows, pageRows))
			if err != nil {
				return err
			}
			converted.add(page)
			for _, t := range page.List {
				if len(t.Extents) > 0 {
					found[t.Class.Name] = found[t.Class.Name].plus(classPlan(t.Class, t.Extents), 1, 1)
				}
			}
			versions, bytes, from = versions+page.Versions, bytes+page.Bytes, page.Next
			rows -= pageRows
			if from == nil || rows <= 0 || time.Now().After(until) {
				break
			}
		}
		perVersion, perByte := 1.0, 1.0
		if from != nil {
			allVersions, allBytes, err := rewriter.Stored(ctx, shard)
			if err != nil {
				return err
			}
			perVersion, perByte = float64(allVersions)/float64(max(versions, 1)), float64(allBytes)/float64(max(bytes, 1))
		}
		mu.Lock()
		defer mu.Unlock()
		p.Estimated = p.Estimated || from != nil
		converted.addTo(p, perVersion, perByte, budget(m))
		for name, one := range found {
			sums[name] = sums[name].plus(one, perVersion, perByte)
		}
		return nil
	})
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		sum := sums[name]
		p.Classes = append(p.Classes, sum)
		p.Seconds += float64(sum.diskBytes()) / budget(m)
	}
	return err
}

// classPlan is the plan for the extents of one version.
func classPlan(to topology.Class, extents []ashlar.Extent) ClassPlan {
	p := ClassPlan{Class: to.Name, Code: to.Large, SmallCode: to.Small, Versions: 1}
	for _, x := range extents {
		p.Bytes += x.Bytes
		p.RawBytes += rawBytes(x)
		p.RawBytesAfter += rawBytes(ashlar.Extent{Bytes: x.Bytes, StripeBytes: to.StripeBytes, SmallMax: to.SmallMax, Large: to.Large, Small: to.Small})
	}
	return p
}

func rawBytes(x ashlar.Extent) (sum uint64) {
	for s := range x.Stripes(ashlar.BucketID{}, "", 0, x.Bytes) {
		sum += uint64(s.Bytes) * uint64(s.Code.Pieces()) / uint64(max(s.Code.K, 1))
	}
	return sum
}

// diskBytes is what the disks read and write for it: the original, the copy, and its verification.
func (p ClassPlan) diskBytes() uint64 { return 2*p.Bytes + p.RawBytesAfter }

func (p ClassPlan) plus(more ClassPlan, perVersion, perByte float64) ClassPlan {
	more.Versions = p.Versions + scaled(more.Versions, perVersion)
	more.Bytes = p.Bytes + scaled(more.Bytes, perByte)
	more.RawBytes = p.RawBytes + scaled(more.RawBytes, perByte)
	more.RawBytesAfter = p.RawBytesAfter + scaled(more.RawBytesAfter, perByte)
	return more
}

func scaled(n uint64, by float64) uint64 { return uint64(float64(n) * by) }

// Apply starts the job of a plan, unless it runs already. The error is Stale if a class or a bucket's
// compression has changed since the plan was made.
func (c *Cluster) Apply(ctx context.Context, id string) error {
	for {
		m := c.Maps()
		change, err := c.compressionChange(ctx, m)
		if err != nil {
			return err
		}
		old, err := c.job(ctx)
		switch {
		case err != nil:
			return err
		case old.Plan == id && old.Compression == change && !old.superseded(m) && (old.Finished.IsZero() || PlanID(m) == ""):
			return nil
		case id == "" || id != planID(m, change):
			return ashlar.E("rewrite: apply", id, ashlar.Stale, errors.New("a storage class or a bucket's compression has changed since the plan was made"))
		}
		var p Plan
		if err := c.sample(ctx, m, &p); err != nil {
			return err
		}
		j := job{Format: format, Plan: id, Targets: targets(m), Compression: change, Run: uint64(ashlar.NewWriteID()), Started: time.Now().UTC(), Round: 1}
		j.Begin, j.Versions, j.Bytes = j.Started, p.Compress.Versions+p.Decompress.Versions, p.Compress.Bytes+p.Decompress.Bytes
		for _, class := range p.Classes {
			j.Versions, j.Bytes = j.Versions+class.Versions, j.Bytes+class.Bytes
		}
		if err := c.write(ctx, 0, jobKey, old.version, j); !ashlar.Is(err, ashlar.Stale) || ctx.Err() != nil {
			return err
		}
	}
}

// The states of a job.
const (
	Running    = "running"
	Paused     = "paused"
	Finished   = "finished"
	Superseded = "superseded" // a class has changed again; a new plan continues
)

// Report is the progress of the job. Fields are only ever added.
type Report struct {
	Plan     string    `json:"plan"`
	State    string    `json:"state"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished,omitzero"`
	// Versions and Bytes are rewritten. The planned numbers are estimates.
	Versions        uint64 `json:"versions"`
	Bytes           uint64 `json:"bytes"`
	PlannedVersions uint64 `json:"planned_versions"`
	PlannedBytes    uint64 `json:"planned_bytes"`
	// Waiting says why it is paused.
	Waiting string `json:"waiting,omitempty"`
	// Failed versions are tried again. Error is the reason for one of them.
	Failed uint64 `json:"failed_versions"`
	Error  string `json:"error,omitempty"`
}

// Report returns the progress of the last job, nil if there never was one.
func (c *Cluster) Report(ctx context.Context) (*Report, error) {
	j, err := c.job(ctx)
	if err != nil || j.version == 0 {
		return nil, err
	}
	return c.report(ctx, &j)
}

func (c *Cluster) report(ctx context.Context, j *job) (*Report, error) {
	all, err := c.allProgress(ctx, j)
	if err != nil {
		return nil, err
	}
	r := &Report{Plan: j.Plan, State: Running, Started: j.Started, Finished: j.Finished, PlannedVersions: j.Versions, PlannedBytes: j.Bytes}
	heard := j.Begin
	for _, p := range all {
		if p.Updated.After(heard) {
			heard = p.Updated
		}
		r.Versions, r.Bytes, r.Failed, r.Error = r.Versions+p.Versions, r.Bytes+p.Bytes, r.Failed+p.Failed, cmp.Or(r.Error, p.Error)
		if time.Since(p.Updated) < silentAfter {
			r.Waiting = cmp.Or(r.Waiting, p.Waiting)
		}
	}
	r.Failed, r.Error = max(r.Failed, j.Failed), cmp.Or(r.Error, j.Error)
	switch m := c.Maps(); {
	case !j.Finished.IsZero():
		r.State, r.Waiting = Finished, ""
	case j.superseded(m):
		r.State, r.Waiting = Superseded, ""
	case m.Settings.MovesPaused:
		r.State, r.Waiting = Paused, ""
	case m.Filling():
		r.Waiting = errMovesFirst.Error()
	case time.Since(heard) > silentAfter:
		r.Waiting = "no gateway has reported progress for a minute, and the gateways do this work"
	}
	return r, nil
}
