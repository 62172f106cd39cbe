// Package mapcheck compares what the buckets and identities need with the cluster map. It tells the
// placement quorum about stored formats that the map lacks, and about shards that it lacks.
//
// Writers record a format before they use it, and name only shards that exist. So the two can
// disagree only after an older release has run, or after the map or the metadata has gone back in
// time. A gateway therefore reads the rows at its start, and when the map shows such an event.
package mapcheck

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

const (
	pollEvery = time.Second
	// retryAfter is the pause after a failure, and between attempts to record formats.
	retryAfter = 5 * time.Second
	// missingEvery is how often the rows are read again while a shard is missing.
	missingEvery = time.Minute
)

// Quorum is the part of the placement client that a survey needs.
type Quorum interface {
	RecordFormats(context.Context, topology.StoredFormats) error
	ReportMissingShard(func() health.BucketShard)
}

// Surveyor is the survey of one gateway.
type Surveyor struct {
	Quorum Quorum
	Maps   func() *topology.Map
	// Buckets, Identities and Usage read the rows. The last two may be nil.
	Buckets    func(context.Context) (store.Needs, error)
	Identities func(context.Context) (topology.StoredFormats, error)
	Usage      func(context.Context) (topology.StoredFormats, error)
	// Log may be nil.
	Log *slog.Logger

	last atomic.Pointer[result]
	// formats are those that the rows and the maps since the last survey have had.
	formats topology.StoredFormats
}

// occasion is the part of a map whose change calls for a new survey.
type occasion struct {
	restore    ashlar.ID
	generation uint64
	levelSince ashlar.Epoch
	shards     int
}

func occasionOf(m *topology.Map) occasion {
	return occasion{m.Restore.Run, m.Generation, m.LevelSince, len(m.Shards)}
}

// result is a complete survey.
type result struct {
	occasion occasion
	at       time.Time
	needs    store.Needs
}

// Run keeps the quorum informed until ctx ends.
func (s *Surveyor) Run(ctx context.Context) {
	s.Quorum.ReportMissingShard(s.missingShard)
	log := cmp.Or(s.Log, slog.New(slog.DiscardHandler))
	for {
		pause := pollEvery
		if m := s.Maps(); m.Formed() {
			err := s.refresh(ctx, m)
			if err == nil {
				err = s.record(ctx, m)
			}
			if err != nil {
				log.Debug("the survey of buckets and identities is repeated", "error", err)
			}
			if err != nil || s.formats != m.Stored {
				pause = retryAfter
			}
		}
		if ashlar.Sleep(ctx, ashlar.PollPause(ctx, pause)) != nil {
			return
		}
	}
}

// refresh reads the rows, unless the last result still holds.
func (s *Surveyor) refresh(ctx context.Context, m *topology.Map) error {
	last := s.last.Load()
	if last != nil && last.occasion == occasionOf(m) && (s.missingShard().Bucket == "" || time.Since(last.at) < missingEvery) {
		return nil
	}
	needs, err := s.Buckets(ctx)
	for _, read := range []func(context.Context) (topology.StoredFormats, error){s.Identities, s.Usage} {
		if err == nil && read != nil {
			var formats topology.StoredFormats
			formats, err = read(ctx)
			needs.Formats |= formats
		}
	}
	if err == nil {
		s.formats = needs.Formats
		s.last.Store(&result{occasionOf(m), time.Now(), needs})
	}
	return err
}

// record adds the formats that the map lacks.
func (s *Surveyor) record(ctx context.Context, m *topology.Map) error {
	s.formats |= m.Stored
	if s.formats == m.Stored {
		return nil
	}
	return s.Quorum.RecordFormats(ctx, s.formats)
}

// missingShard returns the zero value unless the last survey has found a shard that the map lacks.
func (s *Surveyor) missingShard() health.BucketShard {
	last, m := s.last.Load(), s.Maps()
	if last == nil || !m.Formed() || int(last.needs.LastShard) < len(m.Shards) || last.occasion.restore != m.Restore.Run {
		return health.BucketShard{}
	}
	return health.BucketShard{Bucket: last.needs.Bucket, Shard: last.needs.LastShard}
}
