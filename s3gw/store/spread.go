package store

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// The worker that decides which partitions split and move, and carries that out.

// partitionBytesUsual is the size of the rows of a partition at which it splits by default.
const partitionBytesUsual = 2 << 30

const (
	relocationsAtOnce = 4
	relocationLook    = time.Second
	relocationLease   = 10 * time.Second
	// spreadBytes is about how fast the rows of a partition can grow in a second.
	spreadBytes = 10 << 20
	// rowBytesUsual stands for the size of a version's row in a small partition. In one that would
	// matter with rowBytesLarge, sampleRows are measured.
	rowBytesUsual, rowBytesLarge = 400, 16 << 10
	sampleRows                   = 64
)

// RunPartitions completes splits and moves until ctx ends, and begins those that Spread finds due.
// Of all Stores one does the work. Zero partitionBytes stands for 2 GiB.
func (s *Store) RunPartitions(ctx context.Context, partitionBytes int64) {
	partitionBytes = cmp.Or(partitionBytes, partitionBytesUsual)
	every := min(max(time.Duration(partitionBytes/spreadBytes), 2), 60) * time.Second
	w := &relocator{s: s, running: map[ashlar.BucketID]*runningRelocation{}}
	defer w.wg.Wait()
	for due := time.Now().Add(every); ctx.Err() == nil; sleep(ctx, ashlar.PollPause(ctx, relocationLook)) {
		if !s.maps().Formed() {
			continue
		}
		ended, err := w.adjust(ctx)
		m := s.maps()
		if !m.PartitionsMove { // it must last: an older gateway is not seen while it reconnects
			due, ended = time.Now().Add(every), false
		}
		if err != nil || m.Settings.MovesPaused || !ended && time.Now().Before(due) {
			continue
		}
		due = time.Now().Add(every)
		if mine, _ := s.takeLease(ctx, directoryShard, "spread", leaseTurns*every); mine { // an error shows elsewhere
			if _, err := s.Spread(ctx, partitionBytes); err != nil && ctx.Err() == nil {
				s.log.Warn("store: the sizes of the partitions cannot be compared; it is tried again", "err", err)
			}
		}
	}
}

// relocator runs the relocations while its Store has their lease.
type relocator struct {
	s       *Store
	wg      sync.WaitGroup
	running map[ashlar.BucketID]*runningRelocation
}

type runningRelocation struct {
	runningWorker
	cancelled bool // by an operator
}

// adjust reports whether a relocation has ended.
func (w *relocator) adjust(ctx context.Context) (ended bool, err error) {
	all, err := w.s.relocations(ctx)
	if err != nil {
		return false, err
	}
	if len(all) > 0 {
		if mine, err := w.s.takeLease(ctx, directoryShard, "partitions", relocationLease); err != nil {
			return false, err
		} else if !mine {
			clear(all)
		}
	}
	w.s.stalls.keepOnly(all)
	for id, r := range w.running {
		select {
		case <-r.done:
			delete(w.running, id)
			ended = ended || all[id] == nil
		default:
			if all[id] == nil || all[id].Phase == row.Relocation_CANCELLING && !r.cancelled {
				r.cancel()
			}
		}
	}
	for id, j := range all { // in random order, so that none that fails holds up the others
		if w.running[id] != nil || len(w.running) >= relocationsAtOnce {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		r := &runningRelocation{runningWorker{cancel, make(chan struct{})}, j.Phase == row.Relocation_CANCELLING}
		w.running[id] = r
		w.wg.Go(func() {
			defer close(r.done)
			defer cancel()
			if err := w.s.Relocate(ctx, id); err != nil && ctx.Err() == nil {
				w.s.stalls.note(id, j.Bucket, err)
				w.s.noteFailure(ctx, id, err)
				sleep(ctx, ashlar.PollPause(ctx, 2*relocationLook))
			}
		})
	}
	return ended, nil
}

// noteFailure logs why a relocation does not proceed, and shows it in its row.
func (s *Store) noteFailure(ctx context.Context, id ashlar.BucketID, failure error) {
	if j, _ := s.relocationOf(ctx, id); j != nil && j.Error != failure.Error() { // the next attempt fails likewise
		s.log.Warn("store: a partition could not be split or moved; it is tried again", "bucket", j.Bucket, "partition", j.Number, "err", failure)
		j.Error = failure.Error()
		_ = s.saveRelocation(ctx, j, nil, nil)
	}
}

func (s *Store) relocations(ctx context.Context) (map[ashlar.BucketID]*relocation, error) {
	all := map[ashlar.BucketID]*relocation{}
	return all, s.eachRow(ctx, directoryShard, []byte{row.KindRelocation}, func(r *meta.Row) error {
		j, err := decodeRelocation(r)
		if err == nil {
			all[j.id] = j
		}
		return err
	})
}

// sizes are estimates of what the rows of versions take.
type sizes struct {
	shards []int64
	slots  map[place]int64 // without guards
}

func (z *sizes) of(sl slot) int64 { return z.slots[place{Slot: sl.Slot, shard: sl.shard}] }

// measure reads the counters of all shards.
func (s *Store) measure(ctx context.Context, partitionBytes int64) (*sizes, error) {
	m, err := s.formed()
	if err != nil {
		return nil, err
	}
	z := &sizes{shards: make([]int64, m.StartedShards()), slots: map[place]int64{}}
	for shard := range ashlar.ShardID(len(z.shards)) {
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
			return nil, err
		}
		for at, n := range versions {
			rowBytes := int64(rowBytesUsual)
			if n*rowBytesLarge > partitionBytes {
				if rowBytes, err = s.rowBytes(ctx, shard, at); err != nil {
					return nil, err
				}
			}
			z.slots[place{Slot: at, shard: shard}] = n * rowBytes
			z.shards[shard] += n * rowBytes
		}
	}
	return z, nil
}

func (s *Store) rowBytes(ctx context.Context, shard ashlar.ShardID, at row.Slot) (n int64, err error) {
	header := at.Header(row.KindObject)
	page, err := s.scan(ctx, shard, meta.ScanRequest{Start: header, End: row.Successor(header), Limit: sampleRows})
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
	if int(sl.shard) < len(z.shards) {
		z.shards[sl.shard] -= size
	}
	for range parts {
		var best ashlar.ShardID
		for shard := range ashlar.ShardID(len(z.shards)) {
			if cmp.Or(cmp.Compare(z.shards[shard], z.shards[best]), own[shard]-own[best]) < 0 {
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

// Spread begins to split the partitions whose rows take more than partitionBytes, and to move
// partitions from the largest shards to the smallest. It returns how many it has begun.
func (s *Store) Spread(ctx context.Context, partitionBytes int64) (begun int, err error) {
	busy, err := s.relocations(ctx)
	if err != nil || len(busy) >= relocationsAtOnce {
		return 0, err
	}
	z, err := s.measure(ctx, partitionBytes)
	if err != nil {
		return 0, err
	}
	for _, j := range busy {
		z.anticipate(j)
	}
	mayMove := func(at place) bool {
		size := z.slots[at]
		return size > 0 && size <= (z.shards[at.shard]-slices.Min(z.shards))*2/3 && z.crowded(at.shard, partitionBytes)
	}
	var names map[ashlar.BucketID]*bucket
	for _, at := range slices.SortedFunc(maps.Keys(z.slots), func(a, b place) int { return cmp.Compare(z.slots[b], z.slots[a]) }) {
		if len(busy) >= relocationsAtOnce {
			break
		}
		if _, moving := busy[at.Bucket]; moving || z.slots[at] <= partitionBytes && !mayMove(at) {
			continue
		}
		if names == nil {
			if names, err = NewReferences(s.meta).directory(ctx); err != nil {
				return begun, err
			}
		}
		if names[at.Bucket] == nil {
			continue
		}
		b, err := s.directory(ctx, names[at.Bucket].Name)
		if err != nil {
			return begun, err
		}
		if b == nil || b.ID != at.Bucket || b.rec.State != row.Bucket_ACTIVE {
			continue
		}
		number := slices.IndexFunc(b.slots(), func(sl slot) bool { return sl.Slot == at.Slot && sl.shard == at.shard })
		parts := 1
		if z.slots[at] > partitionBytes && len(b.layout.Partitions) < row.PartitionsMax {
			parts = 2
		}
		if number < 0 || parts == 1 && !mayMove(at) {
			continue
		}
		err = s.beginRelocation(ctx, b, number, z.assign(b, b.slot(number), parts)...)
		if _, _, changed := conditionAt(err); err != nil && !changed && !ashlar.Is(err, ashlar.Invalid) {
			return begun, err
		}
		if err == nil {
			busy[b.ID], begun = nil, begun+1
		}
	}
	return begun, nil
}

// anticipate counts a relocation as done.
func (z *sizes) anticipate(j *relocation) {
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
