package s3gw

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// With x-minio-force-delete, a DELETE removes all versions in a folder or a bucket. Each one is an
// ordinary deletion here, so policies, locks, events, replication and the trash apply to it.

// folderOf returns the prefix of the keys below a key. The empty key stands for the bucket.
func folderOf(key s3.Key) string {
	if key == "" || strings.HasSuffix(string(key), "/") {
		return string(key)
	}
	return string(key) + "/"
}

// purgesFolder is false for a DELETE that names a version: it removes only that one.
func (c *call) purgesFolder() bool { return c.isTrue(forceDeleteHeader) && !c.query.Has("versionId") }

func purgeFolder(c *call) error {
	for name := range c.r.Header {
		if strings.HasPrefix(name, "If-") || strings.Contains(name, "-If-") {
			return s3.E(s3.InvalidRequest, "The header x-minio-force-delete cannot be combined with the condition "+strings.ToLower(name)+".")
		}
	}
	if err := c.checkPurge(); err != nil {
		return err
	}
	if err := c.purge(); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

// purgeBucket empties the bucket. For an empty one the header means nothing, and needs nothing.
func (c *call) purgeBucket() error {
	page, err := c.versionsPage(store.VersionsRequest{Bucket: string(c.bucket), Max: 1})
	if err != nil || len(page.Objects) == 0 && !page.Truncated {
		return err
	}
	if ok, err := c.judge(&right{action: "s3:ForceDeleteBucket", bucket: c.bucket}); !ok {
		return cmp.Or[error](err, s3.E(s3.AccessDenied, "The header x-minio-force-delete needs s3:ForceDeleteBucket."))
	}
	return c.purge()
}

// purge deletes nothing if a policy protects one of the versions. It deletes the current versions last, so
// that an interruption does not make an old one current.
func (c *call) purge() error {
	if err := c.admitExtension(forceDeleteHeader); err != nil {
		return err
	}
	b, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket))
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if b.ObjectLock {
		return s3.E(s3.InvalidRequest, "The header x-minio-force-delete is not allowed in a bucket with object lock. Delete each version by its id.")
	}
	p := purge{bucket: b, key: c.key, guard: c.guard()}
	err = p.visit(p.authorize)
	if err == nil && b.Versioning != "" {
		err = p.visit(p.removeNoncurrent)
	}
	if err == nil {
		err = p.visit(p.remove)
	}
	if rejection := p.guard.stop(); rejection != nil && err != nil {
		return rejection
	}
	return err
}

// purge is the deletion of a key and of its folder.
type purge struct {
	bucket store.Bucket
	key    s3.Key
	guard  *guard
}

// visit calls do for each version, with a call that was authorized again for its page of the listing.
func (p *purge) visit(do func(*call, *store.Object) error) error {
	if key := string(p.key); key != folderOf(p.key) {
		if err := p.visitPrefix(key, true, do); err != nil {
			return err
		}
	}
	return p.visitPrefix(folderOf(p.key), false, do)
}

// visitPrefix stops after the key that equals the prefix, if exact is set.
func (p *purge) visitPrefix(prefix string, exact bool, do func(*call, *store.Object) error) error {
	req := store.VersionsRequest{Bucket: p.bucket.Name, Prefix: prefix, Max: store.ListMax}
	for {
		c, err := p.guard.check()
		if err != nil {
			return err
		}
		if c.known[c.bucket].ID != p.bucket.ID { // it was deleted and created again
			return withBucket(store.ErrNoSuchBucket, c.bucket)
		}
		page, err := c.versionsPage(req)
		if err != nil {
			return err
		}
		versions := slices.DeleteFunc(page.Objects, func(o store.Object) bool { return exact && o.Key != prefix })
		failures := make([]error, len(versions))
		c.eachCharged(len(versions), deletesAtOnce, func(i int) { failures[i] = do(c, &versions[i]) })
		if err := cmp.Or(failures...); err != nil || !page.Truncated || exact && page.LastKey != prefix {
			return err
		}
		req.KeyAfter, req.VersionAfter = page.LastKey, page.LastVersion
	}
}

// versionID is empty in a bucket that never had versioning, where s3:DeleteObject is enough.
func (p *purge) versionID(o *store.Object) string {
	if p.bucket.Versioning == "" {
		return ""
	}
	return o.Version
}

// authorize always asks for s3:DeleteObject, because a denial of that is meant to keep the object.
func (p *purge) authorize(c *call, o *store.Object) error {
	r := right{action: "s3:DeleteObject", bucket: c.bucket, key: s3.Key(o.Key)}
	ok, err := c.judge(&r)
	if ok && p.versionID(o) != "" {
		r.action, r.version = "s3:DeleteObjectVersion", o.Version
		ok, err = c.judge(&r)
	}
	if !ok && err == nil { // the sender may not be allowed to know the key
		return s3.E(s3.AccessDenied, "The header x-minio-force-delete needs "+r.action+" for every object that it deletes.")
	}
	return err
}

func (p *purge) removeNoncurrent(c *call, o *store.Object) error {
	if o.Latest {
		return nil
	}
	return p.remove(c, o)
}

func (p *purge) remove(c *call, o *store.Object) error {
	err := p.authorize(c, o)
	if err == nil {
		_, err = c.remove(s3.Key(o.Key), p.versionID(o), store.Conditions{})
	}
	if errors.Is(err, store.ErrNoSuchKey) || errors.Is(err, store.ErrNoSuchVersion) {
		return nil
	}
	c.auditObject(c.recorded(c.bucket), "s3:DeleteObject", o.Key, p.versionID(o), s3.Classify(err))
	return err
}
