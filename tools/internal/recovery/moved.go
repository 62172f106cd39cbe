package recovery

// A split copies objects to its targets and then purges its source. If a gap has the copy, the objects are in
// neither, however old they are. But the journal of the source has their rows until its next checkpoint, even
// if that shard is not recovered. So the versions that have left a slot are taken from there, unless a later
// place shows what became of them.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/journalread"
)

// place is a slot on a shard.
type place struct {
	Shard ashlar.ShardID `json:"shard"`
	Slot  row.Slot       `json:"slot"`
}

// purge is a range of the numbers of a shard's changes. In it, a slot's deletes are not those of clients.
type purge struct {
	from, to int
	// sure says that a purge is known to run. Otherwise the slot has had no write since a gap.
	sure bool
	// cancelled says that the slot was a target which never served.
	cancelled bool
}

// slotHistory is what a journal tells of the splits in one slot.
type slotHistory struct {
	gaps   int // before its last change
	purges []purge
	// open is the purge that has not ended, or nil. While the slot is fenced, no write ends it.
	open   *purge
	fenced bool
	// emptied says that objects were deleted in that purge.
	emptied bool
	// copyGuard is that of the last copy into the slot, and copying says that this goes on after the last gap.
	copyGuard uint64
	copying   bool
	// holed says that a gap follows the beginning of that copy. Whole are the guards that the slot got without one.
	holed bool
	whole []uint64
}

// reach is called before each change, and at the end of the journal.
func (h *slotHistory) reach(number, gaps int) {
	if gaps == h.gaps {
		return
	}
	if h.open == nil { // the gap may have the fence
		h.open = &purge{from: number}
	} else if !h.open.sure {
		h.open.sure = h.emptied
	}
	h.gaps, h.holed, h.fenced, h.copying = gaps, true, false, false
}

func (h *slotHistory) note(c rowChange) {
	h.reach(c.number, c.gaps)
	slot, _, _ := row.CutHeader(c.Key)
	switch {
	case isRetired(c.Key):
		if h.open == nil {
			h.open = &purge{from: c.number}
		}
		// A source is retired under the guard of its redo log, and a target under that of its copy.
		h.open.sure, h.open.cancelled, h.fenced = true, bytes.Equal(c.Key, slot.Retired(h.copyGuard)), c.Value != nil
		return
	case c.Value == nil:
		h.emptied = h.emptied || h.open != nil && c.Key[0] == row.KindObject
		return
	case h.open != nil && !h.fenced: // a client's delete writes a counter, and a purge writes nothing
		if h.open.to = c.number; h.open.sure {
			h.purges = append(h.purges, *h.open)
		}
		h.open, h.emptied = nil, false
	}
	var progress row.Copy
	if guard, ok := row.GuardOf(c.Key); ok && c.Key[0] == row.KindGuard && guard != 0 && !h.holed {
		h.whole = append(h.whole, guard)
	} else if len(c.Key) == len(slot.Copy(0)) && bytes.HasPrefix(c.Key, slot.Copies()) && row.Decode(c.Key, c.Value, &progress) == nil {
		h.copyGuard, h.copying = binary.BigEndian.Uint64(c.Key[len(slot.Copies()):]), progress.Stage != row.Copy_CLOSED
		h.holed = h.holed && (progress.Stage != row.Copy_ROWS || len(progress.Cursor) > 0)
	}
}

// purgeAt returns the purge that a change is part of, or nil.
func (h *slotHistory) purgeAt(number int) *purge {
	if h.open != nil && number >= h.open.from {
		return h.open
	}
	if i := slices.IndexFunc(h.purges, func(p purge) bool { return p.from <= number && number < p.to }); i >= 0 {
		return &h.purges[i]
	}
	return nil
}

// movedJournal is the journal of a shard. Gaps counts a lost end too.
type movedJournal struct {
	*journalread.Shard
	gaps int
}

// movedVersions searches the journals of all shards.
type movedVersions struct {
	journals map[ashlar.ShardID]movedJournal
	slots    map[place]*slotHistory
	// moving has the buckets of which a journal shows any step of a split.
	moving map[ashlar.BucketID]bool
	// found has the result. The key of a version ends with its shard, because slots on two shards can have one number.
	found journalread.Sorter
}

// movedJournals returns the journals that can be read. Those of shards that are not recovered matter only after a split.
func (f *Findings) movedJournals(ctx context.Context) (map[ashlar.ShardID]movedJournal, error) {
	all := make([]movedJournal, len(f.Map.Shards))
	err := eachShard(ctx, len(all), func(i int) error {
		j, sh := &all[i], f.shard(ashlar.ShardID(i))
		if sh != nil || f.Map.PartitionsMoved {
			j.Shard = f.journalOf(ctx, ashlar.ShardID(i))
		}
		if j.Shard != nil {
			j.gaps = len(j.Gaps)
		}
		if sh != nil && sh.Damaged {
			j.gaps = max(j.gaps, 1)
		}
		return context.Cause(ctx)
	})
	journals := map[ashlar.ShardID]movedJournal{}
	for _, j := range all {
		if j.Shard != nil {
			journals[j.ID] = j
		}
	}
	return journals, err
}

// findMoved notes in p what it has learned of the slots, and calls save with the versions and their manifests
// if any bucket has had a split.
func (f *Findings) findMoved(ctx context.Context, p *repair, save func(rowSource) error) (err error) {
	opt := journalread.Options{TempDir: f.opt.TempDir, FS: f.opt.FS}
	v := &movedVersions{slots: map[place]*slotHistory{}, moving: map[ashlar.BucketID]bool{}, found: journalread.NewSorter(opt)}
	changes := byKey{journalread.NewSorter(opt)}
	defer func() { err = errors.Join(err, v.found.Close(), changes.Close()) }()
	if v.journals, err = f.movedJournals(ctx); err != nil {
		return err
	}
	if err := v.replayAll(ctx, v.noteSlot); err != nil || len(v.moving) == 0 {
		return err
	}
	v.endSlots(p)
	err = v.replayAll(ctx, func(c rowChange) error {
		slot, _, _ := row.CutHeader(c.Key)
		switch h := v.slots[place{c.shard, slot}]; {
		case h == nil:
			return nil
		case h.open == nil && len(h.purges) == 0: // nothing has left it
			if c.inCheckpoint && v.journals[c.shard].gaps == 0 { // most rows of a cluster, and it lacks none
				return nil
			}
		case c.Key[0] == row.KindManifest && c.Value != nil:
			return v.found.Add(c.Key, c.Value)
		}
		return changes.add(c)
	})
	if err == nil {
		err = changes.each(v.examine)
	}
	if err != nil {
		return err
	}
	p.HasRows = true
	return save(v.found.Each)
}

func (v *movedVersions) replayAll(ctx context.Context, fn func(rowChange) error) error {
	for _, id := range slices.Sorted(maps.Keys(v.journals)) {
		if err := replay(ctx, v.journals[id].Shard, fn); err != nil {
			return err
		}
	}
	return nil
}

// noteSlot is the first pass.
func (v *movedVersions) noteSlot(c rowChange) error {
	slot, _, ok := row.CutHeader(c.Key)
	switch kind, b := c.Key[0], splitBucket(c); {
	case b != nil:
		v.moving[ashlar.BucketID(b.Id)] = true
	case ok && (kind == row.KindGuard || kind == row.KindCounter || kind == row.KindObject):
		at := place{c.shard, slot}
		if v.slots[at] == nil {
			v.slots[at] = &slotHistory{}
		}
		if v.slots[at].note(c); kind == row.KindGuard {
			v.moving[slot.Bucket] = true
		}
	}
	return nil
}

// endSlots follows the first pass. It forgets the slots of buckets that have not moved.
func (v *movedVersions) endSlots(p *repair) {
	for at, h := range v.slots {
		if !v.moving[at.Slot.Bucket] {
			delete(v.slots, at)
			continue
		}
		h.reach(math.MaxInt, v.journals[at.Shard].gaps)
		p.Slots = append(p.Slots, repairSlot{at, h.whole, h.open != nil && (h.open.sure || h.emptied)})
	}
}

// examine is given the changes of one object key.
func (v *movedVersions) examine(changes []rowChange) error {
	slots := map[place]*keyInSlot{}
	for _, c := range changes {
		slot, _, _ := row.CutHeader(c.Key)
		at := place{c.shard, slot}
		if slots[at] == nil {
			slots[at] = &keyInSlot{history: v.slots[at], journal: v.journals[c.shard], rows: map[string]rowChange{}}
		}
		slots[at].note(c)
	}
	all := slices.Collect(maps.Values(slots))
	for at, k := range slots {
		for _, r := range k.left() {
			key := olderKey(r.Key, r.Value)
			if key == nil || slices.ContainsFunc(all, func(other *keyInSlot) bool { return other.settles(r) }) {
				continue
			}
			if err := v.found.Add(binary.BigEndian.AppendUint32(key, uint32(at.Shard)), r.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// cutMoved returns the row of a version that movedVersions has found, and where it was.
func cutMoved(r meta.Row) (meta.Row, place) {
	end := len(r.Key) - 4
	slot, _, _ := row.CutHeader(r.Key)
	return meta.Row{Key: r.Key[:end], Value: r.Value}, place{ashlar.ShardID(binary.BigEndian.Uint32(r.Key[end:])), slot}
}

// keyInSlot follows the rows of one object key in one slot.
type keyInSlot struct {
	history *slotHistory
	journal movedJournal
	rows    map[string]rowChange
	// purged are the rows that purges have deleted, and changes the others since the last of them.
	purged  []meta.Row
	changes []rowChange
}

func (k *keyInSlot) note(c rowChange) {
	was, existed := k.rows[string(c.Key)]
	if p := k.history.purgeAt(c.number); p != nil && c.Value == nil {
		if k.changes = nil; existed && !p.cancelled {
			k.purged = append(k.purged, was.Row)
		}
	} else {
		k.changes = append(k.changes, c)
	}
	if c.Value == nil {
		delete(k.rows, string(c.Key))
		return
	}
	if existed && isCurrent(c.Key) && was.gaps < c.gaps {
		if old, _ := displaced(c.Key, was.Value, object(c.Row)); old != nil {
			k.rows[string(old.Key)] = rowChange{Row: *old}
		}
	}
	k.rows[string(c.Key)] = c
}

// left returns the versions that were in the slot when it ceased to serve, or may have. Later rows come last.
func (k *keyInSlot) left() []meta.Row {
	rows := slices.Clone(k.purged)
	if open := k.history.open; open != nil && !open.cancelled {
		for _, key := range slices.Sorted(maps.Keys(k.rows)) {
			rows = append(rows, k.rows[key].Row)
		}
	}
	return rows
}

// settles reports whether the slot serves to the end of its journal, and shows that a version has arrived or
// is deleted. A delete counts only after the last gap, which could have the rest of a copy, and not for a version
// that is newer than the journal.
func (k *keyInSlot) settles(version meta.Row) bool {
	if k.history.open != nil || k.history.copying {
		return false
	}
	m := object(version)
	id := row.VersionID(m.Version)
	end := cmp.Or(k.journal.Last, k.journal.Until)
	return slices.ContainsFunc(k.changes, func(c rowChange) bool {
		written := object(c.Row).GetVersion()
		switch slot, _, _ := row.CutHeader(c.Key); {
		case bytes.Equal(written, id[:]): // a gap may have the replay of a later lock
			return c.gaps == k.journal.gaps || proto.Equal(object(c.Row).Lock, m.Lock)
		case c.gaps < k.journal.gaps || id.Time().After(end.Add(time.Second)):
			return false
		case isCurrent(c.Key): // it has the highest id
			return c.Value == nil || written != nil && bytes.Compare(written, id[:]) < 0
		default:
			name, _, _ := row.UserKey(c.Key)
			return c.Value == nil && bytes.Equal(c.Key, slot.OldObject(name, id))
		}
	})
}
