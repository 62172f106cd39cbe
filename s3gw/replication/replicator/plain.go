package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// plain is a bucket of any S3 store. It gives copies ids of its own, and the one that was
// made last is current.
type plain struct{ *remote }

var (
	errKey = errors.New(`other stores may change a key with a backslash or an empty, "." or ".." segment, so it was not sent: ` +
		"rename the object, or set verbatim-keys = true for a target that keeps such keys")
	errFolder = errors.New(`the destination made no version of a key that ends in "/" and has content: rename the object`)
)

// checkKey keeps requests from reaching another key or bucket than they name.
func (p plain) checkKey(ctx context.Context, key string) error {
	if t := p.target; replication.PortableKey(key) || t.VerbatimKeys || t.amazon() || t.catalog(ctx, offlinePauseMax).ashlar {
		return nil
	}
	return errKey
}

// put sends the content of a version, and leaves out what the target is found not to accept.
func (p plain) put(ctx context.Context, o *store.Object, creation http.Header) (http.Header, error) {
	kind := ""
	if o.Checksum != nil && (o.PartBytes == nil || o.PartSums != nil) {
		kind = fmt.Sprint(o.Checksum.Algorithm, s3.ChecksumType(o.Checksum), o.PartBytes == nil)
	}
	_, rejected := p.target.noSums.Load(kind)
	for sum, raw := kind != "" && !rejected, false; ; {
		h := withState(creation.Clone(), o.Tags, inForce(o.Lock))
		if raw {
			h = withRawMetadata(h, o)
		}
		response, err := p.send(ctx, o, h, sum)
		switch code, status := s3client.CodeOf(err), s3client.StatusOf(err); {
		case code == "MetadataTooLarge" && !raw: // MinIO counts the bytes before decoding
			raw = true
		case code == "RequestTimeout", code == "IncompleteBody", o.PartBytes == nil && (code == "BadDigest" || code == "XAmzContentChecksumMismatch"):
			return response, err
		case sum && (status == http.StatusBadRequest || status == http.StatusNotImplemented):
			sum = false
		default:
			if err == nil && !sum {
				p.target.noSums.Store(kind, nil)
			}
			return response, err
		}
	}
}

func (p plain) send(ctx context.Context, o *store.Object, h http.Header, withSum bool) (response http.Header, err error) {
	sum, partSums := o.Checksum, o.PartSums
	if !withSum {
		sum, partSums = nil, nil
	}
	if o.PartBytes == nil {
		return p.putObject(ctx, o, request{method: http.MethodPut, key: o.Key, header: withChecksum(h, sum)})
	}
	err = p.upload(ctx, o, h, partSums, func(upload string, list content) (err error) {
		response, err = p.do(ctx, request{
			method: http.MethodPost, key: o.Key, query: url.Values{"uploadId": {upload}}, header: withChecksum(http.Header{}, sum), body: list, document: &struct{}{},
		})
		return err
	})
	return response, err
}

func (p plain) create(ctx context.Context, o *store.Object, creation http.Header) (id string, err error) {
	var response http.Header
	switch err = p.checkKey(ctx, o.Key); {
	case err != nil:
	case o.DeleteMarker:
		response, err = p.do(ctx, request{method: http.MethodDelete, key: o.Key})
	case p.mustEncrypt(o, creation) && p.target.ignoresEncryption.Load():
		err = errUnencrypted
	default:
		if response, err = p.put(ctx, o, creation); err == nil && p.mustEncrypt(o, creation) {
			if err := p.checkEncrypted(ctx, o, response); err != nil {
				return "", err
			}
		}
	}
	switch id = response.Get("X-Amz-Version-Id"); {
	case err != nil || versioned(id):
		return id, err
	case o.DeleteMarker: // MinIO makes none where there is nothing to hide
		return "", nil
	case o.Bytes == 0 && strings.HasSuffix(o.Key, "/"): // and keeps no versions of folders
		return store.NullVersion, nil
	case strings.HasSuffix(o.Key, "/"):
		return "", errFolder
	}
	return "", errors.New("the destination bucket made no version: enable its versioning")
}

// versioned reports whether a copy is a version of its own.
func versioned(copyID string) bool { return copyID != "" && copyID != store.NullVersion }

func (p plain) update(ctx context.Context, o *store.Object, d store.Delivery) error {
	if err := p.checkKey(ctx, o.Key); err != nil {
		return err
	}
	head, err := p.do(ctx, request{method: http.MethodHead, key: o.Key, query: url.Values{"versionId": {d.Version}}})
	stamps := o.Replication.Stamps
	// Without a change to send, the copy is being checked after a resync or in a new generation.
	recheck := d.Stamps == stamps
	switch status := s3client.StatusOf(err); {
	case o.DeleteMarker && status == http.StatusMethodNotAllowed:
		return nil // that is how S3 says that the marker is there
	case status == http.StatusBadRequest, // the id is of another kind of store
		status == http.StatusForbidden && recheck: // S3 hides a missing version from a key that may not list
		return errNoSuchVersion
	}
	put := func(needed bool, sub, root string, h http.Header, inner func(*s3.Writer)) {
		if err == nil && needed {
			_, err = p.do(ctx, request{method: http.MethodPut, key: o.Key, query: url.Values{sub: {""}, "versionId": {d.Version}}, header: h, body: document(root, inner)})
		}
	}
	put(stamps.Tags > d.Stamps.Tags || recheck && stamps.Tags != 0, "tagging", "Tagging", nil, func(w *s3.Writer) {
		w.Open("TagSet")
		w.TagList(o.Tags)
		w.Close("TagSet")
	})
	own, bypass := inForce(o.Lock), p.bypassed(o)
	put(stamps.Hold > d.Stamps.Hold || recheck && stamps.Hold != 0 && own.Hold != "", "legal-hold", "LegalHold", nil, func(w *s3.Writer) {
		w.Raw("Status", cmp.Or(o.Lock.Hold, store.HoldOff))
	})
	theirs, _ := s3.LockOf(head, time.Time{})
	stronger := own.Mode != "" && (own.Until.Unix() > theirs.Until.Unix() || own.Mode == store.Compliance && theirs.Mode != store.Compliance)
	put(bypass || stronger && (stamps.Retention > d.Stamps.Retention || recheck && stamps.Retention != 0), "retention", "Retention", withBypass(http.Header{}, bypass), func(w *s3.Writer) {
		if own.Mode != "" {
			w.Raw("Mode", string(own.Mode))
			w.Raw("RetainUntilDate", untilText(own))
		}
	})
	return err
}

func (p plain) has(ctx context.Context, w witness) (bool, error) {
	if !versioned(w.Copy) {
		return false, nil // this bucket made no copy, and cannot recognize those of others
	}
	if err := p.checkKey(ctx, w.Key); err != nil {
		return false, err
	}
	_, err := p.do(ctx, request{method: http.MethodHead, key: w.Key, query: url.Values{"versionId": {w.Copy}}})
	switch status := s3client.StatusOf(err); {
	case status == http.StatusMethodNotAllowed: // a delete marker
		return true, nil
	case absent(err), status == http.StatusBadRequest: // as in update
		return false, nil
	}
	return err == nil, err
}

func (p plain) remove(ctx context.Context, key string, _ store.VersionID, copyID string, bypass bool) error {
	if !versioned(copyID) {
		return nil
	}
	if err := p.checkKey(ctx, key); err != nil {
		return err
	}
	q := request{method: http.MethodDelete, key: key, query: url.Values{"versionId": {copyID}}}
	_, err := p.do(ctx, q)
	if s3client.CodeOf(err) == "InvalidArgument" { // the id is of another kind of store
		return nil
	}
	if bypass && isPermanent(err) && !absent(err) { // not at first: buckets without object lock may reject the header
		q.header = withBypass(http.Header{}, true)
		_, err = p.do(ctx, q)
	}
	if absent(err) {
		return nil
	}
	return err
}
