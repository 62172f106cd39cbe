package split

// The sizes from which splits are planned. Most partitions are small, and only count towards their shard.

import (
	"cmp"
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

const (
	// rowBytesUsual stands for the size of a version's row in a small partition. In one that would
	// matter with rowBytesLarge, sampleRows are measured.
	rowBytesUsual, rowBytesLarge = 400, 16 << 10
	sampleRows                   = 64
	// The load of a partition with fewer than versionsFew is not tracked. Unless it exceeds the size limit, it is small.
	versionsFew = 1000
	// smallKept is how many small partitions of each shard are candidates for a move: the largest. A crowded
	// shard has only a few that are too large to move, and AtOnce never exceeds 64.
	smallKept = 128
	// shardsAtOnce are measured at the same time.
	shardsAtOnce = 8
)

// sizes are estimates of what the rows of versions take.
type sizes struct {
	Shards      []int64
	unread      map[ashlar.ShardID]error // these shards are neither sources nor targets
	Partitions  map[metadb.Place]int64   // without guards, and without most small ones
	measured    int                      // partitions, with all small ones
	versions    map[Place]int64          // of the partitions with versionsFew or more
	anticipated []*Operation             // those that count as done
}

func unguarded(pt metadb.Partition) metadb.Place { return metadb.Place{Slot: pt.Slot, Shard: pt.Shard} }

// of is for a partition that was named to Measure, or found in Partitions.
func (z *sizes) of(pt metadb.Partition) int64 { return z.Partitions[unguarded(pt)] }

// partitionSize is that of one slot.
type partitionSize struct {
	at              metadb.Place
	versions, bytes int64
}

// shardSizes is the measurement of one shard.
type shardSizes struct {
	bytes       int64
	measured    int
	kept, small []partitionSize
	err         error
}

// trim drops all small partitions but the largest.
func (z *shardSizes) trim() {
	slices.SortStableFunc(z.small, func(a, b partitionSize) int { return cmp.Compare(b.bytes, a.bytes) })
	z.small = z.small[:min(len(z.small), smallKept)]
}

// Measure reads the counters of all shards. Only the directory's must be available. The result has the
// needed partitions even if they are small.
func (s *Splitter) Measure(ctx context.Context, partitionBytes int64, needed ...metadb.Partition) (*sizes, error) {
	m, err := s.DB.Formed()
	if err != nil {
		return nil, err
	}
	keep := map[metadb.Place]bool{}
	for _, pt := range needed {
		keep[unguarded(pt)] = true
	}
	all := make([]shardSizes, m.StartedShards())
	parallel.Each(shardsAtOnce, slices.All(all), func(shard int, _ shardSizes) {
		all[shard] = s.measureShard(ctx, ashlar.ShardID(shard), partitionBytes, keep)
	})
	z := &sizes{Shards: make([]int64, len(all)), unread: map[ashlar.ShardID]error{}, Partitions: map[metadb.Place]int64{}, versions: map[Place]int64{}}
	for shard := range ashlar.ShardID(len(all)) {
		one := &all[shard]
		if one.err != nil && (shard == metadb.DirectoryShard || ctx.Err() != nil) {
			return nil, one.err
		}
		if one.err != nil {
			z.unread[shard] = one.err
			continue
		}
		z.Shards[shard], z.measured = one.bytes, z.measured+one.measured
		for _, p := range slices.Concat(one.kept, one.small) {
			z.Partitions[p.at] = p.bytes
			if p.versions >= versionsFew {
				z.versions[Place{Slot: p.at.Slot, Shard: shard}] = p.versions
			}
		}
	}
	return z, nil
}

func (s *Splitter) measureShard(ctx context.Context, shard ashlar.ShardID, partitionBytes int64, keep map[metadb.Place]bool) (z shardSizes) {
	z.err = s.eachCount(ctx, shard, func(at row.Slot, versions int64) (err error) {
		rowBytes := int64(rowBytesUsual)
		if versions*rowBytesLarge > partitionBytes {
			if rowBytes, err = s.rowBytes(ctx, shard, at); err != nil {
				return err
			}
		}
		p := partitionSize{metadb.Place{Slot: at, Shard: shard}, versions, versions * rowBytes}
		z.bytes, z.measured = z.bytes+p.bytes, z.measured+1
		if versions >= versionsFew || p.bytes > partitionBytes || keep[p.at] {
			z.kept = append(z.kept, p)
			return nil
		}
		z.small = append(z.small, p)
		if len(z.small) == 2*smallKept {
			z.trim()
		}
		return nil
	})
	z.trim()
	return z
}

// eachCount calls fn with the number of versions in each slot of a shard. The counters of a slot are adjacent.
func (s *Splitter) eachCount(ctx context.Context, shard ashlar.ShardID, fn func(at row.Slot, versions int64) error) error {
	var slot *row.Slot
	var versions int64
	err := s.DB.EachRow(ctx, shard, []byte{row.KindCounter}, func(r *meta.Row) error {
		at, which, _ := row.CutHeader(r.Key)
		if len(which) != 1 || !slices.Contains(quotas.ObjectCounters, which[0]) {
			return nil
		}
		if slot != nil && *slot != at {
			if err := fn(*slot, versions); err != nil {
				return err
			}
			versions = 0
		}
		n, err := metadb.Counter(r)
		slot, versions = &at, versions+n
		return err
	})
	if err != nil || slot == nil {
		return err
	}
	return fn(*slot, versions)
}

func (s *Splitter) rowBytes(ctx context.Context, shard ashlar.ShardID, at row.Slot) (n int64, err error) {
	page, err := s.DB.Scan(ctx, shard, metadb.Under(at.Header(row.KindObject), sampleRows))
	for _, r := range page.Rows {
		n += int64(len(r.Key) + len(r.Value))
	}
	return n / int64(max(len(page.Rows), 1)), err
}

// measureBeside is Measure that counts the running splits as done.
func (s *Splitter) measureBeside(ctx context.Context, running []*Operation, partitionBytes int64, needed ...metadb.Partition) (*sizes, error) {
	for _, op := range running {
		needed = append(needed, op.LoggedSource())
		for _, t := range op.Targets {
			needed = append(needed, op.Partition(t))
		}
	}
	z, err := s.Measure(ctx, partitionBytes, needed...)
	if err != nil {
		return nil, err
	}
	for _, op := range running {
		z.anticipate(op)
	}
	return z, nil
}
