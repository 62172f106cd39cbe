package importer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// minioOwner owns all buckets of every MinIO. Unlike a header, it passes each proxy.
	minioOwner = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"

	hiddenByMinIO = `MinIO does not list a key such as a/b while a exists, even as a delete marker, so such hidden objects were not imported. ` +
		`To find them, run this in each of MinIO's drives, and give the result to --key-list: find * -name xl.meta -printf '%h/\n' | LC_ALL=C sort | ` +
		`awk 'p && index($0, p) == 1 {sub("/$", ""); print; next} {p = $0}'`
	unlikeMinIO     = "unlike MinIO, Ashlar lists no folder that has only deleted objects, leaves no marker when a null version is deleted by its id, and sends 403 before 404"
	hiddenBySeaweed = `SeaweedFS serves a key such as a\b or a//b, but lists it as a/b, and it was imported under that name. ` +
		`If applications use such keys, take them from their records and give them to --key-list`
)

// deploymentWait bounds MinIO's response, for which it asks all its servers.
const deploymentWait = 30 * time.Second

var errPendingDeletion = errors.New("the source lists its versions, but serves a delete marker that it does not list, as MinIO does until a deletion has reached its replication target: bring that target back or remove it, and run the import again")

// source is what a run knows of the store that it reads. Only the goroutine of Run changes it.
type source struct {
	minio, amazon, seaweed bool
	// began is the source's clock at its first response.
	began time.Time
	// confirmed is when the run last saw that the URL leads to this store.
	confirmed time.Time
	// created has the creation time of each bucket, as text.
	created map[string]string
	// digests identify those buckets. continuesOlder says that an older release has imported one of them.
	digests        []string
	continuesOlder bool
	// deployment is MinIO's deployment id, if the key may ask for it. owner is that of the buckets.
	deployment, owner string
	// directory is origin.Directory.
	directory string
	// apart are the deployments that the operator has declared to be other sources than this one.
	apart []string
	// presumed are the deployments in the records of the buckets that the run has recognized.
	presumed []string
	// formerURLs are those that the operator has given or accepted as earlier ones of this store.
	formerURLs []string
}

type bucketList struct {
	created map[string]string
	owner   string
	header  http.Header
}

func (e *endpoint) listBuckets(ctx context.Context, prefix string) (list bucketList, err error) {
	all, err := s3client.ListBuckets(optional("prefix", prefix), func(query url.Values, doc any) (err error) {
		list.header, err = e.decode(ctx, s3client.Call{Method: http.MethodGet, Query: query}, "ListAllMyBucketsResult", doc)
		return err
	})
	list.created, list.owner = map[string]string{}, all.Owner
	for _, b := range all.Buckets {
		list.created[b.Name] = b.CreationDate
	}
	return list, err
}

// survey lists the source's buckets, and finds out what kind of store it is.
func (s *source) survey(ctx context.Context, from *endpoint) error {
	list, err := from.listBuckets(ctx, "")
	s.created = list.created
	s.owner = list.owner
	s.minio = list.owner == minioOwner
	s.confirmed = time.Now()
	s.digests = digestsOf(s.created)
	if r, ok := errors.AsType[*rejection](err); ok {
		list.header = r.header
	}
	s.observe(list.header)
	if s.minio {
		s.deployment = from.deployment(ctx)
	}
	return err
}

// askMinIO reads a JSON document from MinIO's admin API. A proxy may not pass it, and the key may not be allowed.
func (e *endpoint) askMinIO(ctx context.Context, name string, into any) (ok bool) {
	resp, err := e.open(ctx, s3client.Call{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/" + name})
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return json.NewDecoder(io.LimitReader(resp.Body, documentBytesMax)).Decode(into) == nil
}

// deployment returns MinIO's deployment id, or "".
func (e *endpoint) deployment(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, deploymentWait)
	defer cancel()
	var info struct{ DeploymentID string }
	if !e.askMinIO(ctx, "info", &info) {
		return ""
	}
	return info.DeploymentID
}

// reportHiddenBuckets says if the source's key may be shown only some buckets.
func (im *Import) reportHiddenBuckets(ctx context.Context) {
	const advice = " may not see all buckets, so others may be missing at the destination: "
	switch s := &im.source; {
	case s.owner == minioOwner && !im.from.listsAllAtMinIO(ctx):
		im.notice(Notice{Type: Changed, Item: "buckets", Reason: "the source's key" + advice + "use MinIO's root key, or name the buckets with --bucket"})
	case s.owner == im.from.AccessKey: // as at Garage, where each key has its own buckets
		im.notice(Notice{Type: Changed, Item: "buckets", Reason: "each key of the source has its own list, and this one" + advice + "import with the other keys too"})
	case !s.minio && !s.amazon && im.opt.Final:
		im.notice(Notice{Type: Note, Item: "buckets", Reason: "the source's key" + advice + "compare them with the source's own list"})
	}
}

// listsAllAtMinIO reports whether the key's policy lets it list all buckets, without a condition or a denial.
func (e *endpoint) listsAllAtMinIO(ctx context.Context) (all bool) {
	var account struct {
		Policy struct {
			Statement []struct {
				Effect           string
				Action, Resource []string
				Condition        map[string]any
			}
		}
	}
	if !e.askMinIO(ctx, "accountinfo", &account) {
		return false
	}
	for _, s := range account.Policy.Statement {
		lists := slices.ContainsFunc(s.Action, func(pattern string) bool {
			matches, _ := path.Match(pattern, "s3:ListAllMyBuckets")
			return matches
		})
		if lists && s.Effect != "Allow" {
			return false
		}
		all = all || lists && len(s.Condition) == 0 && (slices.Contains(s.Resource, "arn:aws:s3:::*") || slices.Contains(s.Resource, "*"))
	}
	return all
}

// observe learns the kind of store and its clock from the headers of a response.
func (s *source) observe(h http.Header) {
	s.minio = s.minio || strings.HasPrefix(h.Get("Server"), "MinIO")
	s.amazon = s.amazon || h.Get("Server") == "AmazonS3"
	s.seaweed = s.seaweed || strings.HasPrefix(h.Get("Server"), "SeaweedFS")
	if s.began.IsZero() {
		s.began, _ = http.ParseTime(h.Get("Date")) // without it, late writes are not noticed
	}
}

// recognize looks for MinIO's owner in a listing, for a key that may not list buckets.
func (b *bucket) recognize(ctx context.Context, versioning http.Header) {
	b.source.observe(versioning)
	if b.source.minio || len(b.source.created) > 0 || versioning.Get(replicator.NativeHeader) != "" {
		return
	}
	var page struct {
		Owners []string `xml:"Contents>Owner>ID"`
	}
	_, _ = b.from.decode(ctx, s3client.Call{Method: http.MethodGet, Bucket: b.name, Query: optional("max-keys", "1")}, "ListBucketResult", &page) // the walk reports it
	b.source.minio = slices.Contains(page.Owners, minioOwner)
}

// lookUp asks the source for one key, with a listing of its own and a HEAD, and completes k.source. It keeps
// the versions that k has, because a version counts as deleted only if no request shows it.
func (b *bucket) lookUp(ctx context.Context, k *key) (err error) {
	k.lookedUp = true
	if b.deleted {
		return nil
	}
	if b.root != nil {
		k.source, err = b.statFile(k.name)
		return err
	}
	list := func() error {
		listed, err := (&listing{endpoint: b.from, bucket: b.name, method: b.copyMethod()}).only(ctx, k.name)
		k.source = ordered(append(listed, k.source...))
		return err
	}
	if err := list(); err != nil {
		return err
	}
	if k.proof == proofFirst && len(k.source) == 0 {
		if err := b.proveAbsent(ctx, k.name); err == nil || ends(ctx, err) || s3client.Transient(err) {
			return err
		}
	}
	served, err := b.current(ctx, k.name)
	status := s3client.StatusOf(err)
	hasOwnCopy := slices.ContainsFunc(k.copies, func(v version) bool { return !v.foreign() })
	switch {
	case len(k.source) > 0 && (status == http.StatusBadRequest || status == http.StatusForbidden):
		return nil // reading that version fails too, with a reason
	case err == nil && served == nil && len(k.source) == 0 && k.proof != proofLater && hasOwnCopy:
		return b.proveAbsent(ctx, k.name)
	case err != nil || served == nil:
		return err
	}
	contradicts := func() bool {
		return served.marker() && len(k.source) > 0 && !slices.ContainsFunc(k.source, func(v version) bool { return v.ID == served.ID })
	}
	if contradicts() { // a client may have deleted the key since it was listed
		if err := list(); err != nil {
			return err
		} else if contradicts() {
			return errPendingDeletion
		}
	}
	// The version that the source serves is the current one, whatever the listing says.
	switch at := slices.IndexFunc(k.source, func(v version) bool { return v.ID == served.ID }); {
	case at > 0:
		k.source = toFront(k.source, at)
	case at < 0 && (len(k.source) == 0 || served.ID != store.NullVersion): // not every store names the version
		k.source = slices.Insert(k.source, 0, *served)
	}
	return nil
}

// proveAbsent fails unless the source says in an S3 document that it has no such key. The response to a
// HEAD has none, so it can be a proxy's.
func (b *bucket) proveAbsent(ctx context.Context, name string) error {
	var resp *http.Response
	err := retry(ctx, func() (err error) {
		resp, err = b.from.open(ctx, s3client.Call{Method: http.MethodGet, Bucket: b.name, Key: name})
		return err
	})
	if r, ok := errors.AsType[*rejection](err); ok && r.cause.Code == "NoSuchKey" && r.cause.Status == http.StatusNotFound {
		if b.versioned && r.header.Get("X-Amz-Delete-Marker") == "true" && r.header.Get("X-Amz-Version-Id") != "" {
			return errChanged
		}
		return nil
	} else if err == nil {
		discard(resp)
		if resp.Header.Get("Etag") == "" && strings.HasSuffix(resp.Header.Get("Content-Type"), "directory") { // a folder is no object
			return nil
		}
		err = errors.New("it responds to a GET, but not to a HEAD")
	}
	return fmt.Errorf("the source does not list it, but does not say that it is gone, so its copy was kept: %w", err)
}

// current returns the version that the source serves for a key, nil if there is none.
func (b *bucket) current(ctx context.Context, name string) (*version, error) {
	h, _, err := b.from.do(ctx, s3client.Call{Method: http.MethodHead, Bucket: b.name, Key: name})
	v := &version{Key: name, ID: store.NullVersion, IsLatest: true, unlisted: true}
	if r, ok := errors.AsType[*rejection](err); ok && s3client.StatusOf(err) == http.StatusNotFound {
		h = r.header
		if h.Get("X-Amz-Delete-Marker") != "true" || h.Get("X-Amz-Version-Id") == "" || !b.versioned {
			return nil, nil
		}
		v.deleteMarker = true
	} else if err != nil {
		return nil, err
	} else {
		v.Size, v.ETag = contentLength(h), s3.CleanETag(h.Get("Etag"))
		if v.ETag == "" { // a store on a file system serves its folders
			return nil, nil
		}
	}
	if id := h.Get("X-Amz-Version-Id"); id != "" && b.versioned {
		v.ID = id
	}
	if v.LastModified, err = http.ParseTime(h.Get("Last-Modified")); err != nil {
		v.LastModified = time.Now().Truncate(time.Second)
	}
	return v, nil
}
