package journalread

// The disks can hold two histories of a shard (see journal.Lineage). Set.Shard reads the one with the
// newest session. These methods select and read the other.

import (
	"bufio"
	"bytes"
	"context"
	"maps"
	"math"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

// Sessions returns the sessions of a shard that have any piece, oldest first.
func (s *Set) Sessions(id ashlar.ShardID) []uint64 {
	found := map[uint64]bool{}
	for name := range s.streams {
		if name.Shard == id {
			found[name.Session] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// SameStripes reports whether another set lists the same stripes of a shard.
func (s *Set) SameStripes(other *Set, id ashlar.ShardID) bool {
	ofShard := func(name journal.Stream) bool { return name.Shard == id }
	for _, name := range slices.Concat(s.names(ofShard), other.names(ofShard)) {
		if !maps.EqualFunc(s.streams[name], other.streams[name], func(a, b *stripe) bool { return a.id == b.id }) {
			return false
		}
	}
	return true
}

// Reach returns the highest log index that can be read at the end of a session's streams, or 0.
func (s *Set) Reach(ctx context.Context, id ashlar.ShardID, session uint64) (index uint64) {
	for _, name := range s.names(func(n journal.Stream) bool { return n.Shard == id && n.Session == session }) {
		for _, at := range slices.Backward(slices.Sorted(maps.Keys(s.streams[name]))) {
			if header, err := s.streams[name][at].readHeader(ctx); err == nil {
				index = max(index, header.To)
				break
			}
		}
	}
	return index
}

// Seen is like Reach, but also counts stripes that have too few pieces to be read, if one has the header.
// A host that compares its disks with the lineage counts those too, so a recovery's horizon must cover them.
func (s *Set) Seen(ctx context.Context, id ashlar.ShardID, session uint64) (index uint64) {
	for _, name := range s.names(func(n journal.Stream) bool { return n.Shard == id && n.Session == session }) {
		for _, at := range slices.Backward(slices.Sorted(maps.Keys(s.streams[name]))) {
			if to, ok := s.streams[name][at].index(ctx); ok {
				index = max(index, to)
				break
			}
		}
	}
	return index
}

// index returns Header.To from a piece that begins with the header.
func (st *stripe) index(ctx context.Context) (uint64, bool) {
	for _, p := range st.pieces {
		if st.code.K > 1 && p.index > 0 {
			break
		}
		if b, err := p.read(ctx); err == nil && len(b) >= journal.HeaderBytes {
			return journal.IndexOf(b), true
		}
	}
	header, err := st.readHeader(ctx)
	return header.To, err == nil
}

// Select returns a Set with only those sessions of one shard for which keep is true.
func (s *Set) Select(id ashlar.ShardID, keep func(session uint64) bool) *Set {
	some := &Set{streams: map[journal.Stream]stream{}, witnesses: s.witnesses, bypasses: map[journal.Stream]uint32{}, keys: s.keys}
	for name, part := range s.bypasses {
		if name.Shard == id && keep(name.Session) {
			some.bypasses[name] = part
		}
	}
	for _, r := range s.revocations {
		if keep(r.session) {
			some.revocations = append(some.revocations, r)
		}
	}
	for name, stripes := range s.streams {
		if name.Shard == id && keep(name.Session) {
			some.streams[name] = stripes
		}
	}
	return some
}

// Changes returns the readable records that end after a log index, without a checkpoint. Its Rows with
// SkipGaps are those that the records write.
func (s *Set) Changes(ctx context.Context, id ashlar.ShardID, after uint64) *Shard {
	w := &walk{ctx: ctx, sh: &Shard{ID: id, set: s}}
	for _, session := range s.Sessions(id) {
		for _, r := range w.scan(journal.Stream{Shard: id, Session: session}, 0, math.MaxUint64) {
			if r.err == nil && r.header.To > after {
				w.sh.records = append(w.sh.records, r)
				w.sh.newest = session
			}
		}
	}
	w.sh.Records = len(w.sh.records)
	return w.sh
}

// Newest returns the number of the newest session.
func (sh *Shard) Newest() uint64 { return sh.newest }

var lineageKey = journal.LineageKey()

func isLineage(key []byte) bool { return bytes.Equal(key, lineageKey) }

// Lineage returns the newest lineage in the shard's journal. Each checkpoint has that row, and so does the
// first record of each session.
func (sh *Shard) Lineage() journal.Lineage {
	for _, r := range slices.Backward(sh.records) {
		if r.lineage != nil {
			return journal.DecodeLineage(r.lineage)
		}
	}
	return journal.DecodeLineage(sh.lineage)
}

// lineageIn returns the value of that row in the bytes of a record, or nil.
func lineageIn(record []byte) (lineage []byte) {
	eachRowIn(record, func(key, value []byte) {
		if lineage == nil && isLineage(key) {
			lineage = value
		}
	})
	return lineage
}

// eachRowIn calls fn for the rows in the bytes of a record, as far as they can be decoded.
func eachRowIn(record []byte, fn func(key, value []byte)) {
	for rows := bufio.NewReader(bytes.NewReader(record)); ; {
		key, value, err := journal.ReadRow(rows)
		if err != nil {
			return
		}
		fn(key, value)
	}
}
