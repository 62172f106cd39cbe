package importer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	headerTags  = "X-Amz-Tagging"
	headerMode  = "X-Amz-Object-Lock-Mode"
	headerUntil = "X-Amz-Object-Lock-Retain-Until-Date"
	headerHold  = "X-Amz-Object-Lock-Legal-Hold"
)

// errReplaced says that the source has rewritten a null version within the second, with the same data.
var errReplaced = errors.New("the destination has another null version")

// The state of a version is its tags and its lock, as request headers in a canonical form. Stores
// omit both from a response if the key may not read them, so an absence has to be confirmed.

// lockState returns the lock that a response shows, in that form.
func lockState(response http.Header) (http.Header, error) {
	h := http.Header{}
	if response.Get(headerMode) == "" { // MinIO can keep a date without a mode
		response.Del(headerMode)
		response.Del(headerUntil)
	}
	lock, err := s3.LockOf(response, time.Time{})
	if lock.Hold != store.HoldOn {
		lock.Hold = ""
	}
	for _, f := range s3.LockHeaders(lock) {
		h.Set(f.Name, f.Value)
	}
	return h, err
}

func hasTags(response http.Header) bool {
	n, _ := strconv.Atoi(response.Get("X-Amz-Tagging-Count"))
	return n > 0
}

// subresource reads a document about the version that get names. A version without it leaves into unchanged.
func (e *endpoint) subresource(ctx context.Context, get s3client.Call, name string, into any, roots ...string) error {
	get.Method, get.Header, get.Query = http.MethodGet, nil, optional("versionId", get.Query.Get("versionId"))
	get.Query.Set(name, "")
	h, err := e.decode(ctx, get, roots[0], into, roots[1:]...)
	switch s := s3client.StatusOf(err); {
	case name == "tagging" && s == 0 && h.Get("Etag") != "" && !hasTags(h): // a store without tags sends the object
		return nil
	case err == nil, s == http.StatusNotImplemented && isUnsupported(err):
		return nil
	case s == http.StatusForbidden:
		return fmt.Errorf("the key may not read its %s, so the version was left as it is: %w", name, err)
	}
	switch s3client.CodeOf(err) {
	case "NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError", "NoSuchObjectLegalHold", "NoSuchTagSet", "NoSuchTagSetError":
		return nil
	}
	return err
}

// addTags reads the tags of the version that get names, and adds them to h.
func (e *endpoint) addTags(ctx context.Context, get s3client.Call, h http.Header) error {
	var doc struct {
		Tags []s3.Tag `xml:"TagSet>Tag"`
	}
	err := e.subresource(ctx, get, "tagging", &doc, "Tagging")
	tags := url.Values{}
	for _, t := range doc.Tags {
		tags.Set(t.Key, t.Value)
	}
	if len(tags) > 0 {
		h.Set(headerTags, strings.ReplaceAll(tags.Encode(), "+", "%20"))
	}
	return err
}

// sourceState returns the state of a version of the source, given the headers of a response for it. With
// sure, it asks for the tags even if the response shows none.
func (b *bucket) sourceState(ctx context.Context, p *pair, response http.Header, sure bool) (http.Header, error) {
	b.reportDropped(response)
	get := b.read(http.MethodGet, p)
	var lock struct{ Mode, RetainUntilDate, Status string }
	if b.locking && response.Get(headerMode) == "" {
		if err := b.from.subresource(ctx, get, "retention", &lock, "Retention", "ObjectLockRetention"); err != nil {
			return nil, err
		}
		response.Set(headerMode, lock.Mode)
		response.Set(headerUntil, lock.RetainUntilDate)
	}
	if b.locking && response.Get(headerHold) == "" {
		if err := b.from.subresource(ctx, get, "legal-hold", &lock, "LegalHold", "ObjectLockLegalHold"); err != nil {
			return nil, err
		} else if lock.Status != "" {
			response.Set(headerHold, lock.Status)
		}
	}
	h, err := lockState(response)
	if err != nil {
		return nil, err
	}
	// MinIO always counts tags. Elsewhere a run asks for those of one version, or of each if it is final or
	// if they decide who has access.
	askEach := b.opt.Final || b.access.dependsOnTags
	if !hasTags(response) && !sure && (b.source.minio || !askEach && b.trustsTagCount(ctx, get)) {
		return h, nil
	}
	return h, b.from.addTags(ctx, get, h)
}

// trustsTagCount asks once whether a response without a tag count means that there are no tags.
func (b *bucket) trustsTagCount(ctx context.Context, get s3client.Call) bool {
	b.askedTags.Do(func() {
		h := http.Header{}
		b.countsTags = b.from.addTags(ctx, get, h) == nil && len(h) == 0
	})
	return b.countsTags
}

func (b *bucket) readCopy(method string, p *pair) s3client.Call {
	return s3client.Call{Method: method, Bucket: b.name, Key: p.Key, Query: optional("versionId", p.copyID())}
}

// copyState returns the state of a version's copy, and the headers of the response.
func (b *bucket) copyState(ctx context.Context, p *pair) (state, response http.Header, err error) {
	head := b.readCopy(http.MethodHead, p)
	if response, _, err = b.to.do(ctx, head); err == nil {
		state, err = lockState(response)
	}
	if err == nil && b.opt.Final {
		err = b.mayReadCopies(ctx, head)
	}
	if err == nil && hasTags(response) {
		err = b.to.addTags(ctx, head, state)
	}
	return state, response, err
}

// mayReadCopies fails if the destination hides tags or locks from the import's key. It asks once for each bucket.
func (b *bucket) mayReadCopies(ctx context.Context, get s3client.Call) error {
	b.askedCopies.Do(func() {
		for _, ask := range [][2]string{{"tagging", "Tagging"}, {"retention", "Retention"}, {"legal-hold", "LegalHold"}} {
			if err := b.to.subresource(ctx, get, ask[0], new(struct{}), ask[1]); s3client.StatusOf(err) == http.StatusForbidden {
				b.copiesHidden = err
			}
			if !b.hasLocks {
				return
			}
		}
	})
	return b.copiesHidden
}

// reconcile brings the tags and the lock of a copy up to date.
func (b *bucket) reconcile(ctx context.Context, p *pair) error {
	quick := b.opt.Quick && (b.access.open || !b.access.dependsOnTags) // a new policy must not meet old tags
	if p.marker() || quick || b.root != nil {
		return nil
	}
	source, _, err := b.from.do(ctx, b.read(http.MethodHead, p))
	if err != nil {
		return err
	}
	has := http.Header{}
	if p.copy.Plain != attributesDigest(source) { // else the listing has shown all that a HEAD would
		var copied http.Header
		if has, copied, err = b.copyState(ctx, p); err != nil {
			return err
		}
		if p.ID == store.NullVersion && p.copy.Author == store.AuthorImport && !b.sameAttributes(source, copied) {
			return errReplaced
		}
	}
	want, err := b.sourceState(ctx, p, source, has.Get(headerTags) != "")
	if err == nil && b.defaultLock && p.copy.Author == store.AuthorImport {
		keepDefaultLock(want, has)
	}
	if err != nil || sameState(want, has) {
		return err
	}
	updated := p.copy.Author == store.AuthorImport && !keepsRetention(has, want) // the prediction of a dry run
	if !b.opt.DryRun {
		if p.copy.Author == store.AuthorImport && len(has) > 0 {
			err = b.keepState(ctx, p.copy, has, want)
		}
		if err == nil {
			err = b.updateState(ctx, p, want)
		}
		if err != nil {
			return err
		}
		if has, _, err = b.copyState(ctx, p); err != nil {
			return err
		}
		updated = sameState(want, has)
	}
	if updated {
		b.Updated.Add(1)
	} else {
		b.tell(Changed, p.version, "the destination keeps a retention that is longer or in compliance mode, or tags or a lock that a client set there")
	}
	return nil
}

func sameState(a, b http.Header) bool { return maps.EqualFunc(a, b, slices.Equal) }

// updateState gives a copy tags and a lock. The later change wins, and clients' changes are stamped in
// nanoseconds. A stamp in milliseconds therefore wins over earlier imports and loses to every client.
func (b *bucket) updateState(ctx context.Context, p *pair, state http.Header) error {
	update := b.write(replicator.ActionUpdate, p, state)
	for _, name := range []string{"tags-at", "retention-at", "hold-at"} {
		update.Query.Set(name, strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	_, _, err := b.to.do(ctx, update)
	return err
}

// keepsRetention reports whether the destination would keep its retention instead of the source's.
func keepsRetention(has, want http.Header) bool {
	old, _ := s3.LockOf(has, time.Time{}) // lockState has read both
	next, _ := s3.LockOf(want, time.Time{})
	if !old.Until.After(time.Now()) {
		return false
	}
	leavesCompliance := old.Mode == store.Compliance && next.Mode != store.Compliance
	return leavesCompliance || next.Until.Before(old.Until)
}

// attributesDigest returns what version.Plain is for an exact copy of a version with these headers.
func attributesDigest(h http.Header) string {
	get := func(name string) string { return strings.Join(h[name], ",") }
	a := store.Attributes{ContentType: get("Content-Type"), ContentEncoding: get("Content-Encoding"), ContentDisposition: get("Content-Disposition"),
		ContentLanguage: get("Content-Language"), CacheControl: get("Cache-Control"), Expires: get("Expires"),
		WebsiteRedirect: get("X-Amz-Website-Redirect-Location"), User: map[string]string{}}
	for name := range h {
		if short, ok := strings.CutPrefix(name, "X-Amz-Meta-"); ok {
			a.User[strings.ToLower(short)] = get(name)
		}
	}
	return replicator.AttributesDigest(&a)
}

// sameAttributes compares the headers that a client chooses.
func (b *bucket) sameAttributes(source, copied http.Header) bool {
	want, has := b.attributes(source), b.attributes(copied)
	for _, h := range []http.Header{want, has} {
		h.Del(headerEncryption)
		h.Del("X-Amz-Storage-Class")
		if source.Get("Content-Type") == "" {
			h.Del("Content-Type")
		}
	}
	return maps.EqualFunc(want, has, func(a, b []string) bool {
		// Stores encode other characters than ASCII differently.
		x, y := strings.Join(a, ","), strings.Join(b, ",")
		return x == y || strings.Contains(x+y, "=?")
	})
}

// compareData reads a version from both sides.
func (b *bucket) compareData(ctx context.Context, p *pair) error {
	want, err := b.sourceDigest(ctx, p)
	if err != nil {
		return err
	}
	has, err := digest(ctx, b.to, b.readCopy(http.MethodGet, p))
	if err == nil && has != want {
		err = errors.New("the data differs: delete this version at the destination and run the import again")
	}
	return err
}

func (b *bucket) sourceDigest(ctx context.Context, p *pair) (string, error) {
	if b.root == nil {
		return digest(ctx, b.from, b.read(http.MethodGet, p))
	}
	f, err := b.openFile(ctx, p.version)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum, err := f.sum(ctx, sha256.New(), 0, p.Size)
	return string(sum), err
}

func digest(ctx context.Context, e *endpoint, get s3client.Call) (string, error) {
	resp, err := e.download(ctx, get)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, resp.Body); err != nil {
		return "", s3client.ConnError{Err: err}
	}
	return string(sum.Sum(nil)), nil
}
