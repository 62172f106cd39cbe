package simulation

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ashlar/s3gw/store"
)

// What `ashlar import` asks of the store.

// importing returns a write that brings a new key.
func (w *world) importing(g *gateway, r *rand.Rand, commits *store.SharedCommits) write {
	content, replica := someContent(r), &store.Replica{Imported: true, Null: !w.shape.Versioned, Modified: time.Now()}
	binary.BigEndian.PutUint64(replica.ID[:8], uint64(replica.Modified.UnixNano()))
	binary.BigEndian.PutUint64(replica.ID[8:], r.Uint64())
	return write{method: "import", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
		w.mu.Lock()
		w.model.imported[key] = replica.ID
		w.mu.Unlock()
		return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account, Conditions: store.Conditions{Replica: replica}, Shared: commits}, newBody(content))
	}}
}

// bulkLoad sends writes that share transactions: imports, PUTs, and sometimes one over an object,
// which can make the shard reject the transaction of all.
func (w *world) bulkLoad(g *gateway, r *rand.Rand) {
	over := w.acquire(r.Uint32())
	if over != nil {
		defer w.release(over)
	}
	shared, cancel := context.WithTimeout(w.inSession(w.ctx), requestTimeout)
	defer cancel()
	commits := store.NewSharedCommits()
	var all sync.WaitGroup
	for i := range 2 + r.IntN(4) {
		req := w.importing(g, r, commits)
		send := req.send
		if r.IntN(2) == 0 {
			encryption := w.someEncryption(r)
			send = func(ctx context.Context, key string) (store.Object, error) {
				return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account, Encryption: encryption, Shared: commits}, newBody(req.content))
			}
			if i == 0 {
				req.over = over
			}
		}
		req.method = "write of a bulk load"
		req.send = func(_ context.Context, key string) (store.Object, error) { return send(shared, key) }
		all.Go(func() { _ = w.write(req) }) // the model keeps both outcomes
	}
	all.Wait()
}

func (w *world) wasImported(o *object) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ok := w.model.imported[o.key]
	return ok
}

// removeImported asks to remove any version, as a final run with an outdated listing would. The model
// keeps what a client wrote, tagged or locked, so its removal is found as a loss.
func (w *world) removeImported(g *gateway, o *object) {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	live, recoveries := o.live(), w.model.recoveries
	w.mu.Unlock()
	if !live {
		return
	}
	page, err := g.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Prefix: o.key, Max: 20})
	at := slices.IndexFunc(page.Objects, func(v store.Object) bool { return v.Key == o.key && (o.version == "" || v.Version == o.version) })
	if err != nil || at < 0 { // other requests check listings
		return
	}
	found := page.Objects[at]
	w.mu.Lock()
	edited := (o.marks.tag != "" || o.marks.locked(time.Now().Add(requestTimeout))) && w.model.undisturbed(recoveries)
	brought := found.Replication.ID == w.model.imported[o.key]
	if brought && !edited {
		w.model.doubt(o, nil)
	}
	w.mu.Unlock()
	err = g.RemoveImported(ctx, bucket, o.key, found.Replication.ID)
	w.mu.Lock()
	defer w.mu.Unlock()
	if brought && edited && !w.model.undisturbed(recoveries) { // a recovery may have undone the edit
		w.model.doubt(o, nil)
	}
	switch {
	case errors.Is(err, store.ErrClientVersion):
		w.count("removal of a client's version rejected", nil)
	case err != nil:
		w.countFor(o, "removal by an import", err)
		w.checkError("removal by an import", o, err)
	case brought && !edited:
		w.countFor(o, "removal by an import", nil)
		w.model.settle(o, recoveries, nil)
	}
}
