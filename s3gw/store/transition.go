package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// move adds when a version must be looked at for its transitions.
func (s *soonest) move(m lifecycle.Move, now time.Time) {
	if s.at(m.Next); m.To != "" {
		s.at(now)
	}
}

func (ch *change) queueTransition() error {
	return ch.store(row.TransitionKey(ch.sl.Bucket, ch.key), &row.Mark{Format: row.Format})
}

func transitions(list []*row.Transition) (out []lifecycle.Transition) {
	for _, m := range list {
		t := lifecycle.Transition{Class: m.StorageClass, Noncurrent: m.Noncurrent, Keep: int(m.Keep), Days: int(m.Days)}
		if m.Date != nil {
			t.Date = instant(m.Date)
		}
		out = append(out, t)
	}
	return out
}

func rowTransitions(list []lifecycle.Transition) (out []*row.Transition) {
	for _, t := range list {
		m := &row.Transition{StorageClass: t.Class, Noncurrent: t.Noncurrent, Keep: uint32(t.Keep), Days: uint32(t.Days)}
		if !t.Date.IsZero() {
			m.Date = rowInstant(t.Date)
		}
		out = append(out, m)
	}
	return out
}

// Transitions returns up to limit keys of a shard's transition queue. From is nil, a Task's At,
// or the Next of a page.
func (r *Rewriter) Transitions(ctx context.Context, shard ashlar.ShardID, from []byte, limit int) (Tasks, error) {
	if from == nil {
		from = row.Transitions()
	}
	page, err := r.s.scan(ctx, shard, meta.ScanRequest{Start: from, End: row.Successor(row.Transitions()), Limit: limit})
	out := Tasks{Next: page.Next}
	for i := range page.Rows {
		entry := &page.Rows[i]
		out.List = append(out.List, Task{At: entry.Key, run: func(ctx context.Context, admit Admit) (Rewritten, error) {
			done, err := r.transition(ctx, entry.Key, admit)
			r.s.stats.transitioned.Add(int64(done.Versions))
			if err == nil || errors.Is(err, ErrNoSuchBucket) {
				err = r.s.dropEntry(ctx, shard, entry)
			}
			return done, err
		}})
	}
	return out, fail("transitions", fmt.Sprintf("shard=%d", shard), err)
}

// transition moves each version of a queued key to where the rules want it now. A write that
// moves versions meanwhile, or changes their places in the order, plans another visit.
func (r *Rewriter) transition(ctx context.Context, entry []byte, admit Admit) (done Rewritten, failure error) {
	id, key, ok := row.ParseTransition(entry)
	if !ok {
		return done, nil
	}
	b, err := r.bucket(ctx, id)
	if err != nil {
		return done, err
	}
	moves, err := r.s.dueMoves(ctx, b, key)
	if err != nil {
		return done, fail("transition", named(b.Name, key), err)
	}
	for _, move := range moves {
		one, err := r.s.rewriteVersion(ctx, b, key, move, admit)
		done.Versions, done.Bytes = done.Versions+one.Versions, done.Bytes+one.Bytes
		if err != nil { // it must not hold up the other versions
			failure = fail("transition", named(b.Name, key), err)
		}
	}
	return done, failure
}

// arrived reports whether a row shows that its version is in a class with all its data. An object
// with a manifest may have the class before all its extents have followed.
func (s *Store) arrived(m *row.Object, name string) bool {
	class, _ := s.maps().Class(name)
	extents, err := m.Extents.List()
	return err == nil && len(m.Manifest) == 0 && classOf(m) == storedClass(name) && len(nextBatch(class, extents)) == 0
}

// dueMoves returns the versions of a key for which a transition is due.
func (s *Store) dueMoves(ctx context.Context, b *bucket, key string) (moves []destination, err error) {
	err = s.mutate(ctx, b, key, func(ch *change) error {
		if ch.cur.row == nil {
			return errIdle
		}
		life, err := s.readRules(ctx, ch.sl) // nothing is committed that would check the cached ones
		if err != nil {
			return err
		}
		moves = nil
		add := func(m *row.Object, move lifecycle.Move) {
			if move.To != "" && !s.arrived(m, move.To) {
				moves = append(moves, destination{version: versionOf(m), id: m.Version, class: move.To})
			}
		}
		add(ch.cur.row, life.Transition(versionFor(key, ch.cur.row), ch.at, s.days))
		since, newer, belowMarker := fromNS(ch.cur.row.ModifiedNs), 0, ch.cur.row.DeleteMarker
		for r, err := range s.in(ch.sl).Rows(ctx, under(ch.sl.OldObjects(key), visitRows)) {
			if err != nil {
				return err
			}
			m, err := decodeObject(&r)
			if err != nil {
				return err
			}
			v := versionFor(key, m)
			move := life.NoncurrentTransition(v, since, newer, ch.at, s.days)
			if move.To == "" && belowMarker && life.Expiry(v, s.days).Reached(since) {
				move = life.Transition(v, since, s.days) // on AWS, it takes precedence over the marker of an expiration
			}
			add(m, move)
			since, newer, belowMarker = fromNS(m.ModifiedNs), newer+1, m.DeleteMarker
		}
		return errIdle
	})
	if err == errIdle {
		err = nil
	}
	return moves, err
}
