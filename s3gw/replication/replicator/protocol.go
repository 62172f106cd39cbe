package replicator

import (
	"fmt"
	"net/url"
	"strconv"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const (
	// Subresource is the query parameter of the route that accepts replicas. Its value is an action.
	Subresource = "x-ashlar-replica"
	// NativeHeader is in the responses of that route and of GetBucketVersioning, and says that the route
	// exists.
	NativeHeader = "X-Ashlar-Replicas"
	// IdentityHeader comes with NativeHeader, and tells the bucket from all others of its name.
	IdentityHeader = "X-Ashlar-Bucket-Identity"
	// ParameterUpload names the multipart upload of ActionComplete.
	ParameterUpload = "upload"
	// ParameterChunks names the upload whose parts are the content of ActionAssemble, and ParameterBytes its
	// length. With ParameterUpload, the content becomes the part ParameterPart of that.
	ParameterChunks, ParameterBytes, ParameterPart = "chunks", "bytes", "part"
	// AssemblesHeader comes with NativeHeader from gateways that know ActionAssemble.
	AssemblesHeader = "X-Ashlar-Assembles"
	// ChunksHeader says in AbortMultipartUpload that the parts are chunks, whose space is freed at once.
	ChunksHeader = "X-Ashlar-Chunks"
	// ParameterImport sets store.Replica.Imported.
	ParameterImport = "import"
	// ImportHeader comes with NativeHeader from gateways that know ParameterImport.
	ImportHeader = "X-Ashlar-Imports"
)

// The subresources of a bucket that operators ask.
const (
	SubresourceStatus = "x-ashlar-replication-status"
	SubresourceVerify = "x-ashlar-replication-verify"
	SubresourceResync = "x-ashlar-replication-resync"
)

// The actions of the route; the package comment describes them.
const (
	ActionPut      = "put"
	ActionAssemble = "assemble"
	ActionComplete = "complete"
	ActionMarker   = "marker"
	ActionUpdate   = "update"
	ActionDelete   = "delete"
)

func replicaQuery(action string, o *store.Object) url.Values {
	q := url.Values{Subresource: {action}, "id": {o.Replication.ID.String()}}
	s := o.Replication.Stamps
	for name, ns := range map[string]int64{"modified": o.Modified.UnixNano(), "tags-at": s.Tags, "retention-at": s.Retention, "hold-at": s.Hold} {
		if ns != 0 {
			q.Set(name, strconv.FormatInt(ns, 10))
		}
	}
	if o.Version == store.NullVersion {
		q.Set("null", "")
	}
	if o.Replication.Conditional {
		q.Set("conditional", "")
	}
	if !o.DeleteMarker && !o.EncryptedBy(store.SSEKMS) {
		q.Set("etag", o.ETag)
	}
	return q
}

// ParseReplica reads what the query says of a replica. Tags and lock are in the headers.
func ParseReplica(q s3.Query) (*store.Replica, error) {
	id, ok := store.ParseVersionID(q.Value("id"))
	if !ok || id == (store.VersionID{}) {
		return nil, fmt.Errorf("id is %.40q: want the id of a version", q.Value("id"))
	}
	r, modified := &store.Replica{ID: id, Null: q.Has("null"), ETag: q.Value("etag"), Imported: q.Has(ParameterImport)}, id.Time().UnixNano()
	for name, ns := range map[string]*int64{"modified": &modified, "tags-at": &r.Stamps.Tags, "retention-at": &r.Stamps.Retention, "hold-at": &r.Stamps.Hold} {
		if text, given := q.Get(name); given {
			n, err := strconv.ParseUint(text, 10, 63)
			if err != nil {
				return nil, fmt.Errorf("%s is %.40q: want nanoseconds since 1970", name, text)
			}
			*ns = int64(n)
		}
	}
	if text, given := q.Get(ParameterSource); given {
		var err error
		if r.Source, err = strconv.ParseUint(text, 16, 64); err != nil {
			return nil, fmt.Errorf("%s is %.40q: want 16 hexadecimal digits", ParameterSource, text)
		}
	}
	if text, given := q.Get(ParameterReplaces); given {
		replaces, ok := store.ParseVersionID(text)
		if !ok {
			return nil, fmt.Errorf("%s is %.40q: want the id of a version", ParameterReplaces, text)
		}
		r.Replaces = &replaces
	}
	r.Modified, r.Conditional, r.DefaultLock = time.Unix(0, modified), q.Has("conditional"), q.Has(ParameterDefaultLock)
	return r, nil
}
