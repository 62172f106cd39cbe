package s3gw

import (
	"cmp"
	"errors"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// deletesAtOnce bounds how many keys of one DeleteObjects are in flight.
const deletesAtOnce = 16

// attributes reads everything that a client says about an object.
func (c *call) attributes() (a store.Attributes, err error) {
	a = store.Attributes{
		ContentType: c.header("Content-Type"), ContentEncoding: s3.StripChunked(strings.Join(c.r.Header["Content-Encoding"], ",")),
		ContentDisposition: c.header("Content-Disposition"), ContentLanguage: c.header("Content-Language"),
		CacheControl: c.header("Cache-Control"), Expires: c.header("Expires"),
	}
	if a.ContentType == "" {
		a.ContentType = "binary/octet-stream"
	}
	if a.WebsiteRedirect, err = s3.WebsiteRedirect(c.r.Header); err != nil {
		return a, err
	}
	if a.StorageClass, err = c.storageClass(); err != nil {
		return a, err
	}
	metadata := s3.DecodedMetadata
	if c.form != nil || c.s.rgw || c.s.minio {
		metadata = s3.UserMetadata
	}
	if a.User, err = metadata(c.r.Header); err != nil {
		return a, err
	}
	a.Tags, err = s3.TagsOf(c.r.Header)
	return a, err
}

// writeConditions reads If-Match and If-None-Match of a write; AWS knows no
// dates there.
func (c *call) writeConditions() store.Conditions {
	cond := s3.Conditions(c.r.Header, "")
	return store.Conditions{IfMatch: cond.IfMatch, IfNoneMatch: cond.IfNoneMatch, Versioned: c.header(s3.IfVersioned) != ""}
}

// newWrite reads all that a request says of the object that it makes: of the key of
// the call, or of an upload that will be one. Forms have no conditions: nobody signs
// the headers that say them.
func (c *call) newWrite() (*store.PutRequest, error) {
	if !c.route.copy && c.wantsExtraction() {
		return nil, unsupportedExtension("x-amz-meta-snowball-auto-extract in a multipart upload or a form", "Send the archive in one PUT.")
	}
	w := &store.PutRequest{Bucket: string(c.bucket), Key: string(c.key), Shared: c.bulk}
	if c.form == nil {
		w.Conditions = c.writeConditions()
	}
	var err error
	if w.Attributes, err = c.attributes(); err != nil {
		return nil, err
	}
	if w.Lock, err = c.lock(); err != nil {
		return nil, err
	}
	if w.Encryption, err = c.encryption(); err != nil {
		return nil, err
	}
	own, err := c.ownedBy()
	w.Owner, w.ACL = own.owner, own.acl
	return w, err
}

// writtenHeaders tell about an object that was made.
func (c *call) writtenHeaders(o *store.Object) {
	c.versionHeader(o.Version)
	c.expiryHeader(o)
	c.encryptionHeaders(o.Encryption)
}

// storeBody makes an object of a body.
func (c *call) storeBody(w *store.PutRequest, body store.Body) (store.Object, error) {
	o, err := c.backend().PutObject(c.ctx, w, body)
	if err != nil {
		return o, c.withKey(err)
	}
	c.objectBytes = int64(o.Bytes)
	c.set("ETag", `"`+o.ETag+`"`)
	c.writtenHeaders(&o)
	c.checksumHeaders(o.Checksum)
	return o, nil
}

func putObject(c *call) error {
	if c.wantsExtraction() {
		return putArchive(c)
	}
	w, err := c.newWrite()
	if err != nil {
		return err
	}
	if w.Lock != (store.Lock{}) && !c.body.hasDigest() {
		return s3.E(s3.InvalidRequest, "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters")
	}
	if _, err := c.storeBody(w, c.body); err != nil {
		return err
	}
	return c.empty(http.StatusOK)
}

func deleteObject(c *call) error {
	if c.purgesFolder() {
		return purgeFolder(c)
	}
	version, err := c.version()
	if err != nil {
		return err
	}
	cond, err := c.deleteConditions()
	if err != nil {
		return err
	}
	if err := c.checkDeletion(s3.DeleteKey{Key: string(c.key), VersionID: version}, nil); err != nil {
		return err
	}
	d, err := c.remove(c.key, version, cond)
	if err != nil && !(errors.Is(err, store.ErrNoSuchKey) && len(cond.IfMatch) == 0) {
		return c.withKey(err)
	}
	c.versionHeader(cmp.Or(d.Version, version))
	if d.Marker {
		c.set("X-Amz-Delete-Marker", "true")
	}
	return c.empty(http.StatusNoContent)
}

// remove deletes a version or what is current. A delete marker that takes its
// place is whose an object would be that the sender puts there.
func (c *call) remove(key s3.Key, version string, cond store.Conditions) (store.Deleted, error) {
	a, err := c.access(c.bucket)
	if err != nil {
		return store.Deleted{}, err
	}
	return c.backend().DeleteObject(c.ctx, string(c.bucket), string(key), version, c.writer(a), cond)
}

// deleteConditions reads the conditions of a DELETE. Size and time, which AWS
// knows for directory buckets only, are judged for every bucket: a condition that
// was sent is never ignored.
func (c *call) deleteConditions() (store.Conditions, error) {
	cond := c.writeConditions()
	cond.Bypass = c.bypass(c.key)
	if text := c.header("X-Amz-If-Match-Size"); text != "" {
		n, err := strconv.ParseUint(text, 10, 63)
		if err != nil {
			return cond, invalidArgument("x-amz-if-match-size", text, "Want a number of bytes.")
		}
		cond.IfBytes = &n
	}
	var err error
	cond.IfModifiedAt, err = c.dateCondition("x-amz-if-match-last-modified-time")
	return cond, err
}

// dateCondition reads a condition that names a moment; nil if the header is absent.
func (c *call) dateCondition(name string) (*time.Time, error) {
	text := c.r.Header.Get(name)
	if text == "" {
		return nil, nil
	}
	t, err := s3.ParseDate(text)
	if err != nil {
		return nil, invalidArgument(name, text, "Want a date.")
	}
	return &t, nil
}

func deleteObjects(c *call) error {
	if !c.body.hasDigest() {
		return s3.E(s3.InvalidRequest, "Missing required header for this request: Content-MD5 OR x-amz-checksum-*")
	}
	doc, err := c.document()
	if err != nil {
		return err
	}
	keys, quiet, err := s3.ParseDelete(doc)
	if err != nil {
		return err
	}
	if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil {
		return withBucket(err, c.bucket)
	}
	results := make([]deleteResult, len(keys))
	resolved, failures := c.resolveDeleteKeys(keys)
	c.eachCharged(len(keys), deletesAtOnce, func(i int) {
		var d store.Deleted
		k, err := &resolved[i], cmp.Or(failures[i], c.ctx.Err())
		if err == nil {
			d, err = c.deleteOne(k, resolved)
		}
		results[i] = deleteResult{d, s3.Classify(err)}
		c.auditObject(c.recorded(c.bucket), "s3:DeleteObject", k.Key, cmp.Or(k.VersionID, d.Version), results[i].failure)
	})
	return c.xml(http.StatusOK, func(w *s3.Writer) {
		w.Begin("DeleteResult")
		for i := range keys {
			writeDeleted(w, &keys[i], &results[i], quiet)
		}
		w.Close("DeleteResult")
	})
}

// deleteResult is what became of one key of a batch.
type deleteResult struct {
	store.Deleted
	failure *s3.Error
}

func writeDeleted(w *s3.Writer, k *s3.DeleteKey, r *deleteResult, quiet bool) {
	if r.failure == nil && quiet {
		return
	}
	element := "Deleted"
	if r.failure != nil {
		element = "Error"
	}
	w.Open(element)
	w.Text("Key", k.Key)
	if k.VersionID != "" {
		w.Text("VersionId", k.VersionID)
	}
	if r.Marker {
		w.Bool("DeleteMarker", true)
		w.Text("DeleteMarkerVersionId", r.Version)
	}
	if r.failure != nil {
		w.Raw("Code", r.failure.Code.String())
		w.Text("Message", r.failure.Text())
	}
	w.Close(element)
}

// deleteOne deletes one key of a batch. A key that is not there is a success,
// unless a condition asked for it.
func (c *call) deleteOne(k *s3.DeleteKey, batch []s3.DeleteKey) (store.Deleted, error) {
	key, err := s3.ParseKey(k.Key)
	if err != nil {
		return store.Deleted{}, err
	}
	if k.VersionID != "" {
		if err := s3.CheckVersion(k.VersionID); err != nil {
			return store.Deleted{}, s3.E(s3.NoSuchVersion, "")
		}
	}
	if err := c.demand(&right{action: actionOn("s3:DeleteObject", k.VersionID), bucket: c.bucket, key: key, version: k.VersionID}); err != nil {
		return store.Deleted{}, err
	}
	if err := c.checkDeletion(*k, batch); err != nil {
		return store.Deleted{}, err
	}
	cond := store.Conditions{Bypass: c.bypass(key)}
	cond.IfBytes, cond.IfModifiedAt = k.Bytes, k.Modified
	if k.ETag != "" {
		cond.IfMatch = []string{k.ETag}
	}
	d, err := c.remove(key, k.VersionID, cond)
	if errors.Is(err, store.ErrNoSuchKey) && k.ETag == "" {
		return d, nil
	}
	return d, err
}

// each runs do for 0…n-1, at most atOnce together, and returns when all are
// done.
func each(n, atOnce int, do func(i int)) {
	next := make(chan int)
	var wg sync.WaitGroup
	for range min(n, atOnce) {
		wg.Go(func() { // ends when next is closed
			for i := range next {
				do(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	wg.Wait()
}

// copySource reads x-amz-copy-source. For RGW and MinIO a plus in it is no blank.
func (c *call) copySource() (bucket s3.Bucket, key s3.Key, version string, err error) {
	source := c.s.withoutOrigin(c.header("X-Amz-Copy-Source"))
	if c.s.rgw || c.s.minio {
		source = strings.ReplaceAll(source, "+", "%2B")
	}
	bucket, key, version, err = s3.ParseCopySource(source)
	return bucket, cmp.Or(c.sourceKey, key), version, err
}

// copyOrigin is the scheme and the host of a copy source that is a URL. SDKs escape it.
var copyOrigin = regexp.MustCompile(`^/?(?i:https?(?::|%3A)(?:/|%2F){2}(.+?)(?:/|%2F))`)

// withoutOrigin turns a copy source that is a URL into bucket and key. The host counts only
// where it names a bucket: behind proxies a gateway does not know all its names.
func (s *Server) withoutOrigin(source string) string {
	m := copyOrigin.FindStringSubmatch(source)
	if m == nil {
		return source
	}
	host, _ := s3.Unescape(m[1], false)
	if bucket, virtual := s.bucketOfHost(&http.Request{Host: host}); virtual {
		return bucket + "/" + source[len(m[0]):]
	}
	return source[len(m[0]):]
}

// sourceError is the answer to a copy that failed: the names in it are those of the source,
// if that cannot be read, or else of the target.
func (c *call) sourceError(err error) error {
	var source *store.SourceError
	if !errors.As(err, &source) {
		return c.withKey(err)
	}
	var marker *store.MarkerError
	if errors.As(err, &marker) && marker.Named {
		return &s3.Error{Code: s3.InvalidRequest, Message: "The source of a copy request may not specifically refer to a delete marker by version id.", Err: err}
	}
	bucket, key, version, _ := c.copySource()
	return c.withNames(err, bucket, key, version)
}

// sourceVersion tells which version was copied: the one that was named, or that was
// current and has an id.
func (c *call) sourceVersion(named, found string) {
	if named == "" && found != store.NullVersion {
		named = found
	}
	if named != "" {
		c.set("X-Amz-Copy-Source-Version-Id", named)
	}
}

// directive reads a COPY or REPLACE header.
func (c *call) directive(canonical string) (replace bool, err error) {
	switch v := c.header(canonical); v {
	case "", "COPY":
		return false, nil
	case "REPLACE":
		return true, nil
	default:
		what, _ := strings.CutSuffix(strings.TrimPrefix(strings.ToLower(canonical), "x-amz-"), "-directive")
		return false, invalidArgument(strings.ToLower(canonical), v, "Unknown "+what+" directive.")
	}
}

func copyObject(c *call) error {
	req := store.CopyRequest{SourceConditions: c.readConditions(ofSource), Classed: c.header("X-Amz-Storage-Class") != ""}
	srcBucket, srcKey, version, err := c.copySource()
	if err != nil {
		return err
	}
	req.Source.Bucket, req.Source.Key, req.Source.Version = string(srcBucket), string(srcKey), version
	if req.Replace, err = c.directive("X-Amz-Metadata-Directive"); err != nil {
		return err
	}
	if req.ReplaceTags, err = c.directive("X-Amz-Tagging-Directive"); err != nil {
		return err
	}
	alg, err := s3.RequestedAlgorithm(c.r.Header, "X-Amz-Checksum-Algorithm")
	if err != nil {
		return err
	}
	if alg != nil {
		req.ChecksumAlgorithm = alg.Name
	}
	w, err := c.newWrite()
	if err != nil {
		return err
	}
	req.Put = *w
	if req.SourceKey, err = c.customerKey(true); err != nil {
		return err
	}
	req.Found, req.Through = c.judged(srcBucket, srcKey, version), c.governed
	o, err := c.backend().CopyObject(c.ctx, &req)
	if errors.Is(err, store.ErrEntityTooLarge) {
		return s3.E(s3.InvalidRequest, copyTooLarge)
	}
	if err != nil {
		return c.sourceError(err)
	}
	c.writtenHeaders(&o)
	c.sourceVersion(version, req.Copied)
	return c.xml(http.StatusOK, func(w *s3.Writer) {
		w.Begin("CopyObjectResult")
		w.Time("LastModified", o.Modified)
		w.ETag("ETag", o.ETag)
		w.Checksum(o.Checksum, true)
		w.Close("CopyObjectResult")
	})
}
