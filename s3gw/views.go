package s3gw

import (
	"context"
	"io"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
)

// backendReader is the part of a Backend that changes nothing. The Server shows handlers no more, so a
// change that lacks its audit record or its origin does not compile.
type backendReader interface {
	HeadBucket(ctx context.Context, name string) (store.Bucket, error)
	BucketUsage(ctx context.Context, name string) (store.Usage, error)
	BucketReads(ctx context.Context, name string) (store.Reads, error)
	Access(ctx context.Context, name string) (store.Access, error)
	Setting(ctx context.Context, name, setting string) ([]byte, error)
	ListBuckets(ctx context.Context, owner, prefix, after string, limit int) (buckets []store.Bucket, more bool, err error)
	HeadObject(ctx context.Context, bucket, key, version string) (store.Object, error)
	OpenObject(ctx context.Context, obj *store.Object, off, length uint64) (io.ReadCloser, error)
	ListObjects(ctx context.Context, req store.ListRequest) (store.ListPage, error)
	ListVersions(ctx context.Context, req store.VersionsRequest) (store.VersionsPage, error)
	Unlock(ctx context.Context, o *store.Object, customerKey []byte) error
	Lifecycle(ctx context.Context, bucket string) (*lifecycle.Config, error)
	Notification(ctx context.Context, bucket string) (*notify.Config, error)
	OpenFeed(ctx context.Context, bucket string) (*store.Feed, error)
	ListParts(ctx context.Context, bucket, key, uploadID string, after, max int) (u store.Upload, parts []store.Part, truncated bool, err error)
	ListUploads(ctx context.Context, bucket, prefix, delimiter, keyAfter, idAfter string, max int) (uploads []store.Upload, prefixes []string, truncated bool, err error)
}

// backendFor returns the backend for changes in the name of a request. Either argument may be nil.
func (s *Server) backendFor(change *audit.Change, origin *metadb.Origin) Backend {
	if s.store == nil { // a test's double records nothing
		return s.backend.(Backend)
	}
	return s.store.With(store.CallOptions{Audit: change, Origin: origin})
}

// backend returns the backend for the changes of this request.
func (c *call) backend() Backend { return c.s.backendFor(c.change, c.origin) }

// store is backend for the methods that Backend lacks. It returns nil unless the backend is a Store.
func (c *call) store() *store.Store {
	view, _ := c.backend().(*store.Store)
	return view
}

// putFor stores an object that no client has sent. It has names from other buckets, so it is encrypted as in a new
// bucket even if its own has no default.
func (s *Server) putFor(ctx context.Context, origin *metadb.Origin, req *store.PutRequest, body store.Body) error {
	if req.Encryption == nil {
		req.Encryption = s.newBucketEncryption()
	}
	_, err := s.backendFor(nil, origin).PutObject(ctx, req, body)
	return err
}
