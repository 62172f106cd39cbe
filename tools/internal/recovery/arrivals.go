package recovery

// The lost end of a journal leaves no gap. But each step of a split waits for the journal, so a shard has lost
// changes if a bucket's record names a guard that its journal never reached. Old objects may be among them.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"ashlar"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// noteLostArrivals calls such shards damaged, so that the objects are taken from the source of the split.
func (f *Findings) noteLostArrivals(ctx context.Context) error {
	trusted := func(sh Shard) bool { return sh.Shard != 0 && sh.journal != nil && !sh.Damaged }
	if !f.Map.PartitionsMoved || !slices.ContainsFunc(f.Shards, trusted) {
		return nil
	}
	var buckets map[string]*row.Bucket
	var readErr error
	unread, err := f.readEvidence(ctx, []ashlar.ShardID{0}, func(directory *journalread.Shard) bool {
		buckets, readErr = splitBuckets(ctx, directory)
		return readErr == nil && isWhole(directory)
	})
	directory := f.shard(0)
	unchecked := len(unread) > 0 && (directory == nil || !directory.Damaged) // that damage is reported and repaired anyway
	if err = cmp.Or(err, readErr); err != nil || len(buckets) == 0 && !unchecked {
		return err
	}
	for i := range f.Shards {
		sh := &f.Shards[i]
		if !trusted(*sh) {
			continue
		}
		reached, err := reachedGuards(ctx, sh.journal)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(buckets)) {
			b := buckets[name]
			lacks := func(p *row.Partition) bool {
				return ashlar.ShardID(p.Shard) == sh.Shard && p.Guard > reached[row.Slot{Bucket: ashlar.BucketID(b.Id), Slot: uint8(p.Slot)}]
			}
			if slices.ContainsFunc(b.Partitions, lacks) {
				f.noteLostEnd(sh, lostEndLoss(sh.Shard, name))
				break
			}
		}
		if unchecked && !sh.Damaged {
			f.noteLostEnd(sh, uncheckedEndLoss(sh.Shard, 0))
		}
	}
	return nil
}

// journalOf returns the journal of any shard, or nil if it cannot be read.
func (f *Findings) journalOf(ctx context.Context, id ashlar.ShardID) *journalread.Shard {
	if sh := f.shard(id); sh != nil && sh.journal != nil {
		return sh.journal
	}
	j, _ := f.set.Shard(ctx, id)
	return j
}

// splitBucket returns nil unless a change writes the record of a bucket that has begun a split.
func splitBucket(c rowChange) *row.Bucket {
	var b row.Bucket
	if c.Key[0] != row.KindBucket || row.Decode(c.Key, c.Value, &b) != nil || b.Layout == 0 || len(b.Id) != len(ashlar.BucketID{}) {
		return nil
	}
	return &b
}

// splitBuckets returns the last records of those buckets, by their names.
func splitBuckets(ctx context.Context, directory *journalread.Shard) (map[string]*row.Bucket, error) {
	buckets := map[string]*row.Bucket{}
	return buckets, replay(ctx, directory, func(c rowChange) error {
		if b := splitBucket(c); b != nil {
			buckets[string(c.Key[1:])] = b
		} else if c.Key[0] == row.KindBucket {
			delete(buckets, string(c.Key[1:]))
		}
		return nil
	})
}

// reachedGuards returns the highest guard under which each slot has served.
func reachedGuards(ctx context.Context, j *journalread.Shard) (map[row.Slot]uint64, error) {
	reached := map[row.Slot]uint64{}
	return reached, replay(ctx, j, func(c rowChange) error {
		slot, rest, _ := row.CutHeader(c.Key)
		// The fenced step of a copy deletes the guard of its source in the target's shard too, so deletes prove nothing.
		if c.Key[0] == row.KindGuard && c.Value != nil && len(rest) >= 8 && !bytes.HasPrefix(c.Key, slot.Copies()) {
			reached[slot] = max(reached[slot], binary.BigEndian.Uint64(rest[len(rest)-8:]))
		}
		return nil
	})
}
