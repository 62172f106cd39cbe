package rewrites

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// Transitions returns up to limit keys of a shard's transition queue. From is nil, a Task's At,
// or the Next of a page.
func (r *Rewriter) Transitions(ctx context.Context, shard ashlar.ShardID, from []byte, limit int) (Tasks, error) {
	if from == nil {
		from = row.Transitions()
	}
	page, err := r.s.DB.Scan(ctx, shard, meta.ScanRequest{Start: from, End: row.Successor(row.Transitions()), Limit: limit})
	out := Tasks{Next: page.Next}
	for i := range page.Rows {
		entry := &page.Rows[i]
		out.List = append(out.List, Task{At: entry.Key, run: func(ctx context.Context, admit Admit) (Rewritten, error) {
			done, err := r.transition(ctx, entry.Key, admit)
			r.s.Transitioned.Add(int64(done.Versions))
			if err == nil || errors.Is(err, storeerr.ErrNoSuchBucket) {
				err = r.s.DB.DeleteUnlessChanged(ctx, shard, entry)
			}
			return done, err
		}})
	}
	return out, storeerr.Wrap("transitions", fmt.Sprintf("shard=%d", shard), err)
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
		return done, storeerr.Wrap("transition", storeerr.Subject(b.Name, key), err)
	}
	for _, move := range moves {
		one, err := r.s.RewriteVersion(ctx, b, key, move, admit)
		done.Versions, done.Bytes = done.Versions+one.Versions, done.Bytes+one.Bytes
		if err != nil { // it must not hold up the other versions
			failure = storeerr.Wrap("transition", storeerr.Subject(b.Name, key), err)
		}
	}
	return done, failure
}

// arrived reports whether a row shows that its version is in a class with all its data. An object
// with a manifest may have the class before all its extents have followed.
func (s *Service) arrived(m *row.Object, name string) bool {
	class, _ := s.DB.Maps().Class(name)
	extents, err := m.Extents.List()
	return err == nil && len(m.Manifest) == 0 && rowconv.ClassOf(m) == rowconv.StoredClass(name) && len(NextBatch(class, extents)) == 0
}

// olderVersionsPage is how many older versions of a key are read at once.
const olderVersionsPage = 500

// dueMoves returns the versions of a key for which a transition is due.
func (s *Service) dueMoves(ctx context.Context, b *catalog.Bucket, key string) (moves []Destination, err error) {
	err = s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
		if ch.Current.Row == nil {
			return storeerr.ErrIdle
		}
		life, err := s.Catalog.ReadRules(ctx, ch.Partition) // nothing is committed that would check the cached ones
		if err != nil {
			return err
		}
		moves = nil
		add := func(m *row.Object, move lifecycle.Move) {
			if move.To != "" && !s.arrived(m, move.To) {
				moves = append(moves, Destination{version: rowconv.VersionOf(m), id: m.Version, class: move.To})
			}
		}
		add(ch.Current.Row, life.Transition(rowconv.LifecycleVersion(key, ch.Current.Row), ch.At, s.Txns.Days))
		since, newer, belowMarker := rowconv.FromNS(ch.Current.Row.ModifiedNs), 0, ch.Current.Row.DeleteMarker
		for r, err := range s.DB.In(ch.Partition).Rows(ctx, metadb.Under(ch.Partition.OldObjects(key), olderVersionsPage)) {
			if err != nil {
				return err
			}
			m, err := rowconv.DecodeObject(&r)
			if err != nil {
				return err
			}
			v := rowconv.LifecycleVersion(key, m)
			move := life.NoncurrentTransition(v, since, newer, ch.At, s.Txns.Days)
			if move.To == "" && belowMarker && life.Expiry(v, s.Txns.Days).Reached(since) {
				move = life.Transition(v, since, s.Txns.Days) // on AWS, it takes precedence over the marker of an expiration
			}
			add(m, move)
			since, newer, belowMarker = rowconv.FromNS(m.ModifiedNs), newer+1, m.DeleteMarker
		}
		return storeerr.ErrIdle
	})
	if err == storeerr.ErrIdle {
		err = nil
	}
	return moves, err
}
