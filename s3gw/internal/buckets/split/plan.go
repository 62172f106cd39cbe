package split

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// Which partitions split and move, and where to. The jobs of jobs.go say when.

// partitionBytesUsual is the size of the rows of a partition at which it splits by default.
const partitionBytesUsual = 2 << 30

// assign takes a partition off its shard, and returns the shards on which its parts weigh least.
// Among equal ones it prefers those with the fewest partitions of the bucket.
func (z *sizes) assign(b *catalog.Bucket, pt metadb.Partition, parts int) (shards []ashlar.ShardID) {
	size, own := z.of(pt), map[ashlar.ShardID]int{}
	for _, other := range b.Partitions() {
		if other != pt {
			own[other.Shard]++
		}
	}
	for _, op := range z.anticipated {
		if op.BucketID == b.ID && op.Phase < row.Relocation_CLEANING {
			own[op.LoggedSource().Shard]--
			for _, t := range op.Targets {
				own[ashlar.ShardID(t.Shard)]++
			}
		}
	}
	if int(pt.Shard) < len(z.Shards) {
		z.Shards[pt.Shard] -= size
	}
	for range parts {
		var best ashlar.ShardID
		for shard := range ashlar.ShardID(len(z.Shards)) {
			if z.unread[shard] == nil && cmp.Or(cmp.Compare(z.Shards[shard], z.Shards[best]), own[shard]-own[best]) < 0 {
				best = shard
			}
		}
		z.Shards[best] += size / int64(parts)
		own[best]++
		shards = append(shards, best)
	}
	return shards
}

// Crowded reports whether a shard should give partitions away.
func (z *sizes) Crowded(shard ashlar.ShardID, partitionBytes int64) bool {
	var sum int64
	for _, n := range z.Shards {
		sum += n
	}
	return z.Shards[shard] > max(partitionBytes/2, sum/int64(len(z.Shards))*3/2)
}

// mayMove reports whether moving a partition makes the shards more even. That takes all their sizes.
func (z *sizes) mayMove(at metadb.Place, partitionBytes int64) bool {
	size := z.Partitions[at]
	return len(z.unread) == 0 && size > 0 && size <= (z.Shards[at.Shard]-slices.Min(z.Shards))*2/3 && z.Crowded(at.Shard, partitionBytes)
}

// BeginDue also returns the number of partitions that it has measured.
func (s *Splitter) BeginDue(ctx context.Context, partitionBytes int64) (begun, measured int, err error) {
	running, err := s.Running(ctx)
	free := AtOnce(s.DB.Jobs.Shards()) - len(running)
	if err != nil || free <= 0 {
		return 0, 0, err
	}
	z, err := s.measureBeside(ctx, running, partitionBytes)
	if err != nil {
		return 0, 0, err
	}
	s.load.Observe(z.versions)
	names := striperefs.New(s.DB.Meta)
	var stuck string             // about the largest partition that a limit keeps from splitting
	sawAll := len(z.unread) == 0 // otherwise an earlier finding stays
	for _, at := range slices.SortedFunc(maps.Keys(z.Partitions), func(a, b metadb.Place) int { return cmp.Compare(z.Partitions[b], z.Partitions[a]) }) {
		if begun == free {
			sawAll = false
			break
		}
		if z.unread[at.Shard] != nil || z.Partitions[at] <= partitionBytes && !z.mayMove(at, partitionBytes) && s.relief(z, at) == nil {
			continue
		}
		if s.mustWait(at, z.anticipated) {
			sawAll = false
			continue
		}
		var b *catalog.Bucket
		name, err := names.Name(ctx, at.Bucket)
		if name != "" {
			b, err = s.Catalog.Read(ctx, name)
		}
		if err != nil {
			return begun, z.measured, err
		}
		if b == nil || b.ID != at.Bucket || b.Row.State != row.Bucket_ACTIVE {
			continue
		}
		err = s.beginOne(ctx, z, b, at, partitionBytes)
		if stuck == "" && z.Partitions[at] > partitionBytes && ashlar.Is(err, ashlar.Invalid) {
			stuck = fmt.Sprintf("bucket %s: a partition exceeds partition-bytes, and cannot split: %v", b.Name, err)
		}
		if _, _, changed := metadb.ConditionAt(err); changed || err == errStays || err == storeerr.ErrPartitionMoved || err == storeerr.ErrSplitting || ashlar.Is(err, ashlar.Invalid) {
			continue
		}
		if err == nil {
			begun++
			z.anticipated, err = s.Running(ctx)
		}
		if err != nil {
			return begun, z.measured, err
		}
	}
	if stuck != "" || sawAll {
		s.stuck.Store(&finding{stuck, time.Now()})
	}
	merges, err := s.beginMerges(ctx, z, names, free-begun)
	begun += merges
	if len(z.unread) > 0 {
		err = z.unread[slices.Min(slices.Collect(maps.Keys(z.unread)))]
	}
	return begun, z.measured, err
}

var errStays = errors.New("the partition stays as it is")

// beginOne begins the split that a partition needs most, or returns errStays.
func (s *Splitter) beginOne(ctx context.Context, z *sizes, b *catalog.Bucket, at metadb.Place, partitionBytes int64) (err error) {
	number := slices.IndexFunc(b.Partitions(), func(pt metadb.Partition) bool { return pt.Slot == at.Slot && pt.Shard == at.Shard })
	if number < 0 {
		return errStays
	}
	pt, divisible := b.Partition(number), len(b.Layout.Partitions) < row.PartitionsMax
	large := divisible && z.Partitions[at] > partitionBytes
	var cut []byte
	if large {
		if cut, err = s.middle(ctx, pt); err != nil && err != ErrOneKey {
			return err
		}
		large, divisible = err == nil, err == nil
	}
	var shards []ashlar.ShardID
	switch idle := s.relief(z, at); {
	case large:
		shards = z.assign(b, pt, 2)
	case divisible && idle != nil && 2*b.OneIn(pt) <= SharesMax:
		shards = []ashlar.ShardID{pt.Shard, slices.MinFunc(idle, func(a, b ashlar.ShardID) int { return cmp.Compare(z.Shards[a], z.Shards[b]) })}
	case z.mayMove(at, partitionBytes):
		shards = z.assign(b, pt, 1)
	case z.Partitions[at] > partitionBytes && len(b.Layout.Partitions) >= row.PartitionsMax:
		return errTooMany
	default:
		return errStays
	}
	return s.beginUnlessMoved(ctx, b.Name, pt, cut, shards)
}

// relief returns the shards that could take half of a partition, or nil unless it is busy.
func (s *Splitter) relief(z *sizes, at metadb.Place) []ashlar.ShardID {
	m, tracked := s.DB.Maps(), Place{Slot: at.Slot, Shard: at.Shard}
	if z.versions[tracked] == 0 {
		return nil
	}
	filling := slices.Collect(maps.Keys(z.unread)) // their hosts are avoided likewise
	for _, op := range z.anticipated {
		for _, t := range op.Targets {
			filling = append(filling, ashlar.ShardID(t.Shard))
		}
	}
	return s.load.Relief(tracked, m.Shards[:min(len(z.Shards), len(m.Shards))], filling)
}

// anticipate counts a split as done.
func (z *sizes) anticipate(op *Operation) {
	z.anticipated = append(z.anticipated, op)
	size := z.of(op.LoggedSource())
	if op.Phase >= row.Relocation_CANCELLING || int(op.Source.Shard) >= len(z.Shards) {
		return
	}
	z.Shards[op.Source.Shard] -= size
	for _, t := range op.Targets {
		if int(t.Shard) < len(z.Shards) && z.of(op.Partition(t)) == 0 {
			z.Shards[t.Shard] += size / int64(len(op.Targets))
		}
	}
}
