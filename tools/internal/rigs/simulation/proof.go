package simulation

// How far the disks have a shard's journal. The checker learns that from the headers of the stripes,
// without the recovery's reader.

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/segment"
)

// journalStripe is what the model knows of a stripe of the journal.
type journalStripe struct {
	ashlar.Stripe
	journal.Stream
	written time.Time
	deleted bool // by the cluster; the snapshot of a device may still have it
	// place is its number in a stream of changes, and otherwise its offset. The next stripe has the place next.
	place, next uint64
	header      *stripeHeader // nil until a piece with it was stored
}

// stripeHeader has the fields that link the stripes. Package journal describes them.
type stripeHeader struct {
	last              bool
	parent, parentEnd uint64
	time              time.Time
}

// noteJournal records a piece of a checkpoint, of changes or of a map.
func (m *model) noteJournal(r *segment.Record) {
	stream, ok := journal.ParseKey(r.Owner.Key)
	if !ok || !r.Stripe.IsJournal() {
		return
	}
	j := m.journal[r.Stripe]
	if j == nil {
		j = &journalStripe{Stripe: ashlar.Stripe{ID: r.Stripe, Code: r.Code}, Stream: stream, written: time.Now()}
		j.place, j.next = r.Owner.Offset, r.Owner.Offset+uint64(r.StripeBytes)
		if stream.Kind == journal.Changes {
			j.place, j.next = uint64(r.Owner.Part), uint64(r.Owner.Part)+1
		}
		m.journal[r.Stripe] = j
	}
	b, le := r.Data, binary.LittleEndian
	if (r.Piece == 0 || r.Code.K == 1) && len(b) >= journal.HeaderBytes {
		j.header = &stripeHeader{
			last: b[1]&2 != 0, parent: le.Uint64(b[22:]), parentEnd: uint64(le.Uint32(b[30:])), time: time.Unix(0, int64(le.Uint64(b[50:]))),
		}
	}
}

// proof is what the disks show of one shard's journal.
type proof struct {
	// until is the time up to which a checkpoint and the changes after it can be read; zero without a checkpoint.
	until time.Time
	// whole says that no disk has a piece of anything later.
	whole bool
}

// streams has the stripes of which a disk has any piece, by their place. Those that cannot be read are nil.
type streams map[journal.Stream]map[uint64]*journalStripe

// prove follows a shard's newest session back to a checkpoint, and then its changes forward.
func (e *evidence) prove(shard ashlar.ShardID) proof {
	all, newest := streams{}, uint64(0)
	for j, n := range e.journal {
		if j.Shard != shard {
			continue
		}
		if all[j.Stream] == nil {
			all[j.Stream] = map[uint64]*journalStripe{}
		}
		newest, all[j.Stream][j.place] = max(newest, j.Session), nil
		if n >= int(j.Code.K) && j.header != nil {
			all[j.Stream][j.place] = j
		}
	}
	return all.prove(journal.Stream{Kind: journal.Changes, Shard: shard, Session: newest}, math.MaxUint64)
}

// prove is for one session, of whose changes the stripes before end count.
func (all streams) prove(changes journal.Stream, end uint64) (p proof) {
	var from uint64
	for name, stripes := range all {
		if name.Kind != journal.Checkpoint || name.Session != changes.Session || name.Number > end || name.Number < from {
			continue
		}
		j := stripes[0]
		for j != nil && !j.header.last {
			j = stripes[j.next]
		}
		if j != nil {
			p, from = proof{j.header.time, true}, name.Number
		}
	}
	stripes := all[changes]
	if first := stripes[0]; !p.whole && first != nil && first.header.parent != 0 {
		p = all.prove(journal.Stream{Kind: journal.Changes, Shard: changes.Shard, Session: first.header.parent}, first.header.parentEnd)
	}
	if !p.whole {
		return p
	}
	for ; from < end && stripes[from] != nil; from++ {
		if h := stripes[from].header; h.last {
			p.until = h.time
		}
	}
	if end != math.MaxUint64 { // the next session says how many there are
		p.whole = from == end
	} else {
		p.whole = !slices.ContainsFunc(slices.Collect(maps.Keys(stripes)), func(place uint64) bool { return place >= from })
	}
	return p
}
