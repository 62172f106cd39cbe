package search

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

const (
	// keepEvery can be long, because searches do not wait for the worker.
	keepEvery = time.Second
	// idleMax bounds the wait for a change.
	idleMax = time.Minute
	// readChanges is how many changes are read at once.
	readChanges = 1000
	// A transaction is sent once it has saveRows or saveBytes: clients' writes wait behind it.
	saveRows  = 2000
	saveBytes = 512 << 10
)

// Reader is how the index is subscribed. One that falls further behind is rebuilt.
var Reader = store.Reader{Name: "search", Keep: 24 * time.Hour, KeepChanges: 10_000_000}

// Keep is the store.Worker of Reader.
func Keep(ctx context.Context, sub *store.Subscription) error {
	for {
		more, err := step(ctx, sub)
		if err != nil {
			return err
		}
		if more {
			continue
		}
		sub.Await(ctx, sub.Done, sub.IdleInterval(idleMax))
		if ashlar.Sleep(ctx, keepEvery) != nil {
			return nil
		}
		// Without a change to save, nothing else would tell of a rebuild.
		if sub, err = sub.Feed.Subscription(ctx, Reader.Name, sub.Slot); err != nil {
			return err
		}
	}
}

// step does the next piece of work, from nothing but what is saved. The build takes turns
// with the feed, so it needs no old changes however long it takes.
func step(ctx context.Context, sub *store.Subscription) (more bool, err error) {
	if len(sub.State) == 0 {
		return true, begin(ctx, sub)
	}
	w := &writer{sub: sub, done: sub.Done, rows: map[string][]byte{}}
	if w.state, err = decodeState(sub.State); err != nil {
		return false, err
	}
	if more, err = w.follow(ctx); err == nil && !more && !w.built {
		more, err = true, w.extend(ctx)
	}
	if errors.Is(err, store.ErrCursorGone) {
		return true, sub.Save(ctx, store.Cursor{}, nil, nil, nil)
	}
	return more, err
}

// begin removes the rows of a lost index and starts a build.
func begin(ctx context.Context, sub *store.Subscription) error {
	scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		return sub.Scan(ctx, req.Start, nil, saveRows)
	})
	for page, err := range scan.Pages(ctx, meta.ScanRequest{}) {
		if err != nil {
			return err
		}
		var keys [][]byte
		for _, r := range page.Rows {
			keys = append(keys, r.Key)
		}
		if err := sub.Save(ctx, store.Cursor{}, nil, nil, keys); err != nil {
			return err
		}
	}
	head, err := sub.Feed.Head(ctx, sub.Slot)
	if err != nil {
		return err
	}
	return sub.Save(ctx, head, (&state{build: rand.Uint64()}).encode(), nil, nil)
}

// writer gathers a transaction.
type writer struct {
	sub *store.Subscription
	state
	done      store.Cursor
	rows      map[string][]byte // nil deletes
	sizeBytes int
}

// follow applies the next changes, and reports whether it has not reached the newest yet.
func (w *writer) follow(ctx context.Context) (more bool, err error) {
	head, err := w.sub.Feed.Head(ctx, w.sub.Slot)
	if err != nil || head == w.done {
		return false, err
	}
	changes, err := w.sub.Feed.Read(ctx, w.sub.Slot, w.done, readChanges)
	for i := 0; i < len(changes) && err == nil; i++ {
		c := &changes[i]
		before, after := effect(c)
		if w.built || c.Key <= w.last {
			w.replace(before, after)
		}
		w.done = c.Cursor
		if w.full() || i == len(changes)-1 {
			err = w.save(ctx)
		}
	}
	return w.done.Seq < head.Seq, err
}

// extend adds the next objects to an index that is being built.
func (w *writer) extend(ctx context.Context) error {
	list, err := w.sub.Feed.Snapshot(w.sub.Slot, w.done, "", w.last).Next(ctx)
	if err == io.EOF {
		w.built, w.last = true, ""
		return w.save(ctx)
	}
	for i := 0; i < len(list) && err == nil; i++ {
		if o := current(&list[i]); o != nil {
			w.replace(nil, o)
			w.objects++
		}
		w.last = list[i].Key
		if w.full() || i == len(list)-1 {
			err = w.save(ctx)
		}
	}
	return err
}

func (w *writer) replace(before, after *store.Object) {
	old, oldValue := rowsOf(before)
	keys, value := rowsOf(after)
	for _, key := range old {
		if !slices.Contains(keys, key) {
			w.set(key, nil)
		}
	}
	for _, key := range keys {
		if !bytes.Equal(value, oldValue) || !slices.Contains(old, key) {
			w.set(key, value)
		}
	}
}

func (w *writer) set(key string, value []byte) {
	w.rows[key] = value
	w.sizeBytes += len(key) + len(value)
}

func (w *writer) full() bool { return len(w.rows) >= saveRows || w.sizeBytes >= saveBytes }

func (w *writer) save(ctx context.Context) error {
	var puts []meta.Put
	var deletes [][]byte
	for _, key := range slices.Sorted(maps.Keys(w.rows)) {
		if value := w.rows[key]; value != nil {
			puts = append(puts, meta.Put{Key: []byte(key), Value: value})
		} else {
			deletes = append(deletes, []byte(key))
		}
	}
	clear(w.rows)
	w.sizeBytes = 0
	return w.sub.Save(ctx, w.done, w.encode(), puts, deletes)
}

// current returns a version if a listing of objects shows it, else nil.
func current(o *store.Object) *store.Object {
	if o == nil || !o.Latest || o.DeleteMarker {
		return nil
	}
	return o
}

// effect returns the key's current object before and after a change. Both are nil if the change did
// nothing to it.
func effect(c *store.Change) (before, after *store.Object) {
	for _, e := range c.Edits {
		before, after = cmp.Or(before, current(e.Before)), cmp.Or(after, current(e.After))
	}
	return before, after
}
