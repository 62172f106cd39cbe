package s3gw

import (
	"errors"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// At MinIO, the object keys /a/b and //a//b are other spellings of a/b. With its answers they are here too,
// unless the bucket has the key as it was sent: from an older release, an import or replication.
// Keys are resolved once, before authorization, so that policies, handlers and logs see the same one.

// keyAtMinIO returns the key that MinIO uses. Dot segments are never resolved: they would lead out of
// the prefix that a form or a presigned URL was made for.
func keyAtMinIO(sent s3.Key) s3.Key {
	if !strings.HasPrefix(string(sent), "/") {
		return sent
	}
	segments := strings.FieldsFunc(string(sent), func(r rune) bool { return r == '/' })
	if len(segments) == 0 || slices.Contains(segments, ".") || slices.Contains(segments, "..") {
		return sent
	}
	if strings.HasSuffix(string(sent), "/") {
		segments = append(segments, "")
	}
	return s3.Key(strings.Join(segments, "/"))
}

// resolveKeys sets the keys of the request's object and of its copy source.
func (c *call) resolveKeys() (err error) {
	if !c.s.minio {
		return nil
	}
	if c.route.copy && !c.wantsVerbatimKeys() {
		if bucket, key, _, malformed := c.copySource(); malformed == nil { // authorization reports that
			if c.sourceKey, err = c.resolveKey(bucket, key, c.hasVersions); err != nil {
				return err
			}
		}
	}
	switch {
	case c.form != nil:
		c.form.key, err = c.resolveKey(c.bucket, c.form.key, c.hasVersions)
	case c.route.sub == "uploadId" && !c.wantsVerbatimKeys():
		c.key, err = c.resolveUploadKey()
	case c.route.op == "ListMultipartUploads":
		err = c.resolveUploadPrefix()
	case c.route.op == "DeleteObject" && c.purgesFolder():
		c.key, err = c.resolveKey(c.bucket, c.key, c.hasObjectOrFolder)
	default:
		c.key, err = c.resolveKey(c.bucket, c.key, c.hasVersions)
	}
	return err
}

// resolveKey returns the key that a sent one stands for. inUse tells whether the bucket has a key.
func (c *call) resolveKey(bucket s3.Bucket, sent s3.Key, inUse func(s3.Bucket, s3.Key) (bool, error)) (s3.Key, error) {
	key := keyAtMinIO(sent)
	if key == sent {
		return sent, nil
	}
	if c.wantsVerbatimKeys() {
		return sent, c.checkShadowing(sent)
	}
	a, err := c.access(bucket)
	if err != nil {
		return sent, withBucketOrNil(err, bucket)
	}
	if used, err := inUse(bucket, sent); used || err != nil {
		return sent, withBucketOrNil(err, bucket)
	}
	// A new object keeps the sent key if a policy protects it there.
	if a.policy.NamesLeadingSlash(string(bucket), string(sent)) {
		if used, err := inUse(bucket, key); !used {
			return sent, withBucketOrNil(err, bucket)
		}
	}
	return key, nil
}

// resolveUploadKey returns the key under which the request's multipart upload began.
func (c *call) resolveUploadKey() (s3.Key, error) {
	atMinIO := keyAtMinIO(c.key)
	if atMinIO == c.key {
		return c.key, nil
	}
	for _, key := range []s3.Key{atMinIO, c.key} {
		_, _, _, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(key), c.query.Value("uploadId"), store.PartsMax, 1)
		if !errors.Is(err, store.ErrNoSuchUpload) {
			return key, withBucketOrNil(err, c.bucket)
		}
	}
	return c.resolveKey(c.bucket, c.key, c.hasVersions) // a completion may be repeated
}

// resolveUploadPrefix treats the prefix of a listing of uploads as a key, as MinIO does. Its SDKs find
// an object's incomplete upload that way.
func (c *call) resolveUploadPrefix() error {
	sent, malformed := s3.ParseKey(c.query.Value("prefix"))
	if malformed != nil {
		return nil
	}
	key, err := c.resolveKey(c.bucket, sent, func(bucket s3.Bucket, prefix s3.Key) (bool, error) {
		uploads, _, _, err := c.s.backend.ListUploads(c.ctx, string(bucket), string(prefix), "", "", "", 1)
		return len(uploads) > 0, err
	})
	if key != sent {
		at := slices.IndexFunc(c.query, func(p s3.Param) bool { return p.Name == "prefix" })
		c.query[at].Value, c.sentPrefix = string(key), string(sent)
	}
	return err
}

// resolveDeleteKeys precedes the first deletion of a batch, which would change the meaning of a repeated key.
func (c *call) resolveDeleteKeys(sent []s3.DeleteKey) (resolved []s3.DeleteKey, failures []error) {
	failures = make([]error, len(sent))
	if !c.s.minio {
		return sent, failures
	}
	resolved = slices.Clone(sent)
	c.eachCharged(len(sent), deletesAtOnce, func(i int) {
		if key, malformed := s3.ParseKey(sent[i].Key); malformed == nil { // the deletion reports that
			key, failures[i] = c.resolveKey(c.bucket, key, c.hasVersions)
			resolved[i].Key = string(key)
		}
	})
	return resolved, failures
}

// If a bucket has both /a and a, removing /a makes it a spelling of a. An SDK that lost the response repeats
// the request, at any gateway, and would then remove a too. So the first request is rejected already.
const ambiguousDeletion = "The bucket has this key both with and without the leading slash, so repeating this request would delete both. " +
	"Delete the key with the slash in the console, or sign the header " + s3.VerbatimKeys + ": true. To delete both, delete the one without the slash first."

// isRespelled reports whether a resolved key would stand for another one once it is deleted.
func (c *call) isRespelled(key s3.Key) bool {
	return c.s.minio && keyAtMinIO(key) != key && !c.wantsVerbatimKeys()
}

// checkDeletion rejects the deletion of a resolved key if its repetition would delete the other spelling,
// unless the request's batch does that anyway. It follows authorization, because it reveals which keys exist.
func (c *call) checkDeletion(k s3.DeleteKey, batch []s3.DeleteKey) error {
	if !c.isRespelled(s3.Key(k.Key)) {
		return nil
	}
	k.Key = string(keyAtMinIO(s3.Key(k.Key)))
	if slices.Contains(batch, k) {
		return nil
	}
	if k.VersionID == "" {
		b, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket))
		if err != nil || b.Versioning != "" { // a delete marker keeps the key in use
			return withBucketOrNil(err, c.bucket)
		}
	}
	_, err := c.s.backend.HeadObject(c.ctx, string(c.bucket), k.Key, k.VersionID)
	switch {
	case err == nil, errors.As(err, new(*store.MarkerError)):
		return s3.E(s3.InvalidRequest, ambiguousDeletion)
	case errors.Is(err, store.ErrNoSuchKey), errors.Is(err, store.ErrNoSuchVersion):
		return nil
	}
	return withBucket(err, c.bucket)
}

// checkPurge is checkDeletion for the forced deletion of a folder.
func (c *call) checkPurge() error {
	if !c.isRespelled(c.key) {
		return nil
	}
	if has, err := c.hasObjectOrFolder(c.bucket, keyAtMinIO(c.key)); !has || err != nil {
		return withBucketOrNil(err, c.bucket)
	}
	return s3.E(s3.InvalidRequest, ambiguousDeletion)
}

// hasVersions reports whether a key has an object or a delete marker.
func (c *call) hasVersions(bucket s3.Bucket, key s3.Key) (bool, error) {
	_, err := c.s.backend.HeadObject(c.ctx, string(bucket), string(key), "")
	switch {
	case err == nil, errors.As(err, new(*store.MarkerError)):
		return true, nil
	case errors.Is(err, store.ErrNoSuchKey):
		return false, nil
	}
	return false, err
}

func (c *call) hasObjectOrFolder(bucket s3.Bucket, key s3.Key) (bool, error) {
	if has, err := c.hasVersions(bucket, key); has || err != nil {
		return has, err
	}
	page, err := c.s.backend.ListVersions(c.ctx, store.VersionsRequest{Bucket: string(bucket), Prefix: folderOf(key), Max: 1})
	return len(page.Objects) > 0, err
}

// wantsVerbatimKeys recognizes those who copy keys from a listing, and must keep /a and a apart.
// The replication of older releases does not send the header.
func (c *call) wantsVerbatimKeys() bool {
	return c.route.op == "PutReplica" || c.isTrue(s3.VerbatimKeys) && c.signsHeader(s3.VerbatimKeys) ||
		c.header("User-Agent") == "ashlar-replication" && c.signsHeader("Host")
}

// checkShadowing rejects the verbatim creation of /a, as an object or a delete marker, by a sender who is
// denied that for a. Applications that ask for /a would get it in place of the protected object.
func (c *call) checkShadowing(sent s3.Key) error {
	action := c.route.need
	if c.route.op == "PutReplica" {
		action = "s3:PutObject"
	}
	if action != "s3:PutObject" && action != "s3:DeleteObject" {
		return nil
	}
	if denied, err := c.denies(&disclosure{right: right{action: action, bucket: c.bucket, key: keyAtMinIO(sent)}}, nil); !denied || err != nil {
		return err
	}
	if exists, err := c.hasVersions(c.bucket, sent); exists || err != nil {
		return withBucketOrNil(err, c.bucket)
	}
	return s3.E(s3.AccessDenied, "A policy denies you "+action+" for this key without its leading slash.")
}
