package simulation

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
)

// What `ashlar import` asks of the store.

// sources are the marks of the two stores that imports read.
var sources = []uint64{0xa, 0xb}

// newImported returns a version of a source, which has been there for a moment.
func (w *world) newImported(r *rand.Rand, source uint64) *store.Replica {
	replica := &store.Replica{Imported: true, Source: source, Null: !w.shape.Versioned, Modified: time.Now().Add(-time.Duration(r.IntN(2)) * time.Second)}
	binary.BigEndian.PutUint64(replica.ID[:8], uint64(replica.Modified.UnixNano()))
	binary.BigEndian.PutUint64(replica.ID[8:], r.Uint64())
	return replica
}

// importing returns a write that brings a version of either source.
func (w *world) importing(g *gateway, r *rand.Rand, commits *store.SharedCommits) write {
	return w.importOf(g, w.newImported(r, oneOf(r, sources...)), w.someContent(r), commits)
}

func (w *world) importOf(g *gateway, replica *store.Replica, content []byte, commits *store.SharedCommits) write {
	return write{method: "import", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
		w.mu.Lock()
		w.model.imported[key] = append(w.model.imported[key], replica)
		w.mu.Unlock()
		return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account, Conditions: store.Conditions{Replica: replica}, Shared: commits}, newBody(content))
	}}
}

// sourceOf returns the source that has sent a version, or 0 if a client has. The store may raise the first half of an id.
func (m *model) sourceOf(key string, id store.VersionID) uint64 {
	for _, sent := range m.imported[key] {
		if bytes.Equal(sent.ID[8:], id[8:]) {
			return sent.Source
		}
	}
	return 0
}

func importRejected(err error) bool {
	return errors.Is(err, store.ErrClientVersion) || errors.Is(err, store.ErrOtherSource)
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
// keeps what the other source brought and what a client wrote, tagged or locked, so its removal is found
// as a loss. It returns the version if it is certainly removed.
func (w *world) removeImported(g *gateway, o *object, source uint64) (removed *store.Object) {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	live, recoveries := o.live(), w.model.recoveries
	w.mu.Unlock()
	if !live {
		return nil
	}
	page, err := g.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Prefix: o.key, Max: 20})
	at := slices.IndexFunc(page.Objects, func(v store.Object) bool { return v.Key == o.key && (o.version == "" || v.Version == o.version) })
	if err != nil || at < 0 { // other requests check listings
		return nil
	}
	found := page.Objects[at]
	w.mu.Lock()
	edited := (o.marks.tag != "" || o.marks.locked(time.Now().Add(requestTimeout))) && w.model.undisturbed(recoveries)
	brought := w.model.sourceOf(o.key, found.Replication.ID) == source
	if brought && !edited {
		w.model.doubt(o, nil)
	}
	w.mu.Unlock()
	err = g.RemoveImportedFrom(ctx, bucket, o.key, found.Replication.ID, source)
	w.mu.Lock()
	defer w.mu.Unlock()
	if brought && edited && !w.model.undisturbed(recoveries) { // a recovery may have undone the edit
		w.model.doubt(o, nil)
	}
	switch {
	case errors.Is(err, store.ErrClientVersion):
		w.count("removal of a client's version rejected", nil)
	case errors.Is(err, store.ErrOtherSource) && !brought:
		w.count("removal of another source's version rejected", nil)
	case err != nil:
		w.countFor(o, "removal by an import", err)
		w.checkError("removal by an import", o, err)
	case brought && !edited:
		w.countFor(o, "removal by an import", nil)
		if w.model.settle(o, recoveries, nil) {
			return &found
		}
	}
	return nil
}

// removeAndUndo removes a version for either source, and may put it back under its id, as an undo does.
func (w *world) removeAndUndo(g *gateway, r *rand.Rand, o *object) {
	w.mu.Lock()
	content := o.contents[0]
	w.mu.Unlock()
	source := oneOf(r, sources...)
	removed := w.removeImported(g, o, source)
	if removed == nil || r.IntN(3) == 0 || strings.HasPrefix(o.key, expiringPrefix) {
		return
	}
	if w.shape.Versioned { // the write adds the version to the model again
		w.mu.Lock()
		w.model.remove(o)
		w.mu.Unlock()
	}
	replica := &store.Replica{Imported: true, Source: source, Null: !w.shape.Versioned, ID: removed.Replication.ID, Modified: removed.Modified, Replaces: &store.VersionID{}}
	undo := w.importOf(g, replica, content, nil)
	undo.method, undo.over, undo.contested = "undo of a removal", o, true
	_ = w.write(undo) // the model keeps both outcomes
}

// importRace lets both sources and a client change one key at the same time.
func (w *world) importRace(r *rand.Rand, o *object) {
	var all sync.WaitGroup
	start := func(requests func(*gateway, *rand.Rand)) {
		g, own := oneOf(r, w.gateways...), rand.New(rand.NewPCG(r.Uint64(), 0))
		all.Go(func() { requests(g, own) })
	}
	if w.shape.Versioned { // the model follows each version
		if o == nil || strings.HasPrefix(o.key, expiringPrefix) {
			return
		}
		start(func(g *gateway, r *rand.Rand) { w.removeImported(g, o, oneOf(r, sources...)) })
		start(func(_ *gateway, r *rand.Rand) { w.put(r, o) })
		for _, source := range sources {
			start(func(g *gateway, r *rand.Rand) {
				req := w.importOf(g, w.newImported(r, source), smallContent(r), nil)
				req.method, req.over, req.contested = "import beside other versions", o, true
				_ = w.write(req) // the model keeps both outcomes
			})
		}
		all.Wait()
		return
	}
	c := w.newContest(nil)
	defer c.end()
	for _, source := range sources {
		start(func(g *gateway, r *rand.Rand) { (&importer{c, g, source, map[string]bool{}}).run(r) })
	}
	start(func(g *gateway, r *rand.Rand) {
		_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(8*int64(w.shape.DiskDelay)+1)))
		_, _ = c.write(g, oneOf(r, smallContent(r), smallContent(r), nil), nil) // the history has the response
	})
	all.Wait()
	_, _ = c.get(oneOf(r, w.gateways...)) // the same
}

// importer sends the requests of one source in a race for a key without versioning.
type importer struct {
	*contest
	g      *gateway
	source uint64
	own    map[string]bool // the contents that it has sent
}

// run writes the key and reads it. Then it removes what it has read, whoever wrote that, or writes
// again: as an ordinary run does, or in the place of one version as a final run and an undo do.
func (im *importer) run(r *rand.Rand) {
	im.put(r, nil)
	last, err := im.get(im.g)
	switch n := r.IntN(3); {
	case err != nil:
	case n == 0:
		im.remove(last)
	case n == 1:
		im.put(r, nil)
	case im.own[last.content]:
		im.put(r, &last)
	default:
		im.put(r, &seen{})
	}
}

func (im *importer) put(r *rand.Rand, replaces *seen) {
	content, replica := smallContent(r), im.w.newImported(r, im.source)
	allows := func(has string) bool { return has == "" || im.own[has] }
	if replaces != nil {
		replica.Replaces = &replaces.id
		allows = func(has string) bool { return has == "" || has == replaces.content }
	}
	im.own[string(content)] = true
	im.send(access{content: string(content), allows: allows}, im.w.importOf(im.g, replica, content, nil).send)
}

func (im *importer) remove(version seen) {
	allows := func(has string) bool { return has == version.content && im.own[has] }
	im.send(access{allows: allows, byID: true}, func(ctx context.Context, key string) (store.Object, error) {
		return store.Object{}, im.g.RemoveImportedFrom(ctx, bucket, key, version.id, im.source)
	})
}

// send adds a request and its response to the history.
func (im *importer) send(a access, request func(context.Context, string) (store.Object, error)) {
	w := im.w
	ctx, cancel := w.requestContext()
	defer cancel()
	a.gateway = im.g.node.name
	call := im.begin(a)
	stored, err := request(w.inSession(ctx), im.o.key)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case importRejected(err):
		a.outcome = rejected
		w.count("import in a race that is rejected", nil)
	case err != nil:
		a.outcome = unknown
		w.count("import in a race", err)
		if !errors.Is(err, store.ErrReplicaExists) { // which an earlier attempt has stored
			w.checkError("import", im.o, err)
		}
	default:
		w.count("import in a race", nil)
		if a.content != "" {
			im.acknowledged([]byte(a.content), stored)
		}
	}
	im.record(a, call)
}
