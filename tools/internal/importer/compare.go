package importer

import (
	"context"
	"crypto/sha256"
	"errors"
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
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// errReplaced says that what looked like the copy of a null version is another object.
var errReplaced = errors.New("the destination has another null version")

// state returns the tags and the lock of a version, whose response headers are given, as
// request headers in a canonical form.
func state(ctx context.Context, e *endpoint, get signed.Call, response http.Header) (http.Header, error) {
	h := http.Header{}
	if response.Get("X-Amz-Object-Lock-Mode") == "" { // MinIO can keep a date without a mode
		response.Del("X-Amz-Object-Lock-Mode")
		response.Del("X-Amz-Object-Lock-Retain-Until-Date")
	}
	lock, err := s3.LockOf(response, time.Time{})
	if err != nil {
		return nil, err
	}
	if lock.Hold != store.HoldOn {
		lock.Hold = ""
	}
	for _, f := range s3.LockHeaders(lock) {
		h.Set(f.Name, f.Value)
	}
	if n, _ := strconv.Atoi(response.Get("X-Amz-Tagging-Count")); n == 0 {
		return h, nil
	}
	var doc struct {
		Tags []s3.Tag `xml:"TagSet>Tag"`
	}
	get.Method, get.Query = http.MethodGet, optional("versionId", get.Query.Get("versionId"))
	get.Query.Set("tagging", "")
	err = e.decode(ctx, get, &doc)
	tags := url.Values{}
	for _, t := range doc.Tags {
		tags.Set(t.Key, t.Value)
	}
	h.Set("X-Amz-Tagging", strings.ReplaceAll(tags.Encode(), "+", "%20"))
	return h, err
}

func headState(ctx context.Context, e *endpoint, head signed.Call) (http.Header, error) {
	h, _, err := e.do(ctx, head)
	if err != nil {
		return nil, err
	}
	return state(ctx, e, head, h)
}

func (b *bucket) readCopy(method string, p *pair) signed.Call {
	return signed.Call{Method: method, Bucket: b.name, Key: p.Key, Query: optional("versionId", p.copyID())}
}

// reconcile brings the tags and the lock of a copy up to date.
func (b *bucket) reconcile(ctx context.Context, p *pair) error {
	if p.marker() || b.opt.DryRun {
		return nil
	}
	if p.ID == store.NullVersion && p.copy.ETag != p.ETag { // only its hidden id tells; this update changes nothing
		if _, _, err := b.to.do(ctx, b.write(replicator.ActionUpdate, p, nil)); statusOf(err) == http.StatusNotFound {
			return errReplaced
		} else if err != nil {
			return err
		}
	}
	if b.opt.Quick {
		return nil
	}
	want, err := headState(ctx, b.from, b.read(http.MethodHead, p))
	if err != nil {
		return err
	}
	has, err := headState(ctx, b.to, b.readCopy(http.MethodHead, p))
	if err != nil || maps.EqualFunc(want, has, slices.Equal) {
		return err
	}
	// The later change wins, and clients' changes are stamped in nanoseconds. A stamp in
	// milliseconds therefore wins over earlier imports and loses to every client.
	update := b.write(replicator.ActionUpdate, p, want)
	for _, name := range []string{"tags-at", "retention-at", "hold-at"} {
		update.Query.Set(name, strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	if _, _, err := b.to.do(ctx, update); statusOf(err) == http.StatusNotFound && p.ID == store.NullVersion {
		return errReplaced
	} else if err != nil {
		return err
	}
	if has, err = headState(ctx, b.to, b.readCopy(http.MethodHead, p)); err != nil {
		return err
	}
	if maps.EqualFunc(want, has, slices.Equal) {
		b.Updated.Add(1)
	} else {
		b.notice(Notice{Type: Changed, Bucket: b.name, Key: p.Key, Version: p.ID, Reason: "the destination keeps a longer retention, or tags or a lock that a client set there"})
	}
	return nil
}

// compareData reads a version from both sides.
func (b *bucket) compareData(ctx context.Context, p *pair) error {
	want, err := digest(ctx, b.from, b.read(http.MethodGet, p))
	if err != nil {
		return err
	}
	has, err := digest(ctx, b.to, b.readCopy(http.MethodGet, p))
	if err == nil && has != want {
		err = errors.New("the data differs: delete this version at the destination and run the import again")
	}
	return err
}

func digest(ctx context.Context, e *endpoint, get signed.Call) (string, error) {
	resp, err := e.open(ctx, get, nil, 0)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, resp.Body); err != nil {
		return "", transient{err}
	}
	return string(sum.Sum(nil)), nil
}
