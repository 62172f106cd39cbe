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
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

// place is a slot on a shard.
type place struct {
	Shard ashlar.ShardID `json:"shard"`
	Slot  row.Slot       `json:"slot"`
}

// movedJournal is the journal of a shard. Gaps counts a lost end too.
type movedJournal struct {
	*journalread.Shard
	gaps int
	// imported says that the shard is recovered from it.
	imported bool
}

// movedVersions searches the journals of all shards.
type movedVersions struct {
	journals map[ashlar.ShardID]movedJournal
	slots    map[place]*slotHistory
	// moving has the buckets of which a journal shows any step of a split.
	moving map[ashlar.BucketID]bool
	// splits has those that the journal of the directory shows, by the guard of their redo log.
	splits map[bucketGuard]*row.Relocation
	// copiedUnder has that guard by those of their targets.
	copiedUnder map[bucketGuard]uint64
	// found has the result: manifests, and the rows of movedRow.
	found journalread.Sorter
}

type bucketGuard struct {
	bucket ashlar.BucketID
	guard  uint64
}

// movedJournals returns the journals that can be read, also in part, and notes the others in p. Those of shards
// that are not recovered matter only after a split.
func (f *Findings) movedJournals(ctx context.Context, p *repair) (map[ashlar.ShardID]movedJournal, error) {
	var ids []ashlar.ShardID
	for id := range ashlar.ShardID(len(f.Map.Shards)) {
		if f.shard(id) != nil || f.Map.PartitionsMoved {
			ids = append(ids, id)
		}
	}
	all := make([]movedJournal, len(f.Map.Shards))
	unread, err := f.readEvidence(ctx, ids, func(j *journalread.Shard) bool {
		m := movedJournal{Shard: j, gaps: len(j.Gaps)}
		if sh := f.shard(j.ID); sh != nil && sh.Damaged {
			m.gaps, m.imported = max(m.gaps, 1), sh.journal != nil
		}
		all[j.ID] = m
		return isWhole(j)
	})
	p.Unread = slices.DeleteFunc(unread, func(id ashlar.ShardID) bool {
		sh := f.shard(id)
		return sh != nil && sh.Damaged || !f.Map.PartitionsMoved // damage is reported already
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
	opt := journalread.Options{TempDir: f.opt.TempDir}
	v := &movedVersions{slots: map[place]*slotHistory{}, moving: map[ashlar.BucketID]bool{}, found: journalread.NewSorter(opt),
		splits: map[bucketGuard]*row.Relocation{}, copiedUnder: map[bucketGuard]uint64{}}
	changes := byKey{journalread.NewSorter(opt)}
	defer v.found.Close()
	defer changes.Close()
	if v.journals, err = f.movedJournals(ctx, p); err != nil {
		return err
	}
	if err := v.replayAll(ctx, v.noteSplit); err != nil || len(v.moving) == 0 {
		return err
	}
	if err := v.replayAll(ctx, v.noteSlot); err != nil {
		return err
	}
	v.endSlots(p)
	err = v.replayAll(ctx, func(c rowChange) error {
		slot, _, _ := row.CutHeader(c.Key)
		switch h := v.slots[place{c.shard, slot}]; {
		case h == nil:
			return nil
		case h.open == nil && len(h.purges) == 0 && h.gaps == 0: // nothing has left it
			if c.inCheckpoint { // most rows of a cluster, and it lacks none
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

// noteSplit is the first pass.
func (v *movedVersions) noteSplit(c rowChange) error {
	slot, _, ok := row.CutHeader(c.Key)
	switch kind, b := c.Key[0], splitBucket(c); {
	case b != nil:
		v.moving[ashlar.BucketID(b.Id)] = true
	case kind == row.KindRelocation:
		if bucket, op := relocation(c); op != nil {
			v.splits[bucketGuard{bucket, op.LoggedGuard}] = op
			for _, t := range op.Targets {
				v.copiedUnder[bucketGuard{bucket, t.Guard}] = op.LoggedGuard
			}
		}
	case ok && kind == row.KindGuard:
		v.moving[slot.Bucket] = true
	}
	return nil
}

// noteSlot is the second pass. Most buckets never split, so their slots take no memory.
func (v *movedVersions) noteSlot(c rowChange) error {
	slot, _, ok := row.CutHeader(c.Key)
	if kind := c.Key[0]; !ok || !v.moving[slot.Bucket] || kind != row.KindGuard && kind != row.KindCounter && kind != row.KindObject {
		return nil
	}
	at := place{c.shard, slot}
	if v.slots[at] == nil {
		v.slots[at] = newSlotHistory()
	}
	v.slots[at].note(c)
	return nil
}

// relocation returns nil unless a change writes the row of a split.
func relocation(c rowChange) (bucket ashlar.BucketID, op *row.Relocation) {
	op = &row.Relocation{}
	if copy(bucket[:], c.Key[1:]) < len(bucket) || c.Value == nil || row.Decode(c.Key, c.Value, op) != nil || op.Source == nil {
		return bucket, nil
	}
	return bucket, op
}

// endSlots follows the second pass.
func (v *movedVersions) endSlots(p *repair) {
	later := map[bucketGuard][]uint64{} // the guards that a split may give to a source, or a merge to its successor
	for at, op := range v.splits {
		if at.guard = op.Source.Guard; at.guard < min(op.LoggedGuard, op.SpareGuard) {
			later[at] = append(later[at], op.LoggedGuard, op.SpareGuard)
		}
		if at.guard = op.Successor.GetGuard(); op.Successor != nil && at.guard < min(op.SpareGuard, op.SuccessorGuard) {
			later[at] = append(later[at], op.SpareGuard, op.SuccessorGuard)
		}
	}
	for at, h := range v.slots {
		h.reach(math.MaxInt, v.journals[at.Shard].gaps)
		for i := 0; i < len(h.whole); i++ { // a source stays whole, whenever it gets these guards
			h.whole = append(h.whole, later[bucketGuard{at.Slot.Bucket, h.whole[i]}]...)
		}
		p.Slots = append(p.Slots, repairSlot{
			place: at, Whole: slices.Compact(slices.Sorted(slices.Values(h.whole))), Guard: h.lastSpan().guard,
			Purged: h.open != nil && (h.open.sure || h.emptied), Leftovers: h.gaps > 0 && v.journals[at.Shard].imported,
		})
	}
}

// examine is given the changes of one object key.
func (v *movedVersions) examine(changes []rowChange) error {
	var stays []*stay
	last := map[place]*stay{}
	for _, c := range changes {
		slot, _, _ := row.CutHeader(c.Key)
		at := place{c.shard, slot}
		h := v.slots[at]
		if end := h.nextPurge(c.number); last[at] == nil || last[at].end != end {
			last[at] = &stay{at: at, history: h, journal: v.journals[c.shard], end: end, rows: map[string]rowChange{}}
			stays = append(stays, last[at])
		}
		last[at].note(c)
	}
	for _, s := range stays {
		for _, r := range s.left() {
			moved := v.rank(s, r)
			if olderKey(r.Key, r.Value) == nil {
				continue
			}
			moved.settled = slices.ContainsFunc(stays, func(other *stay) bool { return other.settles(r.Row, moved.guard) })
			if _, kept := s.rows[string(r.Key)]; moved.settled && (!kept || r.gaps == s.journal.gaps) {
				continue
			}
			if err := v.found.Add(moved.key(r.number), r.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// rank finds out how late a row of a stay is. That of an unfinished copy is as late as those of its source before the fence.
func (v *movedVersions) rank(s *stay, r rowChange) movedRow {
	written := s.history.spanAt(r.number)
	moved := movedRow{Row: r.Row, from: s.at, guard: written.guard, sure: !written.guessed && !s.history.dismissed, remains: s.end == s.history.open}
	if written.unserved {
		logged, known := v.copiedUnder[bucketGuard{s.at.Slot.Bucket, written.guard}]
		moved.sure = moved.sure && known
		if known {
			moved.guard = logged
		}
	}
	return moved
}

// movedRow is the row of a version that movedVersions has found. A version can have one from each of its places.
type movedRow struct {
	meta.Row
	from place
	// guard is higher for a later row. Sure says that no guess is in it.
	guard uint64
	sure  bool
	// remains says that no purge of its slot is known to have ended since.
	remains bool
	// settled says that it must not be added. It is saved because a gap may have left it in its slot.
	settled bool
}

// movedSuffix ends the key of a saved movedRow. The rest names the version, in slot 0 of its bucket.
type movedSuffix struct {
	// Guard and Number are inverted, so that the latest row comes first.
	Guard, Number          uint64
	Shard                  uint32
	Slot                   uint8
	Sure, Remains, Settled bool
}

// key returns the key under which the row is saved. Number is that of its change.
func (r movedRow) key(number int) []byte {
	name, _, _ := row.UserKey(r.Key)
	key := row.Slot{Bucket: r.from.Slot.Bucket}.OldObject(name, row.VersionID(object(r.Row).Version))
	suffix := movedSuffix{^r.guard, ^uint64(number), uint32(r.from.Shard), r.from.Slot.Slot, r.sure, r.remains, r.settled}
	key, _ = binary.Append(key, binary.BigEndian, suffix) // it has a fixed size
	return key
}

// cutMoved is the inverse of movedRow.key. All rows of a version get the same key.
func cutMoved(r meta.Row) (movedRow, error) {
	var s movedSuffix
	end := max(len(r.Key)-binary.Size(s), 0)
	_, err := binary.Decode(r.Key[end:], binary.BigEndian, &s)
	slot, _, _ := row.CutHeader(r.Key)
	slot.Slot = s.Slot
	return movedRow{meta.Row{Key: r.Key[:end], Value: r.Value}, place{ashlar.ShardID(s.Shard), slot}, ^s.Guard, s.Sure, s.Remains, s.Settled}, err
}

// stay follows the rows of one object key in one slot, up to the end of a purge.
type stay struct {
	at      place
	history *slotHistory
	journal movedJournal
	// end is that purge, or nil if the slot is written after the last gap and the last purge.
	end  *purge
	rows map[string]rowChange
	// purged are the rows that the purge has deleted, and changes all the others.
	purged, changes []rowChange
}

func (s *stay) note(c rowChange) {
	was, existed := s.rows[string(c.Key)]
	if c.Value != nil || s.history.purgeAt(c.number) == nil {
		s.changes = append(s.changes, c)
	} else if existed {
		s.purged = append(s.purged, was)
	}
	if c.Value == nil {
		delete(s.rows, string(c.Key))
		return
	}
	if existed && isCurrent(c.Key) && was.gaps < c.gaps {
		if old, _ := displaced(c.Key, was.Value, object(c.Row)); old != nil {
			was.Row = *old
			s.rows[string(old.Key)] = was
		}
	}
	s.rows[string(c.Key)] = c
}

// left returns the versions that were in the slot when it ceased to serve, or may have. A gap can have an entire
// split, after which the slot serves other keys.
func (s *stay) left() []rowChange {
	return slices.DeleteFunc(slices.AppendSeq(slices.Clone(s.purged), maps.Values(s.rows)), func(r rowChange) bool {
		if s.end == nil {
			return r.gaps == s.journal.gaps
		}
		return s.end.cancelled && s.history.spanAt(r.number).unserved
	})
}

// settles reports whether the row of a version, which was written under a guard, is not needed.
//
// That is so if the version has arrived with its lock in a later place that has served: that place has it, has
// deleted it, or has left it in turn. A slot that serves to the end of its journal also counts with all that follows
// the last gap, which could have the rest of a copy. But it deletes no version that is newer than the journal.
func (s *stay) settles(version meta.Row, guard uint64) bool {
	m := object(version)
	id := row.VersionID(m.Version)
	end := cmp.Or(s.journal.Last, s.journal.Until)
	return slices.ContainsFunc(s.changes, func(c rowChange) bool {
		written, in := object(c.Row).GetVersion(), s.history.spanAt(c.number)
		isFinal := s.end == nil && c.gaps == s.journal.gaps
		switch {
		case in.unserved:
			return false
		case bytes.Equal(written, id[:]):
			return isFinal || !in.guessed && in.guard > guard && proto.Equal(object(c.Row).Lock, m.Lock)
		case !isFinal || id.Time().After(end.Add(time.Second)):
			return false
		case isCurrent(c.Key): // it has the highest id
			return c.Value == nil || written != nil && bytes.Compare(written, id[:]) < 0
		default:
			name, _, _ := row.UserKey(c.Key)
			return c.Value == nil && bytes.Equal(c.Key, s.at.Slot.OldObject(name, id))
		}
	})
}
