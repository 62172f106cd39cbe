package journalread

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

// Shard is what the journal holds of one shard.
//
// Invariants:
//   - The last of Checkpoints is intact.
//   - The first Records records form a chain of log indexes from that checkpoint to Index. Only a gap
//     keeps a record out of the chain.
//   - Sessions never go back from the checkpoint on, and none is after newest, which the recovered shard outranks.
type Shard struct {
	ID      ashlar.ShardID
	Cluster ashlar.ClusterID
	// Checkpoints are those that were examined, newest first. The last one is used.
	Checkpoints []Checkpoint
	// The journal is complete up to this log index and time. An idle shard writes nothing.
	Index uint64
	Until time.Time
	// Records of changes follow the checkpoint up to then. Bytes includes the checkpoint.
	Records int
	Bytes   uint64
	// Gaps follow Until. Last is the time of the last record that can be read.
	Gaps []Gap
	Last time.Time
	// Superseded is when a newer history began that has no checkpoint yet; zero if none did.
	Superseded time.Time
	// Witness has no copies if the writer of the last record did not keep one, or if a bypass marker contradicts it.
	Witness Witness

	set       *Set
	newest    uint64 // of all sessions
	witnessed bool
	base      journal.Stream
	replica   *Replica // in place of that checkpoint, or nil
	baseSum   []byte
	lineage   []byte   // the value of that row in the checkpoint
	records   []record // the first Records of them have no gap
	access    []record // the revocation records that follow them
}

// Witness is the stripe that is deleted before a change is acknowledged without the journal.
type Witness struct {
	Stripe ashlar.StripeID
	// Copies are the indexes that were found.
	Copies []uint8
}

// Checkpoint is one copy of all rows.
type Checkpoint struct {
	Index       uint64
	Written     time.Time
	Rows, Bytes uint64
	// Err says why it cannot be used.
	Err error
}

// Gap is a period whose changes cannot be read. Before is zero if nothing follows it.
type Gap struct {
	After, Before time.Time
	Err           error
}

// record is a record of changes, or with err a place where one cannot be read.
type record struct {
	stream  journal.Stream
	stripes []*stripe
	sum     []byte // their hashes
	header  journal.Header
	bytes   uint64
	lineage []byte // only the first of a session has that row
	gaps    int    // how many precede it
	err     error
}

// Shard reads and verifies everything that the shard's Rows will use. Kinds: NotFound, Corrupt if
// there is no usable checkpoint, Invalid for a newer format or a missing key.
func (s *Set) Shard(ctx context.Context, id ashlar.ShardID) (*Shard, error) {
	const op = "journal: read"
	subject := fmt.Sprintf("shard=%d", id)
	names := s.names(func(n journal.Stream) bool { return n.Kind != journal.Map && n.Shard == id })
	if len(names) == 0 {
		return nil, ashlar.E(op, subject, ashlar.NotFound, errors.New("these disks hold no journal of it"))
	}
	w := &walk{ctx: ctx, names: names, sh: &Shard{ID: id, set: s, newest: names[0].Session}, see: s.See}
	found := w.run()
	if found {
		w.findAccess()
	}
	switch {
	case ctx.Err() != nil:
		return nil, ashlar.E(op, subject, ashlar.Unavailable, context.Cause(ctx))
	case w.newer != nil:
		return nil, w.newer
	case found:
		w.sh.findWitness()
		return w.sh, nil
	}
	cause := errors.New("none is on these disks")
	if len(w.sh.Checkpoints) > 0 {
		cause = w.sh.Checkpoints[0].Err
	}
	return nil, ashlar.E(op, subject, ashlar.Corrupt, fmt.Errorf("no usable checkpoint: %w", cause))
}

// findWitness sets Witness, once the records are known.
func (sh *Shard) findWitness() {
	if sh.witnessed && !sh.bypassed() {
		sh.Witness = sh.set.witnesses[journal.WitnessKey(sh.ID)]
	}
}

// bypassed reports whether the shard has a bypass marker that no later record has replaced.
func (sh *Shard) bypassed() bool {
	var last uint32 // the first stripe of the last record; a checkpoint does not show it
	if n := len(sh.records); n > 0 {
		last = sh.records[n-1].stripes[0].owner.Part
	}
	end := sh.EndSession()
	for name, part := range sh.set.bypasses {
		if name.Shard == sh.ID && (name.Session > end || name.Session == end && part >= last) {
			return true
		}
	}
	return false
}

// Digest identifies the bytes that Set.Shard has read. Shards with the same digest have the same Rows with SkipGaps.
func (sh *Shard) Digest() []byte {
	h := sha256.New()
	fmt.Fprintln(h, sh.Cluster, sh.ID, sh.newest, len(sh.baseSum))
	h.Write(sh.baseSum)
	for _, r := range slices.Concat(sh.records, sh.access) {
		h.Write(r.sum)
	}
	return h.Sum(nil)
}

// Check names the invariant that the shard violates. Its rows can be read all the same.
func (sh *Shard) Check() error {
	base := sh.Checkpoints[len(sh.Checkpoints)-1]
	index, session := base.Index, sh.base.Session
	for i, r := range sh.records {
		if r.stream.Session < session || r.stream.Session > sh.newest {
			return fmt.Errorf("invariant violated: the changes of %s are out of order", r.stream.Key())
		}
		session = r.stream.Session
		if i < sh.Records && r.header.From == index {
			index = r.header.To
		} else if i < sh.Records || len(sh.Gaps) == 0 {
			return fmt.Errorf("invariant violated: a gap after log index %d is not reported", index)
		}
	}
	if base.Err != nil || index != sh.Index {
		return fmt.Errorf("invariant violated: the checkpoint and its changes do not reach log index %d", sh.Index)
	}
	return nil
}

// walk follows the sessions of a shard from the newest back to a checkpoint.
type walk struct {
	ctx   context.Context
	names []journal.Stream
	sh    *Shard
	newer error                   // a stripe has a newer format, or cannot be decrypted
	see   func(key, value []byte) // nil if nobody wants the rows
}

// run reports whether it has found a usable checkpoint that the newest history continues. If a history
// never completed its first checkpoint, the walk falls back to the one before, and sets Superseded.
func (w *walk) run() bool {
	var records []record // of the sessions after the current one
	linked := false      // a newer session continues the current one
	for session, end := w.sh.newest, uint64(math.MaxUint64); session != 0 && w.ctx.Err() == nil; {
		changes := journal.Stream{Shard: w.sh.ID, Session: session}
		if w.checkpoint(session, end) {
			w.sh.follow(append(w.scan(changes, w.sh.base.Number, end), records...))
			return true
		}
		own := w.scan(changes, 0, end)
		records = append(own, records...)
		i := slices.IndexFunc(own, func(r record) bool { return r.err == nil })
		switch {
		case i < 0 && (linked || w.trimmed(changes)): // it has had records, and they are lost
			return false
		case i < 0: // it ended before its first record was complete
			session = w.before(session)
		case own[i].header.Parent != 0 && own[i].header.Parent < session:
			session = own[i].header.Parent
			end = uint64(own[i].header.ParentEnd)
			linked = true
		case w.trimmed(changes): // it began a history and has had a checkpoint, which is lost
			return false
		default: // it began a history and has no usable checkpoint, so its changes are of no use
			w.sh.Superseded = own[i].header.Time
			session, end = w.before(session), math.MaxUint64
			linked, records = false, nil
		}
	}
	return false
}

// trimmed reports whether the first changes of a session are gone. They are deleted only after a complete
// checkpoint, and what older sessions have left is no substitute for that.
func (w *walk) trimmed(changes journal.Stream) bool { return w.sh.set.streams[changes][0] == nil }

// before returns the newest session that is older than one, or 0.
func (w *walk) before(session uint64) uint64 {
	for _, n := range w.names {
		if n.Session < session {
			return n.Session
		}
	}
	return 0
}

// note remembers a stripe of a newer format or without its key, which must not be taken for damage and skipped.
func (w *walk) note(err error) {
	if w.sh.set.noteMissingKey(err) {
		w.newer = w.sh.set.MissingKey()
	} else if ashlar.Is(err, ashlar.Invalid) {
		w.newer = err
	}
}

// checkpoint makes the newest usable checkpoint of a session the shard's base, and reports whether there is
// one. It ignores those after end stripes of changes: the next session does not continue them.
func (w *walk) checkpoint(session, end uint64) bool {
	for _, name := range w.names {
		if name.Kind != journal.Checkpoint || name.Session != session || name.Number > end {
			continue
		}
		var c Checkpoint
		var lineage []byte
		r := w.sh.set.extent(w.ctx, name)
		for rows := bufio.NewReader(r); ; c.Rows++ {
			var key, value []byte
			if key, value, c.Err = journal.ReadRow(rows); c.Err != nil {
				break
			}
			if isLineage(key) {
				lineage = value
			}
			if w.see != nil {
				w.see(key, value)
			}
		}
		r.ahead.wait()
		c.Index, c.Written, c.Bytes = r.header.To, r.header.Time, r.bytes
		if c.Err == io.EOF {
			c.Err = nil
		}
		w.note(c.Err)
		w.sh.Checkpoints = append(w.sh.Checkpoints, c)
		if c.Err == nil {
			w.sh.base = name
			w.sh.Cluster = r.header.Cluster
			w.sh.witnessed = r.header.Witnessed
			w.sh.baseSum, w.sh.lineage = r.sum, lineage
			return true
		}
	}
	return false
}

// scan lists the records in some stripes of changes. A record that ends with the stream before it is
// complete was never acknowledged, and is left out.
func (w *walk) scan(name journal.Stream, from, end uint64) (all []record) {
	stripes := w.sh.set.streams[name]
	var open *record
	var data []byte // of the open record, if its rows are needed
	next := from
	numbers := slices.DeleteFunc(slices.Sorted(maps.Keys(stripes)), func(n uint64) bool { return n < from || n >= end })
	ahead := &readAhead{ctx: w.ctx}
	for _, n := range numbers {
		ahead.stripes = append(ahead.stripes, stripes[n])
	}
	for _, n := range numbers {
		if n != next {
			all = append(all, record{err: damaged(name.Key(), "stripes %d to %d are on none of these disks", next, n-1)})
			open = nil
		}
		next = n + 1
		st := ahead.next()
		header, err := st.header, st.err
		w.note(err)
		if err != nil {
			all = append(all, record{err: err})
			open = nil
			continue
		}
		if header.First {
			open, data = &record{stream: name, header: header}, nil
		}
		if open == nil { // the rest of a record whose beginning is lost
			continue
		}
		open.stripes = append(open.stripes, st.stripe)
		open.sum = append(open.sum, st.sum[:]...)
		isFirst := open.stripes[0] == stripes[0]
		if isFirst || w.see != nil {
			data = append(data, st.data...)
		}
		open.bytes += uint64(stripes[n].bytes)
		if header.Last {
			if isFirst {
				open.lineage = lineageIn(data)
			}
			if w.see != nil {
				eachRowIn(data, w.see)
			}
			all = append(all, *open)
			open = nil
		}
	}
	return all
}

// follow finds out how far the records after the checkpoint are complete. Only the log indexes decide that:
// an unreadable record is no gap if the next one begins where the last readable one has ended.
func (sh *Shard) follow(records []record) {
	base := sh.Checkpoints[len(sh.Checkpoints)-1]
	sh.Index = base.Index
	sh.Until = base.Written
	sh.Last = base.Written
	sh.Bytes = base.Bytes
	index := base.Index
	var damage error
	for _, r := range records {
		if r.err != nil {
			damage = cmp.Or(damage, r.err)
			continue
		}
		if r.header.From != index {
			missing := damaged(r.stream.Key(), "the changes from log index %d to %d are on none of these disks", index, r.header.From)
			sh.Gaps = append(sh.Gaps, Gap{After: sh.Last, Before: r.header.Time, Err: cmp.Or(damage, missing)})
		}
		index = r.header.To
		sh.Last = r.header.Time
		sh.witnessed = r.header.Witnessed
		damage = nil
		r.gaps = len(sh.Gaps)
		sh.records = append(sh.records, r)
		if len(sh.Gaps) == 0 {
			sh.Index = index
			sh.Until = sh.Last
			sh.Records = len(sh.records)
			sh.Bytes += r.bytes
		}
	}
	if damage != nil {
		sh.Gaps = append(sh.Gaps, Gap{After: sh.Last, Err: damage})
	}
}
