package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/store/row"
)

// Which partitions split and move, and where to. Package split says when.

// partitionBytesUsual is the size of the rows of a partition at which it splits by default.
const partitionBytesUsual = 2 << 30

const (
	// rowBytesUsual stands for the size of a version's row in a small partition. In one that would
	// matter with rowBytesLarge, sampleRows are measured.
	rowBytesUsual, rowBytesLarge = 400, 16 << 10
	sampleRows                   = 64
	// The load of a partition with fewer than versionsFew is not tracked.
	versionsFew = 1000
)

// RunPartitions completes splits and moves until ctx ends, and begins those that Spread finds due.
// Of all Stores one does the work. Zero partitionBytes stands for 2 GiB.
func (s *Store) RunPartitions(ctx context.Context, partitionBytes int64) {
	p := &split.Partitions{Runner: s.jobs, Spread: s.spread}
	p.List = func(ctx context.Context) (list []split.Relocation, err error) {
		all, err := s.relocations(ctx)
		for _, j := range all {
			list = append(list, split.Relocation{
				ID: fmt.Sprintf("%x", j.key()), Bucket: j.Bucket, Cancelling: j.Phase == row.Relocation_CANCELLING, Complete: j.completeOrRecord,
			})
		}
		return list, err
	}
	p.Run(ctx, cmp.Or(partitionBytes, partitionBytesUsual))
}

// completeOrRecord leaves the cause of a failure in the row, for operators.
func (j *relocation) completeOrRecord(ctx context.Context) error {
	err := j.complete(ctx)
	if err == nil || ctx.Err() != nil {
		return err
	}
	if j, _ := j.s.relocationAt(ctx, j.key()); j != nil && j.Error != err.Error() { // the next attempt fails likewise
		j.Error = err.Error()
		_ = j.save(ctx, nil, nil)
	}
	return err
}

// StalledRelocation names a split or move that RunPartitions keeps failing to complete, and the
// cause. It is empty if there is none, and does not block.
func (s *Store) StalledRelocation() string {
	_, cause := s.jobs.Failing(func(name string) bool { return name == split.Job })
	return cause
}

// sizes are estimates of what the rows of versions take.
type sizes struct {
	shards   []int64
	unread   map[ashlar.ShardID]error // these shards are neither sources nor targets
	slots    map[place]int64          // without guards
	versions map[split.Place]int64    // of the partitions with versionsFew or more
	running  []*relocation            // those that count as done
}

func (z *sizes) of(sl slot) int64 { return z.slots[place{Slot: sl.Slot, shard: sl.shard}] }

// measure reads the counters of all shards. Only the directory's must be available.
func (s *Store) measure(ctx context.Context, partitionBytes int64) (*sizes, error) {
	m, err := s.formed()
	if err != nil {
		return nil, err
	}
	n := m.StartedShards()
	z := &sizes{shards: make([]int64, n), unread: map[ashlar.ShardID]error{}, slots: map[place]int64{}, versions: map[split.Place]int64{}}
	for shard := range ashlar.ShardID(n) {
		err := s.measureShard(ctx, z, shard, partitionBytes)
		if err == nil {
			continue
		}
		if shard == directoryShard || ctx.Err() != nil {
			return nil, err
		}
		z.unread[shard] = err
	}
	return z, nil
}

func (s *Store) measureShard(ctx context.Context, z *sizes, shard ashlar.ShardID, partitionBytes int64) error {
	versions := map[row.Slot]int64{}
	err := s.eachRow(ctx, shard, []byte{row.KindCounter}, func(r *meta.Row) error {
		at, which, _ := row.CutHeader(r.Key)
		if len(which) != 1 || !slices.Contains(objectCounters, which[0]) {
			return nil
		}
		n, err := counter(r)
		versions[at] += n
		return err
	})
	if err != nil {
		return err
	}
	for at, n := range versions {
		if n >= versionsFew {
			z.versions[split.Place{Slot: at, Shard: shard}] = n
		}
		rowBytes := int64(rowBytesUsual)
		if n*rowBytesLarge > partitionBytes {
			if rowBytes, err = s.rowBytes(ctx, shard, at); err != nil {
				return err
			}
		}
		z.slots[place{Slot: at, shard: shard}] = n * rowBytes
		z.shards[shard] += n * rowBytes
	}
	return nil
}

func (s *Store) rowBytes(ctx context.Context, shard ashlar.ShardID, at row.Slot) (n int64, err error) {
	page, err := s.scan(ctx, shard, under(at.Header(row.KindObject), sampleRows))
	for _, r := range page.Rows {
		n += int64(len(r.Key) + len(r.Value))
	}
	return n / int64(max(len(page.Rows), 1)), err
}

// assign takes a partition off its shard, and returns the shards on which its parts weigh least.
// Among equal ones it prefers those with the fewest partitions of the bucket.
func (z *sizes) assign(b *bucket, sl slot, parts int) (shards []ashlar.ShardID) {
	size, own := z.of(sl), map[ashlar.ShardID]int{}
	for _, other := range b.slots() {
		if other != sl {
			own[other.shard]++
		}
	}
	for _, j := range z.running {
		if j.id == b.ID && j.Phase < row.Relocation_CLEANING {
			own[j.logged().shard]--
			for _, t := range j.Targets {
				own[ashlar.ShardID(t.Shard)]++
			}
		}
	}
	if int(sl.shard) < len(z.shards) {
		z.shards[sl.shard] -= size
	}
	for range parts {
		var best ashlar.ShardID
		for shard := range ashlar.ShardID(len(z.shards)) {
			if z.unread[shard] == nil && cmp.Or(cmp.Compare(z.shards[shard], z.shards[best]), own[shard]-own[best]) < 0 {
				best = shard
			}
		}
		z.shards[best] += size / int64(parts)
		own[best]++
		shards = append(shards, best)
	}
	return shards
}

// crowded reports whether a shard should give partitions away.
func (z *sizes) crowded(shard ashlar.ShardID, partitionBytes int64) bool {
	var sum int64
	for _, n := range z.shards {
		sum += n
	}
	return z.shards[shard] > max(partitionBytes/2, sum/int64(len(z.shards))*3/2)
}

// mayMove reports whether moving a partition makes the shards more even. That takes all their sizes.
func (z *sizes) mayMove(at place, partitionBytes int64) bool {
	size := z.slots[at]
	return len(z.unread) == 0 && size > 0 && size <= (z.shards[at.shard]-slices.Min(z.shards))*2/3 && z.crowded(at.shard, partitionBytes)
}

// Spread begins to split the partitions whose rows take more than partitionBytes, and to move
// partitions from the largest shards to the smallest. It returns how many it has begun.
// It splits by range, and by hash while a service of version 3 runs. It also splits by hash those
// that its calls have found busy for minutes. If a shard cannot be read, it begins the splits among
// the others, and returns that shard's error.
func (s *Store) Spread(ctx context.Context, partitionBytes int64) (begun int, err error) {
	begun, _, err = s.spread(ctx, partitionBytes)
	return begun, err
}

// spread also returns the number of partitions that it has measured.
func (s *Store) spread(ctx context.Context, partitionBytes int64) (begun, measured int, err error) {
	running, err := s.relocations(ctx)
	free := split.AtOnce(s.jobs.Shards()) - len(running)
	if err != nil || free <= 0 {
		return 0, 0, err
	}
	z, err := s.measure(ctx, partitionBytes)
	if err != nil {
		return 0, 0, err
	}
	s.load.Observe(z.versions)
	for _, j := range running {
		z.anticipate(j)
	}
	names := NewReferences(s.meta)
	for _, at := range slices.SortedFunc(maps.Keys(z.slots), func(a, b place) int { return cmp.Compare(z.slots[b], z.slots[a]) }) {
		if begun == free {
			break
		}
		if z.unread[at.shard] != nil || z.slots[at] <= partitionBytes && !z.mayMove(at, partitionBytes) && s.relief(z, at) == nil || s.mustWait(at, z.running) {
			continue
		}
		var b *bucket
		name, err := names.Name(ctx, at.Bucket)
		if name != "" {
			b, err = s.directory(ctx, name)
		}
		if err != nil {
			return begun, len(z.slots), err
		}
		if b == nil || b.ID != at.Bucket || b.rec.State != row.Bucket_ACTIVE {
			continue
		}
		err = s.spreadOne(ctx, z, b, at, partitionBytes)
		if _, _, changed := conditionAt(err); changed || err == errStays || err == ErrRelocated || err == ErrRelocating || ashlar.Is(err, ashlar.Invalid) {
			continue
		}
		if err == nil {
			begun++
			z.running, err = s.relocations(ctx)
		}
		if err != nil {
			return begun, len(z.slots), err
		}
	}
	if len(z.unread) > 0 {
		err = z.unread[slices.Min(slices.Collect(maps.Keys(z.unread)))]
	}
	return begun, len(z.slots), err
}

var errStays = errors.New("the partition stays as it is")

// spreadOne begins the relocation that a partition needs most, or returns errStays.
func (s *Store) spreadOne(ctx context.Context, z *sizes, b *bucket, at place, partitionBytes int64) (err error) {
	number := slices.IndexFunc(b.slots(), func(sl slot) bool { return sl.Slot == at.Slot && sl.shard == at.shard })
	if number < 0 {
		return errStays
	}
	sl, divisible := b.slot(number), len(b.layout.Partitions) < row.PartitionsMax
	large := divisible && z.slots[at] > partitionBytes
	var cut []byte
	if large && s.maps().Supports(topology.Level4) {
		if cut, err = s.middle(ctx, sl); err != nil && err != errOneKey {
			return err
		}
		large, divisible = err == nil, err == nil
	}
	var shards []ashlar.ShardID
	switch idle := s.relief(z, at); {
	case large:
		shards = z.assign(b, sl, 2)
	case divisible && idle != nil && 2*b.oneIn(sl) <= split.SharesMax:
		shards = []ashlar.ShardID{sl.shard, slices.MinFunc(idle, func(a, b ashlar.ShardID) int { return cmp.Compare(z.shards[a], z.shards[b]) })}
	case z.mayMove(at, partitionBytes):
		shards = z.assign(b, sl, 1)
	default:
		return errStays
	}
	return s.beginUnlessMoved(ctx, b.Name, sl, cut, shards)
}

// relief returns the shards that could take half of a partition, or nil unless it is busy.
func (s *Store) relief(z *sizes, at place) []ashlar.ShardID {
	m, tracked := s.maps(), split.Place{Slot: at.Slot, Shard: at.shard}
	if z.versions[tracked] == 0 || !m.Supports(topology.Level4) {
		return nil
	}
	filling := slices.Collect(maps.Keys(z.unread)) // their hosts are avoided likewise
	for _, j := range z.running {
		for _, t := range j.Targets {
			filling = append(filling, ashlar.ShardID(t.Shard))
		}
	}
	return s.load.Relief(tracked, m.Shards[:min(len(z.shards), len(m.Shards))], filling)
}

// anticipate counts a relocation as done.
func (z *sizes) anticipate(j *relocation) {
	z.running = append(z.running, j)
	size := z.of(j.logged())
	if j.Phase >= row.Relocation_CANCELLING || int(j.Source.Shard) >= len(z.shards) {
		return
	}
	z.shards[j.Source.Shard] -= size
	for _, t := range j.Targets {
		if int(t.Shard) < len(z.shards) && z.of(j.slot(t)) == 0 {
			z.shards[t.Shard] += size / int64(len(j.Targets))
		}
	}
}
