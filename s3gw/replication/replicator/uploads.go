package replicator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"ashlar/internal/parallel"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// The multipart uploads that a lane has open at its remote. They are saved with its progress, so any
// gateway continues an interrupted version, or aborts the uploads of one that is not needed any more.

const (
	// uploadsMax bounds the uploads that a lane keeps after a failure.
	uploadsMax   = 128
	abortTimeout = 5 * time.Second
)

// purpose says what an upload is for.
type purpose struct {
	Key     string
	Version store.VersionID
	// ChunksOf is the number of the part whose chunks it has, or 0 if it has the version's parts.
	ChunksOf int `json:",omitempty"`
}

type openUpload struct {
	purpose
	ID string
	// Headers is a hash of those that began it. They may have tags and a lock.
	Headers uint64
}

// openUploads is safe for concurrent use.
type openUploads struct {
	mu  sync.Mutex
	all []openUpload
}

func (u *openUploads) list() []openUpload {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.all)
}

func (u *openUploads) add(uploads ...openUpload) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = append(u.all, uploads...)
}

func (u *openUploads) remove(upload openUpload) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.all = slices.DeleteFunc(u.all, func(other openUpload) bool { return other == upload })
}

// storedPart is a part of an open upload.
type storedPart struct {
	PartNumber int
	Size       int64
	ETag       string
}

// resume returns the upload for a purpose with its parts by number. It begins one if none can be continued.
func (r *remote) resume(ctx context.Context, p purpose, h http.Header) (openUpload, map[int]storedPart, error) {
	headers := xxh3.HashString(fmt.Sprint(h))
	for _, u := range r.uploads.list() {
		if u.purpose != p {
			continue
		}
		if u.Headers == headers {
			if parts, err := r.listParts(ctx, u); !isPermanent(err) {
				return u, parts, err
			}
		}
		if err := r.abort(ctx, u); err != nil {
			return u, nil, err
		}
	}
	var started struct {
		ID string `xml:"UploadId"`
	}
	if _, err := r.do(ctx, request{method: http.MethodPost, key: p.Key, query: url.Values{"uploads": {""}}, header: h, document: &started}); err != nil {
		return openUpload{}, nil, err
	}
	if started.ID == "" {
		return openUpload{}, nil, fmt.Errorf("%s gave no id for an upload", r.target.Endpoint)
	}
	u := openUpload{p, started.ID, headers}
	r.uploads.add(u)
	return u, nil, nil
}

func (r *remote) listParts(ctx context.Context, u openUpload) (map[int]storedPart, error) {
	parts := map[int]storedPart{}
	for after := 0; ; {
		var page struct {
			IsTruncated bool
			Part        []storedPart
		}
		query := url.Values{"uploadId": {u.ID}, "part-number-marker": {strconv.Itoa(after)}}
		if _, err := r.do(ctx, request{method: http.MethodGet, key: u.Key, query: query, document: &page}); err != nil {
			return nil, err
		}
		before := after
		for _, p := range page.Part {
			p.ETag = s3.CleanETag(p.ETag)
			parts[p.PartNumber], after = p, max(after, p.PartNumber)
		}
		if !page.IsTruncated || after == before || after >= store.PartsMax {
			return parts, nil
		}
	}
}

// abort ends an upload. One that the remote does not let it abort is left to a lifecycle rule.
func (r *remote) abort(ctx context.Context, u openUpload) error {
	q := request{method: http.MethodDelete, key: u.Key, query: url.Values{"uploadId": {u.ID}}}
	if u.ChunksOf != 0 {
		q.header = http.Header{ChunksHeader: {"1"}}
	}
	_, err := r.do(ctx, q)
	if err != nil && !isPermanent(err) {
		return err
	}
	r.uploads.remove(u)
	return nil
}

// abortAll tries briefly to abort uploads, even if ctx has ended.
func (r *remote) abortAll(ctx context.Context, uploads []openUpload) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = parallel.Try(keysAtOnce, len(uploads), func(i int) error { return r.abort(ctx, uploads[i]) }) // the lane tries again
}

// endUploads aborts what is left of a version's transfer, unless the next one can continue it.
func (r *remote) endUploads(ctx context.Context, o *store.Object, result error) {
	all := r.uploads.list()
	tooMany := len(all) > uploadsMax
	lateRejection := s3client.StatusOf(result) == http.StatusOK && s3client.CodeOf(result) == "InvalidPart"
	if result != nil && !isPermanent(result) && !lateRejection && !tooMany {
		return
	}
	own := slices.DeleteFunc(all, func(u openUpload) bool { return u.Key != o.Key || u.Version != o.Replication.ID })
	r.abortAll(ctx, own)
	for i := 0; tooMany && i < len(own); i++ {
		r.uploads.remove(own[i])
	}
}

// abandon aborts the uploads of versions that are gone, or need not be sent any more.
func (l *lane) abandon(ctx context.Context) (busy bool, err error) {
	var abandoned []openUpload
	for _, u := range l.uploads.list() {
		if l.window.holds(u.Key, u.Version) {
			continue
		}
		o, err := l.feed.Version(ctx, u.Key, u.Version)
		if errors.Is(err, store.ErrNoSuchVersion) || err == nil && !l.due(&o) {
			abandoned = append(abandoned, u)
		}
	}
	if abandoned == nil {
		return false, nil
	}
	l.abortAll(ctx, abandoned)
	return false, l.save(ctx, nil, func(*progress) {})
}

// leave aborts the uploads that no later lane will know: those that were not saved, or all if the rules are gone.
func (l *lane) leave(ctx context.Context) {
	uploads := l.uploads.list()
	if len(uploads) == 0 {
		return
	}
	saved := l.progress().Uploads
	if l.continues(ctx) {
		uploads = slices.DeleteFunc(uploads, func(u openUpload) bool { return slices.Contains(saved, u) })
	}
	l.abortAll(ctx, uploads)
}

// continues reports whether the bucket may still have an enabled rule for the remote.
func (l *lane) continues(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	setting, err := l.source.Setting(ctx, l.slot.bucket, replication.Setting)
	if err != nil {
		return !errors.Is(err, store.ErrNoSuchBucket)
	}
	c, err := replication.Decode(setting)
	i := remoteIndex(c, &l.Remote)
	return err != nil || i >= 0 && c.Active(i)
}
