package recovery

// The checks and repairs of splits run only if the cluster map says that partitions have moved. But the map may be
// from before the first split, if the later ones are lost. So the journals are searched for a row of a split:
// by examineShards if everything is recovered, and by searchForSplits if the cluster runs. The latter reads a
// shard's rows if its journal is incomplete (splitrows.go), and assumes a split that it cannot rule out.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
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

const olderMapWarning = "the cluster map is from before the first split or move of a partition, which the metadata shows"

func unsearchedLoss(id ashlar.ShardID) string {
	return fmt.Sprintf("neither the journal nor the rows of shard %d can be read completely, so a split or move cannot be ruled out, "+
		"and older objects may be missing", id)
}

// splitSearch looks at rows. It is safe for concurrent use.
type splitSearch struct{ found atomic.Bool }

func (s *splitSearch) see(key, value []byte) {
	if showsSplit(key, value) {
		s.found.Store(true)
	}
}

func (s *splitSearch) read(ctx context.Context, j *journalread.Shard) error {
	return replay(ctx, j, func(c rowChange) error {
		s.see(c.Key, c.Value)
		return nil
	})
}

// readWhatIsLeft searches as much of a shard's journal as can be read, also without a checkpoint.
func (s *splitSearch) readWhatIsLeft(ctx context.Context, set *journalread.Set, id ashlar.ShardID) {
	j, err := set.Shard(ctx, id)
	if err != nil {
		j = set.Remains(ctx, id)
	}
	if j != nil {
		_ = s.read(ctx, j) // Run.failed notes a host that fails
	}
}

// readShards searches the journals of some shards, and returns those whose journals are incomplete. The source of a
// shard that is recovered may include the rows of a replica. If that cannot be read, the search fails.
func (s *splitSearch) readShards(ctx context.Context, f *Findings, ids []ashlar.ShardID) (unread []ashlar.ShardID, err error) {
	failures := make([]error, len(f.Map.Shards))
	unread, err = f.readEvidence(ctx, ids, func(j *journalread.Shard) bool {
		err := s.read(ctx, j)
		if sh := f.shard(j.ID); sh != nil && sh.journal != nil {
			failures[j.ID] = err
		}
		return err == nil && isWhole(j)
	})
	for _, id := range unread {
		s.readWhatIsLeft(ctx, f.set, id)
	}
	return unread, cmp.Or(err, errors.Join(failures...))
}

// readForks searches both histories of the shards that have two.
func (s *splitSearch) readForks(ctx context.Context, f *Findings) {
	for _, sh := range f.Shards {
		if sh.fork != nil && !s.found.Load() {
			s.readWhatIsLeft(ctx, f.set, sh.Shard)
			s.readWhatIsLeft(ctx, sh.fork.forgotten(f.set, sh.Shard), sh.Shard)
		}
	}
}

// correctMap makes the map of the findings say what the search has found.
func (s *splitSearch) correctMap(f *Findings) {
	if s.found.Load() {
		f.noteMoves()
		f.Warnings = append(f.Warnings, olderMapWarning)
	}
}

func (f *Findings) noteMoves() {
	f.Map = f.Map.Clone() // the placement client may share it
	f.Map.PartitionsMoved = true
}

// searchForSplits reads the journal of the directory, which shows every split unless it has lost changes. So the
// other journals are searched too if it is incomplete or is being recovered, or if another shard is damaged.
func (r *Run) searchForSplits(ctx context.Context, f *Findings) error {
	if f.Map.PartitionsMoved || len(f.Shards) == 0 {
		return nil
	}
	var s splitSearch
	s.readForks(ctx, f)
	incomplete, err := s.readShards(ctx, f, []ashlar.ShardID{0})
	if err == nil && !s.found.Load() && (len(incomplete) > 0 || f.shard(0) != nil || slices.ContainsFunc(f.Shards, Shard.startsRepair)) {
		var others []ashlar.ShardID
		others, err = s.readShards(ctx, f, f.allShards()[1:])
		incomplete = append(incomplete, others...)
	}
	var unsearched []ashlar.ShardID
	if err == nil && !s.found.Load() {
		unsearched, err = r.searchRows(ctx, f, &s, f.neededRows(incomplete))
	}
	s.correctMap(f)
	if !s.found.Load() && len(unsearched) > 0 {
		f.noteMoves()
		f.Losses = append(f.Losses, unsearchedLoss(unsearched[0]))
	}
	return err
}

// recordSplits tells the quorum what searchForSplits has found. The quorum declines until an upgrade
// is complete. The recovery goes on then: it uses the map of its findings, and a later one searches again.
func (r *Run) recordSplits(ctx context.Context, f *Findings) error {
	if !f.Map.PartitionsMoved || r.Place.Map().PartitionsMoved {
		return nil
	}
	err := r.Place.BeginPartitionMoves(ctx)
	if ashlar.Is(err, ashlar.Denied) {
		warning := fmt.Sprintf("the placement quorum does not record yet that partitions have moved: %v", err)
		f.Warnings = append(f.Warnings, warning)
		r.list("Warning", []string{warning})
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
