package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Multipart uploads. All parts but the last must have 5 MiB, which is too much here: an upload has
// several parts, and is completed with one of them.

const (
	partsMax = 3
	// orphanNaps of napMax exceed the bound of the orphan search.
	orphanNaps = 5
)

// upload is one that was created. world.mu guards it.
type upload struct {
	key, id string
	created time.Time
	parts   []*object // by number, from 1; version is the ETag
	// doubtful: it may have ended, or a recovery may have undone its creation.
	doubtful bool
	busy     bool
}

// stepUpload starts an upload, or continues one.
func (w *world) stepUpload(g *gateway, r *rand.Rand) {
	w.mu.Lock()
	i := slices.IndexFunc(w.model.uploads, func(u *upload) bool { return !u.busy })
	if i < 0 {
		w.mu.Unlock()
		w.startUpload(g, r)
		return
	}
	u := w.model.uploads[i]
	u.busy = true
	w.mu.Unlock()
	defer w.releaseUpload(u)
	if n := r.IntN(3); n == 0 || w.shape.LongUploads {
		w.putPart(g, r, u)
	} else {
		_ = w.endUpload(g, u, n == 1) // it stays in the model
	}
}

func (w *world) releaseUpload(u *upload) {
	w.mu.Lock()
	defer w.mu.Unlock()
	u.busy = false
}

func (w *world) startUpload(g *gateway, r *rand.Rand) {
	w.mu.Lock()
	u, recoveries := &upload{key: w.newKey(), busy: true}, w.model.recoveries
	w.mu.Unlock()
	for range partsMax {
		u.parts = append(u.parts, &object{key: u.key, contents: [][]byte{nil}})
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	id, err := g.CreateUpload(ctx, &store.Upload{Bucket: bucket, Key: u.key, Owner: account, Encryption: w.someEncryption(r)})
	w.mu.Lock()
	w.count("start of an upload", err)
	if err != nil {
		w.checkWriteError("starting an upload of", u.parts[0], err)
		w.mu.Unlock()
		return
	}
	u.id, u.created, u.doubtful = id, time.Now(), !w.model.undisturbed(recoveries)
	w.model.uploads, w.model.started = append(w.model.uploads, u), append(w.model.started, u)
	w.mu.Unlock()
	defer w.releaseUpload(u)
	for range 1 + r.IntN(2) {
		w.putPart(g, r, u)
	}
}

// putPart adds or replaces a part.
func (w *world) putPart(g *gateway, r *rand.Rand, u *upload) {
	number, content := 1+r.IntN(partsMax), w.someContent(r)
	p := u.parts[number-1]
	w.mu.Lock()
	w.model.doubt(p, content)
	recoveries := w.model.recoveries
	w.mu.Unlock()
	ctx, cancel := w.requestContext()
	defer cancel()
	var stored store.Object // the response does not say where the part is
	notePart := func(txn *meta.Txn) {
		for _, put := range txn.Puts {
			var m row.Part
			if put.Key[0] == row.KindPart && row.Decode(put.Key, put.Value, &m) == nil {
				stored.Bucket = ashlar.BucketID(put.Key[1 : row.HeaderBytes-1])
				stored.Extents, _ = m.Extents.List()
			}
		}
	}
	part, err := g.PutPart(context.WithValue(ctx, aimKey{}, notePart), bucket, u.key, u.id, number, newBody(content))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("PUT of a part", err)
	if err != nil && (!u.doubtful || !errors.Is(err, store.ErrNoSuchUpload)) {
		w.checkError("PUT of a part of", u.parts[0], err)
	} else if err == nil && !u.doubtful && w.model.settle(p, recoveries, content) {
		p.version = part.ETag
		w.model.protect(p, stored)
		w.checkAcknowledged(p)
	}
}

// doubtUpload is called before a request that ends an upload. The caller holds mu.
func (w *world) doubtUpload(u *upload) {
	u.doubtful = true
	for _, p := range u.parts {
		w.model.doubt(p, nil)
	}
}

// endUpload completes an upload if that is wanted and it certainly has a part. Otherwise it aborts it.
func (w *world) endUpload(g *gateway, u *upload, complete bool) (err error) {
	w.mu.Lock()
	i, recoveries, doubtful := slices.IndexFunc(u.parts, (*object).live), w.model.recoveries, u.doubtful
	var chosen object
	if i >= 0 {
		chosen = *u.parts[i]
	}
	w.doubtUpload(u)
	w.mu.Unlock()
	if complete && i >= 0 {
		err = w.write(write{method: "completion of an upload", content: chosen.contents[0], key: u.key, old: true, send: func(ctx context.Context, key string) (store.Object, error) {
			o, err := g.CompleteUpload(ctx, bucket, key, u.id, []store.CompletePart{{Number: i + 1, ETag: chosen.version}}, nil, store.Conditions{})
			w.mu.Lock()
			defer w.mu.Unlock()
			if err != nil && !w.model.undisturbed(recoveries) { // the upload or the part may be gone
				err = ashlar.E("simulation", key, ashlar.Unavailable, err)
			}
			return o, err
		}})
	} else {
		ctx, cancel := w.requestContext()
		defer cancel()
		err = g.AbortUpload(ctx, bucket, u.key, u.id)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !complete || i < 0 {
		if errors.Is(err, store.ErrNoSuchUpload) && (doubtful || !w.model.undisturbed(recoveries)) {
			err = nil
		}
		w.count("abort of an upload", err)
		if err != nil {
			w.checkError("aborting an upload of", u.parts[0], err)
		}
	}
	if err == nil {
		w.model.uploads = slices.DeleteFunc(w.model.uploads, func(x *upload) bool { return x == u })
	}
	return err
}

// abortUploads aborts the uploads of some keys, also those that the model does not know. It repeats
// that for those that have ended: a request that met a fault may have left their parts.
func (w *world) abortUploads(of func(key string) bool) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	all, _, _, err := w.s3.ListUploads(ctx, bucket, "", "", "", "", store.ListMax)
	w.mu.Lock()
	for _, up := range all {
		if of(up.Key) && w.isCompletedElsewhere(up) {
			w.count("abort of an upload that another history has completed", nil)
			w.setbacks.lostUploads = append(w.setbacks.lostUploads, up.Key)
		}
	}
	for _, u := range w.model.started {
		if of(u.key) {
			w.doubtUpload(u)
			all = append(all, store.Upload{Key: u.key, ID: u.id})
		}
	}
	w.mu.Unlock()
	for _, up := range all {
		if !of(up.Key) {
			continue
		}
		if failed := w.s3.AbortUpload(ctx, bucket, up.Key, up.ID); !errors.Is(failed, store.ErrNoSuchUpload) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// isCompletedElsewhere reports whether a recovery has joined an open upload with the object that its completion
// has made. The trash keeps all its parts while that object has one. The caller holds mu.
func (w *world) isCompletedElsewhere(up store.Upload) bool {
	unended := slices.ContainsFunc(w.model.uploads, func(u *upload) bool { return u.id == up.ID })
	return !w.setbacks.first.IsZero() && !unended && slices.ContainsFunc(w.model.objects, func(o *object) bool { return o.key == up.Key && o.live() })
}

// finishUploads ends and reads the uploads that are open, in some runs only days later.
func (w *world) finishUploads() {
	uploads := slices.DeleteFunc(slices.Clone(w.model.uploads), func(u *upload) bool { return u.doubtful })
	w.insist(Recovery, "aborting the other uploads", func() error {
		return w.abortUploads(func(key string) bool {
			return !slices.ContainsFunc(uploads, func(u *upload) bool { return u.key == key })
		})
	})
	for n := 0; w.shape.LongUploads && len(uploads) > 0 && n < orphanNaps && !w.failed(); n++ {
		w.nap(napMax)
		w.pass(afterNap + 100*w.shape.DiskDelay + 10*w.shape.MoveDelay)
	}
	for _, u := range uploads {
		complete := w.fork().IntN(4) > 0
		w.insist(Recovery, "ending an upload of "+u.key, func() error { return w.endUpload(w.gateways[0], u, complete) })
		for _, o := range w.model.objects {
			if o.key == u.key {
				w.insist(Readable, "GET "+o.String(), func() error { return w.get(o) })
			}
		}
	}
}
