package trash

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/meta"
)

// attempt is an entry and what became of it. With an error, rest has the extents that are left.
type attempt struct {
	Entry
	rest []ashlar.Extent
	err  error
}

// freeRows deletes the stripes of the rows that pass the checks: all at once, so that their tombstones
// share flushes. The entries of a key share one check, which may have to read all its versions.
func (w *Worker) freeRows(ctx context.Context, rows []meta.Row) []attempt {
	attempts := make([]attempt, len(rows))
	var keys [][]*attempt
	for i, row := range rows {
		a := &attempts[i]
		if a.Entry, a.err = Decode(row); a.err != nil {
			continue
		}
		a.rest = a.Extents
		at := slices.IndexFunc(keys, func(key []*attempt) bool { return key[0].Bucket == a.Bucket && key[0].Key == a.Key })
		if at < 0 {
			at, keys = len(keys), append(keys, nil)
		}
		keys[at] = append(keys[at], a)
	}
	var wg sync.WaitGroup
	shardLooks := make(chan struct{}, looksPerShard)
	for _, key := range keys {
		wg.Go(func() {
			// The first delete of each entry is paid for here, so that it follows the check without a wait.
			if err := w.limit.WaitN(ctx, len(key)); err != nil {
				failRest(key, err)
				return
			}
			shardLooks <- struct{}{}
			w.look(ctx, key)
			<-shardLooks
			for _, a := range key {
				if a.err == nil {
					wg.Go(func() { a.rest, a.err = w.freeEntry(ctx, a.Entry) })
				}
			}
		})
	}
	wg.Wait()
	return attempts
}

// failRest gives err to the attempts that have not failed yet.
func failRest(attempts []*attempt, err error) {
	for _, a := range attempts {
		if a.err == nil {
			a.err = err
		}
	}
}

// look fails those entries of a key that must stay.
func (w *Worker) look(ctx context.Context, key []*attempt) {
	w.looks <- struct{}{}
	defer func() { <-w.looks }()
	if w.cleared(ctx, key) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	w.failReferenced(ctx, key)
	if w.MayFree == nil || !slices.ContainsFunc(key, func(a *attempt) bool { return a.err == nil }) {
		return
	}
	err := w.MayFree(ctx, key[0].Bucket, key[0].Key)
	if ashlar.Is(err, ashlar.Busy) {
		err = errKept
	}
	failRest(key, err)
}

func (w *Worker) cleared(ctx context.Context, key []*attempt) bool {
	if w.Cleared == nil {
		return false
	}
	var entries []Entry
	for _, a := range key {
		entries = append(entries, a.Entry)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return w.Cleared(ctx, entries)
}

// failReferenced fails those entries of a key that something refers to, or all if that is not known.
func (w *Worker) failReferenced(ctx context.Context, key []*attempt) {
	if w.Referee == nil {
		return
	}
	var extents []ashlar.Extent
	for _, a := range key {
		extents = append(extents, a.Extents...)
	}
	refers, err := w.Referee.Refers(ctx, key[0].Bucket, key[0].Key, extents)
	if err != nil {
		failRest(key, err)
		return
	}
	for _, a := range key {
		if i := slices.Index(refers[:len(a.Extents)], true); i >= 0 {
			w.stats.held.Add(1)
			a.err = ashlar.E("trash: free", fmt.Sprintf("bucket=%v key=%q write=%x", a.Bucket, a.Key, uint64(a.Extents[i].Write)),
				ashlar.Exists, errReferenced)
		}
		refers = refers[len(a.Extents):]
	}
}

// freeEntry deletes the stripes of an entry, a bounded number at a time. On an error it returns what is left.
func (w *Worker) freeEntry(ctx context.Context, e Entry) (kept []ashlar.Extent, err error) {
	for rest := e.Extents; len(rest) > 0; {
		n, stopped := batch(rest), ctx.Err()
		if len(rest) < len(e.Extents) {
			stopped = w.limit.Wait(ctx)
		}
		if stopped != nil {
			return append(kept, rest...), stopped
		}
		switch failure := w.deleteStripes(ctx, e, rest[:n]); {
		case ashlar.Is(failure, ashlar.Unavailable): // some disk is; the others free their pieces
			kept, err = append(kept, rest[:n]...), failure
		case failure != nil:
			return append(kept, rest...), failure
		}
		rest = rest[n:]
	}
	return kept, err
}
