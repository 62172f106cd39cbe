package replica

// How the journal reads a shard. The log tells which rows may have changed, and a snapshot what
// they are now. So the applier does nothing for the journal, and any replica can continue it.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

const opView = "meta: journal"

// View is the state of a shard at one log index. It expires when it is not read for two minutes.
type View struct {
	Index uint64
	// Time is when the state had everything that was acknowledged.
	Time time.Time

	t   *Tenure
	key pinKey
}

// View returns the current state. The caller closes it.
func (t *Tenure) View() (*View, error) {
	if err := t.h.pin(opView); err != nil {
		return nil, err
	}
	defer t.h.readers.RUnlock()
	v := &View{Time: time.Now(), t: t, key: pinKey{ashlar.RequestID(ashlar.NewID()), t.r.shard}}
	snap := t.h.db.NewSnapshot()
	raw, closer, err := snap.Get(replicaKey(kindApplied, t.r.id))
	if err != nil {
		return nil, errors.Join(err, snap.Close())
	}
	state, err := decodeAppliedState(raw)
	closer.Close()
	if err == nil && state.term != t.term {
		err = t.r.notLeader()
	}
	if err == nil && !t.h.pins.add(v.key, &pin{snap: snap, prefix: append(machinePrefix(t.r.id, state.generation), partRows), used: v.Time}) {
		err = ashlar.E(opView, t.r.String(), ashlar.Busy, nil)
	}
	if err != nil {
		return nil, errors.Join(err, snap.Close())
	}
	v.Index = state.index
	return v, nil
}

// Close releases the state.
func (v *View) Close() { v.t.h.pins.drop(func(k pinKey, _ *pin) bool { return k == v.key }) }

func (v *View) read(fn func(*pin) error) error {
	if err := v.t.h.pin(opView); err != nil {
		return err
	}
	defer v.t.h.readers.RUnlock()
	if p := v.t.h.pins.get(v.key); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.snap != nil {
			return fn(p)
		}
	}
	return ashlar.E(opView, v.t.r.String(), ashlar.Stale, errors.New("the state was not read for too long"))
}

// Rows appends rows in the journal's format to b until that is longer than limit or none is left.
type Rows func(b []byte, limit int) ([]byte, error)

// inJournal is true of the lineage too, which a recovery without replicas needs. Nothing waits for that row.
func inJournal(key []byte) bool { return journal.Covers(key) || bytes.Equal(key, lineageKey) }

// All returns the rows that the journal covers, and the lineage.
func (v *View) All() Rows {
	next := []byte{}
	return func(b []byte, limit int) ([]byte, error) {
		if next == nil {
			return b, nil
		}
		err := v.read(func(p *pin) error {
			start := next
			next = nil
			return p.each(start, nil, func(key, value []byte) bool {
				if len(b) > limit {
					next = bytes.Clone(key)
				} else if inJournal(key) {
					b = journal.AppendRow(b, key, value)
				}
				return next == nil
			})
		})
		return b, err
	}
}

// each lends the rows from start on, and before end unless that is nil, until fn is false.
func (p *pin) each(start, end []byte, fn func(key, value []byte) bool) error {
	bounds := &pebble.IterOptions{LowerBound: slices.Concat(p.prefix, start), UpperBound: successor(p.prefix)}
	if end != nil {
		bounds.UpperBound = slices.Concat(p.prefix, end)
	}
	it, err := p.snap.NewIter(bounds)
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		raw, err := it.ValueAndErr()
		if err == nil && len(raw) < 8 {
			err = ashlar.E("meta: decode", "row", ashlar.Corrupt, nil)
		}
		if err != nil || !fn(it.Key()[len(p.prefix):], raw[8:]) {
			return errors.Join(err, it.Close())
		}
	}
	return it.Close()
}

// get lends the value of a row to fn, nil if there is none.
func (p *pin) get(key string, fn func(value []byte)) error {
	raw, closer, err := p.snap.Get(append(p.prefix[:len(p.prefix):len(p.prefix)], key...))
	if errors.Is(err, pebble.ErrNotFound) {
		fn(nil)
		return nil
	}
	if err != nil {
		return err
	}
	defer closer.Close()
	if len(raw) < 8 {
		return ashlar.E("meta: decode", "row", ashlar.Corrupt, nil)
	}
	fn(raw[8:])
	return nil
}

// Since returns the rows that may have changed after an index, and their number without the lineage.
// Kind NotFound: the log does not reach back so far.
func (v *View) Since(index uint64) (rows Rows, n int, err error) {
	var keys []string
	err = v.read(func(p *pin) error {
		w := written{keys: map[string]bool{}, appends: map[string]uint64{}}
		if err := w.readLog(p, v.t.r.id, index, v.Index); err != nil {
			return err
		}
		err := w.addSequences(p)
		keys = slices.Sorted(maps.Keys(w.keys))
		n = len(keys)
		if w.keys[string(lineageKey)] {
			n--
		}
		return err
	})
	return func(b []byte, limit int) ([]byte, error) {
		err := v.read(func(p *pin) (err error) {
			for ; err == nil && len(keys) > 0 && len(b) <= limit; keys = keys[1:] {
				err = p.get(keys[0], func(value []byte) { b = journal.AppendRow(b, []byte(keys[0]), value) })
			}
			return err
		})
		return b, err
	}, n, err
}

// written is what some log entries name, whether their conditions held or not.
type written struct {
	keys    map[string]bool
	appends map[string]uint64 // by counter, which is in keys only if it was written otherwise too
}

func (w *written) readLog(p *pin, id ashlar.ReplicaID, from, to uint64) error {
	missing := ashlar.E(opView, "", ashlar.NotFound, errors.New("the log does not reach back to the end of the journal"))
	if from > to {
		return missing
	}
	it, err := p.snap.NewIter(&pebble.IterOptions{LowerBound: logKey(id, from+1), UpperBound: logKey(id, to+1)})
	if err != nil {
		return err
	}
	defer it.Close()
	var txn meta.Txn
	for ok := it.First(); ok && binary.BigEndian.Uint64(it.Key()[prefixBytes:]) == from+1; ok = it.Next() {
		raw, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		from++
		if len(raw) < 9 {
			return errCorrupt("log entry", id)
		}
		if raftpb.EntryType(raw[8]) != raftpb.EntryNormal {
			continue
		}
		if _, err := decodeCommand(raw[9:], &txn); err == nil { // the applier skips the others too
			w.add(&txn)
		}
	}
	if err := it.Error(); err != nil || from == to {
		return err
	}
	return missing
}

func (w *written) add(txn *meta.Txn) {
	note := func(key []byte) {
		if inJournal(key) && !w.keys[string(key)] {
			w.keys[string(key)] = true
		}
	}
	for _, key := range txn.Deletes {
		note(key)
	}
	var appended []int
	for _, p := range txn.Puts {
		if i := txn.AppendsTo(p); i < 0 {
			note(p.Key)
		} else if journal.Covers(p.Key) {
			w.appends[string(txn.Adds[i].Key)]++
			appended = append(appended, i)
		}
	}
	for i, a := range txn.Adds {
		if a.Delta != 1 || !slices.Contains(appended, i) {
			note(a.Key)
		}
	}
}

// addSequences adds the rows that appends may have made. Their numbers are the last of the counter,
// unless that was changed otherwise too.
func (w *written) addSequences(p *pin) (err error) {
	for counter, n := range w.appends {
		if w.keys[counter] {
			err = p.each([]byte(counter), successor([]byte(counter)), func(key, _ []byte) bool {
				w.keys[string(key)] = true
				return true
			})
		} else {
			w.keys[counter] = true
			err = p.get(counter, func(value []byte) {
				for i := uint64(0); len(value) == 8 && i < n; i++ {
					w.keys[string(meta.SequenceKey([]byte(counter), binary.LittleEndian.Uint64(value)-i))] = true
				}
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
