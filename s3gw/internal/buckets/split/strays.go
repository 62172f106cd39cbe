package split

// After a recovery, objects can be in slots that the bucket's record does not name.

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Stray is such a slot. Its GuardID is that of its last copy, and the highest number if a gap has all of that.
type Stray struct {
	metadb.Place
	// Serves says that it would take the writes of a gateway whose record names it. No sound source does.
	Serves bool
	// Counted says that its last copy has come far enough to add the rows to the counters.
	Counted bool
	// Successor is set if the slot has no sign of a copy, but the record seems to have forgotten a merge into it.
	Successor *row.Partition
	// paired: versions may have come from another site.
	paired bool
}

// Inherited reports whether the row of a version in the slot of a Successor shows a forgotten merge: it is outside
// the range, and newer than the partition's arrival, unlike what an earlier partition may have left there.
// A version from another cluster has the time of its source, so it counts in any case: to bring back a deleted
// version, which the recovery reports, is better than to lose one.
func (s Stray) Inherited(r *meta.Row) bool {
	key, _, _ := row.UserKey(r.Key)
	p := s.Successor
	if p.InRange(key) || len(p.Former) == 0 {
		return false
	}
	m, err := rowconv.DecodeObject(r)
	if err != nil {
		return false
	}
	foreign := s.paired || m.Replication.GetReplica() || m.Replication.GetImported()
	return foreign || m.ModifiedNs > p.Former[len(p.Former)-1].UntilNs
}

// ForgottenSuccessors returns the partitions of a shard that have such rows. One gap can have all steps of a merge,
// and leave the later writes to the successor.
func (s *Splitter) ForgottenSuccessors(ctx context.Context, b *catalog.Bucket, shard ashlar.ShardID) (successors []Stray, err error) {
	wasPaired := sync.OnceValues(func() (bool, error) { return s.wasPaired(ctx, shard) })
	for number, p := range b.Layout.Partitions {
		pt := b.Partition(number)
		if pt.Shard != shard || !p.HasRange() {
			continue
		}
		successor := Stray{Place: pt.Place, Counted: true, Successor: p}
		if successor.paired, err = wasPaired(); err != nil {
			return nil, err
		}
		found, err := s.hasInherited(ctx, pt, successor)
		if err != nil && err != storeerr.ErrPartitionMoved {
			return nil, err
		}
		if found {
			successors = append(successors, successor)
		}
	}
	return successors, nil
}

// wasPaired also asks the directory, because the shard may have lost its gate in a gap.
func (s *Splitter) wasPaired(ctx context.Context, shard ashlar.ShardID) (bool, error) {
	for _, asked := range []ashlar.ShardID{shard, metadb.DirectoryShard} {
		if g, err := s.Catalog.Gates.Read(ctx, asked); g.Mode != writegate.Absent || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

func (s *Splitter) hasInherited(ctx context.Context, pt metadb.Partition, successor Stray) (bool, error) {
	p := successor.Successor
	var outside []meta.ScanRequest
	if len(p.From) > 0 {
		outside = append(outside, objectsIn(pt, nil, p.From))
	}
	if len(p.To) > 0 {
		outside = append(outside, objectsIn(pt, p.To, nil))
	}
	for _, req := range outside {
		for r, err := range s.DB.In(pt).Rows(ctx, req) {
			if err != nil || successor.Inherited(&r) {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// slotState is what the rows of a slot say about its splits.
type slotState struct {
	// used: guard 0 is dropped. guarded: another one holds.
	used, guarded bool
	// marked: it has a marker. counted: it has counters, which a purge deletes before that.
	marked, counted bool
	// copy is the last one into the slot, or nil.
	copy      *row.Copy
	copyGuard uint64
}

func (s slotState) serves() bool { return s.marked && (!s.used || s.guarded) }

func isRetired(key []byte) bool {
	slot, _, _ := row.CutHeader(key)
	return len(key) == len(slot.Retired(0)) && bytes.HasPrefix(key, slot.Retired(0)[:row.HeaderBytes+1])
}

func (s *Splitter) readSlot(ctx context.Context, at metadb.Place) (state slotState, err error) {
	err = s.DB.EachRow(ctx, at.Shard, at.Header(row.KindGuard), func(r *meta.Row) error {
		switch guard, isGuard := row.GuardOf(r.Key); {
		case isGuard:
			state.used, state.guarded = state.used || guard == 0, state.guarded || guard != 0
		case len(r.Key) == len(at.Copy(0)) && bytes.HasPrefix(r.Key, at.Copies()):
			state.copy, state.copyGuard = &row.Copy{}, binary.BigEndian.Uint64(r.Key[len(at.Copies()):])
			return row.Decode(r.Key, r.Value, state.copy)
		}
		return nil
	})
	if err != nil {
		return state, err
	}
	counters, err := s.DB.Scan(ctx, at.Shard, metadb.Under(at.Header(row.KindCounter), 1))
	if err != nil {
		return state, err
	}
	unmarked, err := s.lacksMarkers(ctx, metadb.Partition{Place: at})
	state.marked, state.counted = !unmarked, len(counters.Rows) > 0
	return state, err
}

// Strays returns the slots on a shard that have objects, and that neither the bucket's record nor a split
// needs. It leaves out those that were given to Dismiss, and those whose purge has begun: their split was
// cancelled or their partition has moved on, so what a gap has left of their rows may have been deleted since.
func (s *Splitter) Strays(ctx context.Context, b *catalog.Bucket, shard ashlar.ShardID) (strays []Stray, err error) {
	objects := append([]byte{row.KindObject}, b.ID[:]...)
	for start, end := objects, row.Successor(objects); bytes.Compare(start, end) < 0; {
		page, err := s.DB.Scan(ctx, shard, meta.ScanRequest{Start: start, End: end, Limit: 1, KeysOnly: true})
		if err != nil {
			return nil, err
		}
		if len(page.Rows) == 0 {
			break
		}
		slot, _, _ := row.CutHeader(page.Rows[0].Key)
		start = row.Successor(slot.Header(row.KindObject))
		at := metadb.Place{Slot: slot, Shard: shard}
		state, err := s.readSlot(ctx, at)
		at.GuardID = state.copyGuard
		switch {
		case err != nil:
			return nil, err
		case string(state.copy.GetCursor()) == incompleteCopy:
			continue
		case state.marked, state.copy != nil && state.copy.Stage != row.Copy_CLOSED:
		case state.counted, state.copy == nil && !state.used: // a gap has its copy, so it has only the later writes
			at.GuardID = math.MaxUint64
		default:
			continue
		}
		strays = append(strays, Stray{Place: at, Serves: state.serves(), Counted: state.copy.GetStage() >= row.Copy_FOLLOWING})
	}
	if len(strays) == 0 {
		return nil, nil
	}
	// A sound target is first in its split, and then in the record. So they are read in that order.
	running, err := s.RunningIn(ctx, b.ID)
	if err != nil {
		return nil, err
	}
	fresh, err := s.Catalog.Read(ctx, b.Name)
	if err != nil || !fresh.Exists() || fresh.ID != b.ID {
		return nil, err
	}
	return slices.DeleteFunc(strays, func(stray Stray) bool {
		needs := func(op *Operation) bool { return op.Phase != row.Relocation_CLEANING && op.occupies(stray.Place) }
		names := func(pt metadb.Partition) bool { // a later copy has brought other keys than the record says
			return pt.Shard == stray.Shard && pt.Slot == stray.Slot && pt.GuardID >= stray.GuardID
		}
		return slices.ContainsFunc(running, needs) || slices.ContainsFunc(fresh.Partitions(), names)
	}), nil
}

// Dismiss notes that the objects of a stray are in the bucket again. Its rows stay.
func (s *Splitter) Dismiss(ctx context.Context, stray Stray) error {
	closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED, Cursor: []byte(incompleteCopy)})
	if err != nil {
		return err
	}
	return s.DB.Commit(ctx, stray.Shard, &meta.Txn{Puts: []meta.Put{{Key: stray.Copy(stray.GuardID), Value: closed}}})
}
