package journalread

// Changes or a checkpoint that the disks have lost may still be in a replica, even in one that is
// older than the end of the journal. Its rows then take the place of the checkpoint. Without either,
// the changes alone still have the rows that they wrote.

import (
	"context"
	"math"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

// Replica is the state of a shard at a mark.
type Replica struct {
	Mark journal.Mark
	// Rows calls fn for each row, until that fails.
	Rows func(fn func(meta.Row) error) error
}

// After returns the shard that results from a replica and the changes that follow it. It returns nil
// unless the newest session continues the replica's history.
func (s *Set) After(ctx context.Context, id ashlar.ShardID, v Replica) *Shard {
	w, later, session, end := s.walkBack(ctx, id, v.Mark.Session)
	if w == nil || session != v.Mark.Session {
		return nil
	}
	sh := w.sh
	sh.replica, sh.base = &v, journal.Stream{Shard: id, Session: session}
	base := Checkpoint{Index: v.Mark.Index, Written: time.Unix(0, int64(session)).UTC()} // a session is named by its time
	records := w.scan(sh.base, 0, end)
	// Leave out the records that the replica has already.
	for i, r := range slices.Backward(records) {
		if r.err == nil && r.header.To <= base.Index {
			base.Written = r.header.Time
			sh.witnessed = r.header.Witnessed
			records = records[i+1:]
			break
		}
	}
	records = append(records, later...)
	if i := slices.IndexFunc(records, func(r record) bool { return r.err == nil }); i >= 0 && records[i].header.From < base.Index {
		records[i].header.From = base.Index // the replica has a part of this record, which is no gap
	}
	sh.Checkpoints = []Checkpoint{base}
	sh.follow(records)
	w.findAccess()
	if _, forked := sh.Lineage().Fork(v.Mark); forked || w.newer != nil || ctx.Err() != nil {
		return nil
	}
	sh.findWitness()
	return sh
}

// Remains returns the changes of a shard's newest history without a checkpoint, or nil if none can be read.
// Its Rows with SkipGaps are those that they write.
func (s *Set) Remains(ctx context.Context, id ashlar.ShardID) *Shard {
	w, records, _, _ := s.walkBack(ctx, id, 0)
	if w == nil {
		return nil
	}
	w.sh.Checkpoints = []Checkpoint{{}}
	w.sh.follow(records)
	w.findAccess()
	if len(w.sh.records) == 0 || w.newer != nil {
		return nil
	}
	return w.sh
}

// walkBack collects the records of the sessions after oldest, as far back as these continue each other.
// It returns the session at which it has stopped, and how many stripes of that count.
func (s *Set) walkBack(ctx context.Context, id ashlar.ShardID, oldest uint64) (w *walk, records []record, session, end uint64) {
	names := s.names(func(n journal.Stream) bool { return n.Kind != journal.Map && n.Shard == id })
	if len(names) == 0 {
		return nil, nil, 0, 0
	}
	w = &walk{ctx: ctx, names: names, sh: &Shard{ID: id, set: s, newest: names[0].Session}}
	for session, end = w.sh.newest, math.MaxUint64; session > oldest; {
		own := w.scan(journal.Stream{Shard: id, Session: session}, 0, end)
		records = append(own, records...)
		switch i := slices.IndexFunc(own, func(r record) bool { return r.err == nil }); {
		case i >= 0 && own[i].header.Parent != 0 && own[i].header.Parent < session:
			session, end = own[i].header.Parent, uint64(own[i].header.ParentEnd)
		case i < 0 && end == math.MaxUint64: // it ended before its first record was complete
			session = w.before(session)
		default:
			return w, records, session, end
		}
	}
	return w, records, session, end
}

// End returns the log index of the last change that can be read. It is beyond Index if there are gaps.
func (sh *Shard) End() uint64 {
	if len(sh.records) == 0 {
		return sh.Index
	}
	return sh.records[len(sh.records)-1].header.To
}

// BaseSession returns the session of the checkpoint, or of the replica in its place.
func (sh *Shard) BaseSession() uint64 { return sh.base.Session }

// EndSession returns the session that has written End.
func (sh *Shard) EndSession() uint64 {
	if len(sh.records) == 0 {
		return sh.base.Session
	}
	return sh.records[len(sh.records)-1].stream.Session
}

// addTo adds the rows that a checkpoint would have.
func (v *Replica) addTo(changes Sorter) error {
	return v.Rows(func(r meta.Row) error {
		if !journal.Covers(r.Key) {
			return nil
		}
		return changes.Add(r.Key, append([]byte{}, r.Value...))
	})
}
