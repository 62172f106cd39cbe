package simulation

// The clients of the mirrored buckets, their model, and the checks of a pair of sites.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/recovery"
)

// Mirrored is the property of a pair of sites.
const Mirrored Property = "(m) a standby has what it calls complete, and catches up"

const (
	plainBucket, versionedBucket = "mirrored", "mirrored-versions"
	// passingBucket is created and deleted. The standby may keep a copy under a longer name.
	passingBucket = "mirrored-passing"
	passingKey    = "passing"
	mirroredKeys  = 4
	// uploadKey is the only key that clients write in parts.
	uploadKey   = "m0"
	settingName = "tagging"
	mirroredTag = "tag"

	// The values of a subject that has no content.
	absent, marker = "absent", "a delete marker"
)

// mirrorModel is what the clients of the mirrored buckets were told. world.mu guards it.
type mirrorModel struct {
	subjects []*subject
	// protected has the cluster's versions whose pieces must stay.
	protected []*object
	// changes counts the requests that have begun or ended, and writing those in between.
	changes, writing int
	// copied is the time up to which the site in memory was last seen to be a complete standby.
	copied time.Time
	// returning: the cluster may have gone back as the primary, and has not discarded its changes yet.
	returning bool
	wentBack  time.Time
	// unnoticed: one shard may have lost rows while the others went on. No token shows that.
	unnoticed bool
}

// subject is a key of plainBucket, a version in versionedBucket, or without a key a bucket's setting.
type subject struct {
	bucket, key, version string
	states               []*subjectState
	busy                 bool
	// gone is the deletion after which the standby goneAt was seen without it.
	gone   *subjectState
	goneAt *site
}

// subjectState is the effect of a request.
type subjectState struct {
	value string
	at    *site
	// responded is zero while the request is in flight. sure: it succeeded, and nothing may have undone it.
	responded time.Time
	sure      bool
}

func (s *subject) String() string {
	return strings.TrimSpace(s.bucket + "/" + s.key + " " + s.version)
}

func (s *subject) last() *subjectState { return s.states[len(s.states)-1] }

// since returns the values that a site may have if it has every change from before a time.
func (s *subject) since(complete time.Time) (values []string) {
	for _, state := range slices.Backward(s.states) {
		values = append(values, state.value)
		if state.sure && state.responded.Before(complete) {
			break
		}
	}
	return values
}

func (s *subject) history(began time.Time) string {
	var all []string
	for _, state := range s.states[1:] {
		all = append(all, fmt.Sprintf("%q at the %s (%v, sure: %t)", state.value, state.at.name, state.responded.Sub(began).Round(time.Millisecond), state.sure))
	}
	return strings.Join(all, ", ")
}

// valueOf describes an object. The tag is last.
func valueOf(content []byte, tag string) string {
	return fmt.Sprintf("%d bytes %.6x, tag %s", len(content), sha256.Sum256(content), tag)
}

func (m *mirrorModel) subject(bucket, key, version string) *subject {
	for _, s := range m.subjects {
		if s.bucket == bucket && s.key == key && s.version == version {
			return s
		}
	}
	s := &subject{bucket: bucket, key: key, version: version, states: []*subjectState{{value: absent, sure: true}}}
	m.subjects = append(m.subjects, s)
	return s
}

// unprotect allows the cluster to delete the pieces of a key, or with an empty one of all. The caller holds mu.
func (w *world) unprotect(key string) {
	w.sites.protected = slices.DeleteFunc(w.sites.protected, func(o *object) bool {
		if key == "" || o.key == key {
			w.model.allow(o, nil)
		}
		return !o.live()
	})
}

// sitesMayForget is called as mayForget is. A standby gets again what it loses. A primary loses the
// changes that it has not sent.
func (w *world) sitesMayForget(since time.Time) {
	p := w.sites
	if p == nil {
		return
	}
	w.unprotect("")
	p.returning, p.wentBack = true, time.Now()
	for _, s := range p.subjects {
		s.gone = nil
		for _, state := range s.states {
			if state.at == p.cluster && !state.responded.Before(p.copied) && (state.responded.After(since) || !s.survivesMerge(state)) {
				state.sure = false
			}
		}
	}
}

// sitesMayNotNotice is called if a shard goes back, and its journal may not show that. The caller holds mu.
func (w *world) sitesMayNotNotice() {
	if w.sites != nil && len(w.operator.Map().Shards) > 1 {
		w.sites.unnoticed = true
		w.count("restore that the pair may not notice", nil)
	}
}

// journalLags reports whether a shard's journal may lack a committed change. The caller holds mu.
func (w *world) journalLags(sh recovery.Shard) bool {
	return !mustLackNothing(sh) && (sh.Damaged || !sh.Until.After(w.model.committed[sh.Shard]))
}

// survivesMerge reports whether a state is a new version. Other changes of a returning site may become conflicts.
func (s *subject) survivesMerge(state *subjectState) bool {
	return s.version != "" && state == s.states[1] && state.value != marker
}

func (w *world) createMirrored(primary *site) error {
	for _, name := range []string{plainBucket, versionedBucket} {
		if err := primary.CreateBucket(w.ctx, account, name, ""); err != nil && !ashlar.Is(err, ashlar.Exists) {
			return err
		}
	}
	return primary.SetVersioning(w.ctx, versionedBucket, store.VersioningEnabled)
}

// writablePrimary returns the primary, unless a former one is giving it changes, or there is none.
func (w *world) writablePrimary() *site {
	p := w.sites
	w.mu.Lock()
	recoveries, returning := w.model.recoveries, p.returning
	w.mu.Unlock()
	s, _ := w.inRole(replication.RolePrimary)
	if s == nil || !returning {
		return s
	}
	standby, primary := w.role(p.other(s), replication.RoleStandby), w.role(s, replication.RolePrimary)
	w.mu.Lock()
	defer w.mu.Unlock()
	if standby == nil || primary == nil || strings.Contains(standby.Activity+primary.Activity, "former primary") || !w.model.undisturbed(recoveries) {
		return nil
	}
	// A primary that has gone back keeps its role until it hears from the standby.
	p.returning = s == p.cluster && !standby.CompleteUpTo.After(p.wentBack)
	if p.returning {
		return nil
	}
	return s
}

// changeMirrored sends n requests to the primary.
func (w *world) changeMirrored(r *rand.Rand, n int) {
	at := w.writablePrimary()
	for i := 0; i < n && at != nil; i++ {
		if w.changeOne(r, at) != nil {
			return
		}
	}
}

func (w *world) changeOne(r *rand.Rand, at *site) error {
	p := w.sites
	key, name := fmt.Sprint("m", r.IntN(mirroredKeys)), oneOf(r, plainBucket, versionedBucket)
	w.mu.Lock()
	existing := slices.DeleteFunc(slices.Clone(p.subjects), func(s *subject) bool { return s.key == "" || s.last().value == absent })
	w.mu.Unlock()
	switch n := r.IntN(12); {
	case n == 0:
		value := fmt.Sprint("setting ", r.Uint32())
		return w.changeSubject(at, name, "", "", value, func(ctx context.Context) (string, error) {
			return "", at.PutSetting(ctx, name, settingName, []byte(value))
		})
	case n == 1:
		return w.stepPassing(r, at)
	case n == 2:
		return w.changeSubject(at, versionedBucket, key, "", marker, func(ctx context.Context) (string, error) {
			made, err := at.DeleteObject(ctx, versionedBucket, key, "", account, store.Conditions{})
			return made.Version, err
		})
	case n == 3 && len(existing) > 0:
		return w.tagMirrored(r, at, oneOf(r, existing...))
	case n < 7 && len(existing) > 0:
		s := oneOf(r, existing...)
		return w.deleteMirrored(at, s.bucket, s.key, s.version)
	}
	content := w.someContent(r)
	return w.changeSubject(at, name, key, "", valueOf(content, ""), func(ctx context.Context) (string, error) {
		stored, err := w.putMirrored(ctx, r, at, name, key, content)
		return stored.Version, err
	})
}

func (w *world) putMirrored(ctx context.Context, r *rand.Rand, at *site, name, key string, content []byte) (store.Object, error) {
	var encryption *store.Encryption
	if w.keyring != nil {
		encryption = oneOf(r, nil, &store.Encryption{Mode: store.SSES3}, &store.Encryption{Mode: store.SSEKMS})
	}
	if key != uploadKey {
		return at.PutObject(ctx, &store.PutRequest{Bucket: name, Key: key, Owner: account, Encryption: encryption}, newBody(content))
	}
	id, err := at.CreateUpload(ctx, &store.Upload{Bucket: name, Key: key, Owner: account, Encryption: encryption})
	if err != nil {
		return store.Object{}, err
	}
	part, err := at.PutPart(ctx, name, key, id, 2, newBody(content))
	if err != nil {
		return store.Object{}, err
	}
	return at.CompleteUpload(ctx, name, key, id, []store.CompletePart{{Number: 2, ETag: part.ETag}}, nil, store.Conditions{})
}

func (w *world) deleteMirrored(at *site, name, key, version string) error {
	return w.changeSubject(at, name, key, version, absent, func(ctx context.Context) (string, error) {
		_, err := at.DeleteObject(ctx, name, key, version, account, store.Conditions{})
		return "", err
	})
}

func (w *world) tagMirrored(r *rand.Rand, at *site, s *subject) error {
	w.mu.Lock()
	last := *s.last()
	w.mu.Unlock()
	content, _, isObject := strings.Cut(last.value, "tag ")
	if !isObject || !last.sure {
		return nil
	}
	tag := fmt.Sprint(r.Uint32())
	return w.changeSubject(at, s.bucket, s.key, s.version, content+"tag "+tag, func(ctx context.Context) (string, error) {
		_, err := at.SetTags(ctx, s.bucket, s.key, s.version, map[string]string{mirroredTag: tag})
		return "", err
	})
}

// stepPassing creates passingBucket with an object, or deletes both. The model has neither.
func (w *world) stepPassing(r *rand.Rand, at *site) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	err := at.CreateBucket(ctx, account, passingBucket, "")
	if err == nil {
		_, err = w.putMirrored(ctx, r, at, passingBucket, passingKey, w.someContent(r))
	} else if _, err = at.DeleteObject(ctx, passingBucket, passingKey, "", account, store.Conditions{}); err == nil {
		err = at.DeleteBucket(ctx, passingBucket)
		w.change(func() { w.count("deletion of a mirrored bucket", err) })
	}
	return w.watch(err)
}

// changeSubject sends a request, and enters it in the model. A write to versionedBucket without a
// version makes a subject, with the version that send returns.
func (w *world) changeSubject(at *site, name, key, version, value string, send func(context.Context) (string, error)) error {
	p, state := w.sites, &subjectState{value: value, at: at}
	creates := name == versionedBucket && key != "" && version == ""
	w.mu.Lock()
	recoveries := w.model.recoveries
	if !creates {
		s := p.subject(name, key, version)
		if s.busy {
			w.mu.Unlock()
			return nil
		}
		s.busy, s.states = true, append(s.states, state)
		defer w.change(func() { s.busy = false })
	}
	p.changes, p.writing = p.changes+1, p.writing+1
	if key != "" {
		w.unprotect(key)
	}
	w.mu.Unlock()
	ctx, cancel := w.requestContext()
	defer cancel()
	version, err := send(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	p.changes, p.writing = p.changes+1, p.writing-1
	state.responded, state.sure = time.Now(), err == nil && (at == p.memory || w.model.undisturbed(recoveries) && !p.returning)
	w.count("mirrored change at the "+at.name, err)
	if creates && err == nil {
		s := p.subject(name, key, version)
		s.states = append(s.states, state)
	}
	return err
}

// readSubject returns the value that a site has, and the object if that is one.
func (w *world) readSubject(at *site, s *subject) (string, store.Object, error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	if s.key == "" {
		value, err := at.Setting(ctx, s.bucket, settingName)
		return cmp.Or(string(value), absent), store.Object{}, err
	}
	found, err := at.HeadObject(ctx, s.bucket, s.key, s.version)
	switch isMarker := errors.Is(err, store.ErrDeleteMarker); {
	case isMarker && s.version != "":
		return marker, store.Object{}, nil
	case isMarker || notFound(err):
		return absent, store.Object{}, nil
	case err != nil:
		return "", found, err
	}
	r, err := at.OpenObject(ctx, &found, 0, found.Bytes)
	if err != nil {
		return "", found, err
	}
	defer r.Close()
	content, err := io.ReadAll(r)
	return valueOf(content, found.Tags[mirroredTag]), found, err
}

// checkStandby requires that the standby has every change from before the time that it calls
// complete. It may still have what the primary has deleted, until it was once seen without it.
func (w *world) checkStandby() {
	p := w.sites
	w.mu.Lock()
	recoveries, subjects := w.model.recoveries, slices.Clone(p.subjects)
	w.mu.Unlock()
	at, status := w.inRole(replication.RoleStandby)
	if at == nil || status.CompleteUpTo.IsZero() || status.Activity != "" {
		return
	}
	complete := status.CompleteUpTo
	for _, s := range subjects {
		w.mu.Lock()
		gone, goneAt, changes, idle := s.gone, s.goneAt, p.changes, p.writing == 0
		w.mu.Unlock()
		value, found, err := w.readSubject(at, s)
		w.mu.Lock()
		w.count("read at a complete standby", err)
		if err != nil || p.unnoticed || !w.model.undisturbed(recoveries) {
			w.mu.Unlock()
			return
		}
		last, allowed := s.last(), s.since(complete)
		settled := last.sure && last.responded.Before(complete)
		switch delayed := slices.Contains(allowed, absent); {
		case gone == last && goneAt == at && value != absent:
			w.failLocked(Mirrored, "%v was deleted, and the %s has it again: %s", s, at.name, s.history(w.began))
		case !slices.Contains(allowed, value) && !(delayed && slices.Contains(s.since(time.Time{}), value)):
			w.failLocked(Mirrored, "the %s is complete up to %v, and %v is %q there: %s", at.name, complete.Sub(w.began), s, value, s.history(w.began))
		case settled && value == absent:
			s.gone, s.goneAt = last, at
		case settled && value == last.value && at == p.cluster && idle && changes == p.changes && w.rewrites == nil:
			w.protectMirrored(s.bucket, found)
		}
		if at == p.memory && complete.After(p.copied) {
			p.copied = complete
		}
		w.mu.Unlock()
	}
}

// protectMirrored gives a version the properties of those that the cluster has acknowledged. The caller holds mu.
func (w *world) protectMirrored(name string, found store.Object) {
	if len(found.Extents) == 0 || w.model.stripes[found.Extents[0].Stripe(found.Bucket, found.Key, 0).ID] != nil {
		return
	}
	o := &object{bucket: name, key: found.Key, version: found.Version, contents: [][]byte{nil}}
	w.model.protect(o, found)
	w.sites.protected = append(w.sites.protected, o)
}

// mirroredBuckets returns those of a site, with the copies of deleted ones.
func (w *world) mirroredBuckets(ctx context.Context, at *site) ([]store.Bucket, error) {
	all, _, err := at.ListBuckets(ctx, account, "", "", store.ListMax)
	return slices.DeleteFunc(all, func(b store.Bucket) bool { return b.Name == bucket }), err
}

// eachMirrored reads all versions of a site.
func (w *world) eachMirrored(at *site, do func(s *subject, value string, found store.Object)) error {
	ctx, cancel := context.WithTimeout(w.ctx, searchLag)
	defer cancel()
	buckets, err := w.mirroredBuckets(ctx, at)
	for _, b := range buckets {
		page, failed := at.ListVersions(ctx, store.VersionsRequest{Bucket: b.Name, Max: store.ListMax})
		err = errors.Join(err, failed)
		for _, v := range page.Objects {
			s := &subject{bucket: b.Name, key: v.Key, version: v.Version}
			value, found, failed := w.readSubject(at, s)
			if failed != nil {
				return fmt.Errorf("GET %v at the %s: %w", s, at.name, failed)
			}
			do(s, value, found)
		}
	}
	return err
}

// compareSites says where the sites differ from each other, or from the model. It uses no code of the pair.
func (w *world) compareSites() error {
	p := w.sites
	var listings [2]map[string]string
	for i, at := range p.both() {
		listings[i] = map[string]string{}
		err := w.eachMirrored(at, func(s *subject, value string, _ store.Object) {
			if !strings.HasPrefix(s.bucket, passingBucket+"-") {
				listings[i][s.String()] = value
			}
		})
		if err != nil || p.unnoticed {
			return err
		}
		for _, s := range p.subjects {
			value, _, err := w.readSubject(at, s)
			if err != nil {
				return err
			}
			if !slices.Contains(s.since(time.Now().Add(1)), value) {
				return fmt.Errorf("%v is %q at the %s: %s", s, value, at.name, s.history(w.began))
			}
		}
	}
	if !maps.Equal(listings[0], listings[1]) {
		return fmt.Errorf("the site in memory has %q, and the cluster %q", listings[0], listings[1])
	}
	return nil
}

// protectAllMirrored is called when nothing changes the mirrored buckets any more.
func (w *world) protectAllMirrored() {
	if w.sites == nil || w.over() {
		return
	}
	w.change(func() { w.unprotect("") })
	w.insist(Mirrored, "reading the mirrored buckets", func() error {
		return w.eachMirrored(w.sites.cluster, func(s *subject, _ string, found store.Object) {
			w.change(func() { w.protectMirrored(s.bucket, found) })
		})
	})
}

// rereadMirrored follows the collection of the garbage, and the loss of all metadata.
func (w *world) rereadMirrored() {
	if w.sites != nil && !w.over() {
		w.insist(Mirrored, "comparing the sites again", w.compareSites)
	}
}

// repairMirrored has the site in memory send what the status calls unreadable. Only a primary may
// have lost something permanently, or the copy of a deleted bucket. The operator deletes that.
func (w *world) repairMirrored() {
	lost := slices.DeleteFunc(slices.Clone(w.status.UnreadableObjects), func(name string) bool { return strings.HasPrefix(name, bucket+"/") })
	p := w.sites
	if p == nil || len(lost) == 0 {
		return
	}
	w.wakeSites()
	w.restorePrimary()
	w.declareDestroyedLost()
	repaired := w.repairFrom(p.memory) == nil
	_ = w.eachMirroredUpload(func(ctx context.Context, name string, up store.Upload) error {
		if !slices.Contains(lost, name+"/"+up.Key) {
			return nil
		}
		return w.s3.AbortUpload(ctx, name, up.Key, up.ID)
	}) // the next round tries again
	isPrimary := w.role(p.cluster, replication.RolePrimary) != nil
	for _, object := range lost {
		if name, key, _ := strings.Cut(object, "/"); repaired && isPrimary && !strings.HasPrefix(name, passingBucket+"-") {
			w.deleteUnreadable(name, key)
		}
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	buckets, _ := w.mirroredBuckets(ctx, p.cluster) // the same
	for _, b := range buckets {
		if strings.HasPrefix(b.Name, passingBucket+"-") { // the status may have its former name
			w.deleteUnreadable(b.Name, passingKey)
		}
	}
	if time.Since(w.disturbed) < catchUpMax {
		return
	}
	// Nobody can delete a version at a standby.
	if status := w.role(p.cluster, replication.RoleStandby); status != nil && (p.unnoticed || strings.Contains(status.Activity, "former primary")) {
		w.note("ashlar site status: %+v", *status)
		w.change(func() { w.stopChecking(cannotReturn) })
	}
}

// deleteUnreadable deletes the versions of a key that the cluster cannot read.
func (w *world) deleteUnreadable(name, key string) {
	ctx, cancel := w.requestContext()
	defer cancel()
	at := w.sites.cluster
	page, _ := at.ListVersions(ctx, store.VersionsRequest{Bucket: name, Prefix: key, Max: store.ListMax}) // the next round tries again
	for _, v := range page.Objects {
		if _, _, err := w.readSubject(at, &subject{bucket: name, key: key, version: v.Version}); err == nil {
			continue
		}
		version := v.Version
		if name != versionedBucket {
			version = ""
		}
		remove := func(ctx context.Context) (string, error) {
			_, err := at.DeleteObject(ctx, name, key, v.Version, account, store.Conditions{})
			return "", err
		}
		var err error
		if key == passingKey {
			_, err = remove(ctx)
		} else {
			err = w.changeSubject(at, name, key, version, absent, remove)
		}
		w.note("%s/%s is lost, and is deleted: %v", name, key, cmp.Or[any](err, "done"))
	}
}
