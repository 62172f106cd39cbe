package backupfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

const (
	// With pauses that double from a second, these attempts outlast an outage of two minutes.
	attempts = 8
	stallMax = 2 * time.Minute
)

// IsURL reports whether the location of a backup is a URL. Every scheme counts, so that s3://BUCKET
// is rejected and does not become a local directory.
func IsURL(location string) bool {
	scheme, _, found := strings.Cut(location, "://")
	return found && !strings.Contains(scheme, "/")
}

// Remote is an object in an S3 store, or for Rotate a prefix.
type Remote struct {
	client      *s3client.Client
	bucket, key string
	partBytes   int
	pause       time.Duration
}

// ParseURL parses https://HOST/BUCKET/KEY, and takes the access key from the environment.
func ParseURL(location string, prefix bool) (Remote, error) {
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.ContainsAny(location, "?#") { // not quoted: it may hold a secret
		return Remote{}, errors.New("the URL must look like https://HOST/BUCKET/KEY, without an access key or a query")
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	keys := s3client.Keys{
		AccessKey: os.Getenv("ASHLAR_BACKUP_ACCESS_KEY"), SecretKey: os.Getenv("ASHLAR_BACKUP_SECRET_KEY"),
		Token: os.Getenv("ASHLAR_BACKUP_SESSION_TOKEN"), Region: cmp.Or(os.Getenv("ASHLAR_BACKUP_REGION"), "us-east-1"),
	}
	switch named := key != "" && !strings.HasSuffix(key, "/"); {
	case bucket == "" || !prefix && !named:
		return Remote{}, fmt.Errorf("%q lacks the bucket or the object key: write https://HOST/BUCKET/KEY", location)
	case keys.AccessKey == "" || keys.SecretKey == "":
		return Remote{}, fmt.Errorf("no access key for %s: set ASHLAR_BACKUP_ACCESS_KEY and ASHLAR_BACKUP_SECRET_KEY", u.Host)
	case prefix && named:
		key += "/"
	}
	client := &s3client.Client{Endpoint: u.Scheme + "://" + u.Host, Keys: keys, HTTP: s3client.NewHTTP(nil, partsAtOnce, stallMax)}
	return Remote{client: client, bucket: bucket, key: key, partBytes: 16 * ashlar.MiB, pause: time.Second}, nil
}

// String returns the URL.
func (r Remote) String() string {
	return r.client.Endpoint + (&url.URL{Path: "/" + r.bucket + "/" + r.key}).EscapedPath()
}

func (r Remote) at(key string) Remote {
	r.key = key
	return r
}

func (r Remote) retry(ctx context.Context, attempts int, fn func() error) error {
	switch err := s3client.Retry(ctx, attempts, r.pause, s3client.Transient, fn); {
	case s3client.StatusOf(err) == http.StatusForbidden:
		return fmt.Errorf("%v: %w (check ASHLAR_BACKUP_ACCESS_KEY, its secret and its permissions)", r, err)
	case err != nil:
		return fmt.Errorf("%v: %w", r, err)
	}
	return nil
}

// call decodes the response into doc, unless that is nil.
func (r Remote) call(ctx context.Context, attempts int, call s3client.Call, doc any) (header http.Header, err error) {
	call.Bucket, call.Key = r.bucket, r.key
	err = r.retry(ctx, attempts, func() error {
		resp, err := r.client.Open(ctx, call)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		header = resp.Header
		return s3client.Decode(resp, doc)
	})
	return header, err
}

// firstAttempts are for the first request of a command, so that a wrong URL fails quickly.
const firstAttempts = 3

// CheckOutside rejects an S3 store that is the cluster with that id, under whatever address.
func (r Remote) CheckOutside(ctx context.Context, cluster string) error {
	var named string
	err := r.retry(ctx, firstAttempts, func() error {
		resp, err := r.client.Open(ctx, s3client.Call{Method: http.MethodGet, Query: url.Values{replicator.SubresourceImport: {""}}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		named = resp.Header.Get(replicator.ClusterHeader) // a denial has it too
		return s3client.Decode(resp, nil)
	})
	if named == cluster {
		return exit.Errorf(exit.Rejected, "nothing was written, because %v is in the cluster that the backup is of, "+
			"where it would be lost with the metadata. Name a bucket of another S3 store, or a directory", r)
	}
	if s3client.Transient(err) { // it may be this cluster, and recover before the upload
		return err
	}
	return ctx.Err() // another store may respond to this request with any other error
}

// list returns the names of the objects below the prefix that begin with start.
func (r Remote) list(ctx context.Context, start string) (names []string, err error) {
	get := func(query url.Values, doc any) error {
		_, err := r.at("").call(ctx, firstAttempts, s3client.Call{Method: http.MethodGet, Query: query}, doc)
		return err
	}
	for page, err := range (s3client.Listing{Prefix: r.key + start}).Pages(get) {
		if err != nil {
			return nil, err
		}
		for _, e := range page.Entries {
			names = append(names, strings.TrimPrefix(e.Key, r.key))
		}
	}
	return names, nil
}

// remove deletes the object, or what query names of it. It also cleans up after an interruption.
func (r Remote) remove(ctx context.Context, query url.Values) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	_, err := r.call(ctx, firstAttempts, s3client.Call{Method: http.MethodDelete, Query: query}, nil)
	return err
}

// Rotate is the function Rotate for a prefix. It verifies the backup by reading it back.
func (r Remote) Rotate(ctx context.Context, cluster string, keep int, bar *ui.Progress, write func(*Upload) error, verify func(io.Reader) error) (string, error) {
	names, err := r.list(ctx, namePrefix(cluster))
	if err != nil {
		return "", err
	}
	name, outdated := rotation(names, cluster, keep)
	object, err := r.at(r.key+name).upload(ctx, "prefix "+r.key+namePrefix(cluster), bar, write)
	if err != nil {
		return "", err
	}
	in, err := object.Open(ctx, bar)
	if err == nil {
		err = errors.Join(verify(in), in.Close())
	}
	if err != nil {
		return "", errors.Join(err, object.remove(ctx, nil))
	}
	for _, old := range outdated {
		if object.key <= r.key+old && old < name { // begun after the backup that was continued
			continue
		}
		err = errors.Join(err, r.at(r.key+old).remove(ctx, nil))
	}
	return object.String(), err
}

// Open opens the object, whose reading is shown on bar. An interrupted download continues where it was.
func (r Remote) Open(ctx context.Context, bar *ui.Progress) (io.ReadCloser, error) {
	d := &download{ctx: ctx, object: r}
	if err := r.retry(ctx, firstAttempts, d.connect); err != nil {
		return nil, err
	}
	return shown(d, max(d.size, 0), bar), nil
}

type download struct {
	ctx          context.Context
	object       Remote
	body         io.ReadCloser // nil after an interruption
	etag         string
	offset, size int64
}

func (d *download) connect() error {
	call, want := s3client.Call{Method: http.MethodGet, Bucket: d.object.bucket, Key: d.object.key}, http.StatusOK
	if d.offset > 0 {
		call.Header, want = http.Header{"Range": {fmt.Sprintf("bytes=%d-", d.offset)}, "If-Match": {d.etag}}, http.StatusPartialContent
	}
	resp, err := d.object.client.Open(d.ctx, call)
	if err != nil {
		return err
	}
	if resp.StatusCode != want {
		defer resp.Body.Close()
		return s3client.ErrorOf(resp)
	}
	d.body = resp.Body
	if d.offset == 0 {
		d.etag, d.size = resp.Header.Get("ETag"), resp.ContentLength
	}
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	ended := false
	err = d.object.retry(d.ctx, attempts, func() (err error) {
		if d.body == nil {
			if err := d.connect(); err != nil {
				return err
			}
		}
		n, err = d.body.Read(p)
		d.offset += int64(n)
		if ended = err == io.EOF; err == nil || ended {
			return nil
		}
		d.Close()
		if n > 0 {
			return nil
		}
		return s3client.ConnError{Err: err}
	})
	if ended {
		return n, io.EOF
	}
	return n, err
}

func (d *download) Close() (err error) {
	if d.body != nil {
		err, d.body = d.body.Close(), nil
	}
	return err
}
