package recovery

// The checks and repairs of splits run only if the cluster map says that partitions have moved. But the map may be
// from before the first split, if the later ones are lost. So the journals are searched for a row of a split.

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/journalread"
)

// showsSplit reports whether a row of any shard can only follow the beginning of a split, move or merge.
func showsSplit(key, value []byte) bool {
	if value == nil {
		return false
	}
	switch key[0] {
	case row.KindRelocation, row.KindGuard:
		return true
	case row.KindBucket:
		var b row.Bucket
		return row.Decode(key, value, &b) == nil && b.Layout != 0
	}
	return false
}

const olderMapWarning = "the cluster map is from before the first split or move of a partition, which the journal shows. The recovery corrects that"

// splitSearch looks at rows. It is safe for concurrent use.
type splitSearch struct{ found atomic.Bool }

func (s *splitSearch) see(key, value []byte) {
	if showsSplit(key, value) {
		s.found.Store(true)
	}
}

// read reports whether it has seen all of a journal.
func (s *splitSearch) read(ctx context.Context, j *journalread.Shard) bool {
	err := replay(ctx, j, func(c rowChange) error {
		s.see(c.Key, c.Value)
		return nil
	})
	return err == nil && isWhole(j)
}

// readForks searches both histories of the shards that have two. What cannot be read of them is a loss already.
func (s *splitSearch) readForks(ctx context.Context, f *Findings) {
	for _, sh := range f.Shards {
		if sh.fork == nil || s.found.Load() {
			continue
		}
		for _, set := range []*journalread.Set{f.set, sh.fork.forgotten(f.set, sh.Shard)} {
			j, err := set.Shard(ctx, sh.Shard)
			if err != nil {
				j = set.Remains(ctx, sh.Shard)
			}
			if j != nil {
				s.read(ctx, j)
			}
		}
	}
}

// correctMap makes the map of the findings say what the search has found.
func (s *splitSearch) correctMap(f *Findings) {
	if s.found.Load() {
		f.Map = f.Map.Clone() // the placement client may share it
		f.Map.PartitionsMoved = true
		f.Warnings = append(f.Warnings, olderMapWarning)
	}
}

// searchForSplits is for a cluster that runs. The directory shows every split, unless it has lost changes. That
// is possible if it is recovered, or if the operator has left it out, which matters only for a repair.
func (f *Findings) searchForSplits(ctx context.Context) error {
	if f.Map.PartitionsMoved || len(f.Shards) == 0 {
		return nil
	}
	var s splitSearch
	read := func(j *journalread.Shard) bool { return s.read(ctx, j) }
	s.readForks(ctx, f)
	unread, err := f.readEvidence(ctx, []ashlar.ShardID{0}, read)
	if err == nil && !s.found.Load() && (len(unread) > 0 || f.shard(0) != nil || slices.ContainsFunc(f.Shards, Shard.startsRepair)) {
		_, err = f.readEvidence(ctx, f.allShards()[1:], read)
	}
	s.correctMap(f)
	return err
}

// recordSplits tells the quorum what searchForSplits has found. It declines while it cannot rule out an older
// release. The recovery goes on then: it uses the map of its findings, and a later one searches again.
func (r *Run) recordSplits(ctx context.Context, f *Findings) error {
	if !f.Map.PartitionsMoved || r.Place.Map().PartitionsMoved {
		return nil
	}
	err := r.Place.BeginPartitionMoves(ctx)
	if ashlar.Is(err, ashlar.Denied) {
		r.say("The placement quorum does not record yet that partitions have moved: %v", err)
		return nil
	}
	if err == nil {
		_, err = r.Place.Wait(ctx, func(m *topology.Map) bool { return m.PartitionsMoved })
	}
	if err != nil {
		return fmt.Errorf("recording that partitions have moved: %w\nRun the command again to continue", err)
	}
	return nil
}

func (f *Findings) allShards() (ids []ashlar.ShardID) {
	for id := range ashlar.ShardID(len(f.Map.Shards)) {
		ids = append(ids, id)
	}
	return ids
}
