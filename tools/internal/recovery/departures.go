package recovery

// The journal of the directory can lose its end too (see arrivals.go). A record then names a partition that has
// left, and the later writes are in a slot that nothing names. The journals of the other shards show both.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// slotEnd is a slot at the end of its journal.
type slotEnd struct {
	// guards are those that have a row. Guard 0 holds while it has none.
	guards map[uint64]bool
	// open says that it has its marker, which a purge deletes before any object.
	open bool
	// filled says that it has got objects, and dismissed that an earlier recovery has dealt with its last copy.
	filled, dismissed bool
	// copying is the guard of its last copy if that has not ended, and otherwise 0.
	copying uint64
}

func (s slotEnd) holds(guard uint64) bool { return s.guards[guard] != (guard == 0) }

// holdsAny reports whether it holds a guard that a split has given it, and for which is returns true.
func (s slotEnd) holdsAny(is func(guard uint64) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.guards)), func(guard uint64) bool { return s.holds(guard) && is(guard) })
}

// precedes reports whether its own journal has ended before it got a guard. That no row shows the guard proves
// nothing, because the checkpoint of a purged slot has none either.
func (s slotEnd) precedes(guard uint64) bool {
	return guard != 0 && s.copying == guard || s.open && s.holdsAny(func(held uint64) bool { return held < guard })
}

// noteLostEnds calls the shards damaged whose journals lack steps of a split that others have.
func (f *Findings) noteLostEnds(ctx context.Context) error {
	if err := f.noteLostArrivals(ctx); err != nil { // first, or the directory would be blamed for them
		return err
	}
	directory := f.shard(0)
	if !f.Map.PartitionsMoved || directory == nil || directory.journal == nil || directory.startsRepair() {
		return nil
	}
	slots, unread, err := f.slotEnds(ctx)
	var name string
	if err == nil && len(slots) > 0 {
		name, err = outdatedBucket(ctx, directory.journal, slots)
	}
	e := examined{shard: *directory}
	switch {
	case err != nil:
		return err
	case name != "":
		e.losses = []string{lostEndLoss(0, name)}
	case len(unread) > 0:
		e.losses = []string{uncheckedEndLoss(0, unread[0])}
	default:
		return nil
	}
	e.shard.Damaged = true
	f.noteLostEnd(directory, e.withIdentities().losses[0])
	return nil
}

func lostEndLoss(id ashlar.ShardID, bucket string) string {
	return fmt.Sprintf("shard %d: the journal lacks a split or move of bucket %s, so its end is lost", id, bucket)
}

func (f *Findings) noteLostEnd(sh *Shard, loss string) {
	sh.Damaged, sh.Exact, sh.losses, f.Losses = true, false, append(sh.losses, loss), append(f.Losses, loss)
}

// startsRepair reports whether the splits that involve a shard are repaired, whatever other journals show.
func (sh Shard) startsRepair() bool { return sh.Damaged || sh.Shard == 0 && sh.fork != nil }

// slotEnds returns the slots that have had a split, by bucket. It leaves out journals that may lack a change.
// Unread are the shards of those, unless their examination has found that already.
func (f *Findings) slotEnds(ctx context.Context) (_ map[ashlar.BucketID]map[place]slotEnd, unread []ashlar.ShardID, err error) {
	var ids []ashlar.ShardID
	for id := range ashlar.ShardID(len(f.Map.Shards)) {
		if sh := f.shard(id); sh == nil || !sh.startsRepair() {
			ids = append(ids, id)
		}
	}
	byShard := make([]map[row.Slot]slotEnd, len(f.Map.Shards))
	unread, err = f.readEvidence(ctx, ids, func(j *journalread.Shard) bool {
		if !isWhole(j) {
			return false
		}
		slots, err := readSlotEnds(ctx, j)
		if err == nil {
			byShard[j.ID] = slots
		}
		return err == nil
	})
	all := map[ashlar.BucketID]map[place]slotEnd{}
	for shard, slots := range byShard {
		for slot, end := range slots {
			if all[slot.Bucket] == nil {
				all[slot.Bucket] = map[place]slotEnd{}
			}
			all[slot.Bucket][place{ashlar.ShardID(shard), slot}] = end
		}
	}
	return all, unread, err
}

func readSlotEnds(ctx context.Context, j *journalread.Shard) (map[row.Slot]slotEnd, error) {
	// Most slots never get a guard, and are not kept. In the checkpoint, the guards precede the other rows that matter.
	slots := map[row.Slot]slotEnd{}
	err := j.EachChange(ctx, func(_ int, key, _ []byte) error {
		if slot, _, ok := row.CutHeader(key); ok && key[0] == row.KindGuard {
			slots[slot] = slotEnd{}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = replay(ctx, j, func(c rowChange) error {
		slot, _, ok := row.CutHeader(c.Key)
		end, guarded := slots[slot]
		written := c.Value != nil
		switch guard, isGuard := row.GuardOf(c.Key); {
		case !ok, !guarded && c.Key[0] != row.KindGuard:
			return nil
		case c.Key[0] == row.KindOpen:
			end.open = written
		case c.Key[0] == row.KindObject:
			end.filled = end.filled || written
		case c.Key[0] != row.KindGuard:
			return nil
		case isGuard && written:
			if end.guards == nil {
				end.guards = map[uint64]bool{}
			}
			end.guards[guard] = true
		case isGuard:
			delete(end.guards, guard)
		default:
			if progress := copyProgress(c); progress != nil {
				end.dismissed, end.copying = isDismissed(progress), 0
				if progress.Stage != row.Copy_CLOSED {
					end.copying = lastGuard(c.Key)
				}
			}
		}
		slots[slot] = end
		return nil
	})
	maps.DeleteFunc(slots, func(_ row.Slot, end slotEnd) bool { return len(end.guards) == 0 })
	return slots, err
}

// outdatedBucket returns the name of a bucket whose slots are further than the directory, or nothing.
func outdatedBucket(ctx context.Context, directory *journalread.Shard, slots map[ashlar.BucketID]map[place]slotEnd) (string, error) {
	buckets, splits := map[string]*row.Bucket{}, map[string]*row.Relocation{}
	err := replay(ctx, directory, func(c rowChange) error {
		switch c.Key[0] {
		case row.KindBucket:
			name, b := string(c.Key[1:]), &row.Bucket{}
			delete(buckets, name)
			if c.Value != nil && row.Decode(c.Key, c.Value, b) == nil && len(b.Id) == len(ashlar.BucketID{}) && slots[ashlar.BucketID(b.Id)] != nil {
				buckets[name] = b
			}
		case row.KindRelocation:
			delete(splits, string(c.Key))
			if _, op := relocation(c); op != nil {
				splits[string(c.Key)] = op
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	running := map[string][]*row.Relocation{}
	for _, op := range splits {
		running[op.Bucket] = append(running[op.Bucket], op)
	}
	for _, name := range slices.Sorted(maps.Keys(buckets)) {
		if b := buckets[name]; b.State == row.Bucket_ACTIVE && isOutdated(b, running[name], slots[ashlar.BucketID(b.Id)]) {
			return name, nil
		}
	}
	return "", nil
}

// isOutdated reports whether a partition has left the slot that a record names, or serves in a later one. No crash
// leaves that, except in a switch whose source is fenced and not purged. An earlier slot that still serves shows
// only that its own journal has lost the fence.
func isOutdated(b *row.Bucket, running []*row.Relocation, slots map[place]slotEnd) bool {
	layout, err := row.PartitioningOf(b)
	if err != nil {
		return false
	}
	at := func(p *row.Partition) place {
		return place{ashlar.ShardID(p.Shard), row.Slot{Bucket: ashlar.BucketID(b.Id), Slot: uint8(p.Slot)}}
	}
	rest := maps.Clone(slots)
	var targets []uint64 // their guards
	for _, op := range running {
		successors := op.Targets
		if op.Successor != nil {
			successors = []*row.Partition{op.Successor.Joined(op.Source, op.SuccessorGuard)}
		}
		for _, t := range successors {
			targets = append(targets, t.Guard)
		}
		if op.Phase != row.Relocation_SWITCHING {
			continue
		}
		if source, known := slots[at(op.Source)]; known && (!source.open || source.holds(op.LoggedGuard)) {
			continue
		}
		delete(rest, at(op.Source))
		for _, t := range successors {
			delete(rest, at(t))
		}
	}
	for _, p := range layout.Partitions {
		if end, known := rest[at(p)]; known && !end.holds(p.Guard) && !end.precedes(p.Guard) {
			return true
		}
		delete(rest, at(p))
	}
	isLater := func(guard uint64) bool { return guard > b.Layout || slices.Contains(targets, guard) }
	return slices.ContainsFunc(slices.Collect(maps.Values(rest)), func(end slotEnd) bool { return end.holdsAny(isLater) && end.filled && !end.dismissed })
}
