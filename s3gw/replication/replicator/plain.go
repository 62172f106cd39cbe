package replicator

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// plain is a bucket of any S3 store. It gives copies ids of its own, and the one that was
// made last is current.
type plain struct{ *remote }

func (p plain) create(ctx context.Context, o *store.Object, rule *replication.Rule) (id string, err error) {
	var answer http.Header
	switch h := withState(creationHeaders(o, rule), o.Tags, inForce(o.Lock)); {
	case o.DeleteMarker:
		answer, err = p.do(ctx, request{method: http.MethodDelete, key: o.Key})
	case o.PartBytes == nil:
		answer, err = p.do(ctx, request{method: http.MethodPut, key: o.Key, header: h, body: p.content(ctx, o, 0, o.Bytes)})
	default:
		err = p.upload(ctx, o, h, nil, func(upload string, list content) (err error) {
			answer, err = p.do(ctx, request{method: http.MethodPost, key: o.Key, query: url.Values{"uploadId": {upload}}, body: list, document: &struct{}{}})
			return err
		})
	}
	switch id = answer.Get("X-Amz-Version-Id"); {
	case err != nil || versioned(id):
		return id, err
	case o.DeleteMarker: // MinIO makes none where there is nothing to hide
		return "", nil
	case o.Bytes == 0 && strings.HasSuffix(o.Key, "/"): // and keeps no versions of folders
		return store.NullVersion, nil
	}
	return "", errors.New("the destination bucket made no version: enable its versioning")
}

// versioned reports whether a copy is a version of its own.
func versioned(copyID string) bool { return copyID != "" && copyID != store.NullVersion }

func (p plain) update(ctx context.Context, o *store.Object, copyID string) error {
	_, err := p.do(ctx, request{method: http.MethodHead, key: o.Key, query: url.Values{"versionId": {copyID}}})
	if o.DeleteMarker && statusOf(err) == http.StatusMethodNotAllowed {
		return nil // that is how S3 says that the marker is there
	}
	put := func(stamp int64, sub, root string, h http.Header, inner func(*s3.Writer)) {
		if err == nil && stamp != 0 {
			_, err = p.do(ctx, request{method: http.MethodPut, key: o.Key, query: url.Values{sub: {""}, "versionId": {copyID}}, header: h, body: document(root, inner)})
		}
	}
	stamps := o.Replication.Stamps
	put(stamps.Tags, "tagging", "Tagging", nil, func(w *s3.Writer) {
		w.Open("TagSet")
		w.TagList(o.Tags)
		w.Close("TagSet")
	})
	put(stamps.Hold, "legal-hold", "LegalHold", nil, func(w *s3.Writer) { w.Raw("Status", o.Lock.Hold) })
	put(stamps.Retention, "retention", "Retention", withBypass(http.Header{}), func(w *s3.Writer) {
		if l := inForce(o.Lock); l.Mode != "" {
			w.Raw("Mode", string(l.Mode))
			w.Raw("RetainUntilDate", untilText(l))
		}
	})
	return err
}

func (p plain) remove(ctx context.Context, key string, _ store.VersionID, copyID string) error {
	if !versioned(copyID) {
		return nil
	}
	q := request{method: http.MethodDelete, key: key, query: url.Values{"versionId": {copyID}}}
	_, err := p.do(ctx, q)
	if refused(err) && !absent(err) { // not at first: buckets without object lock may refuse the header
		q.header = withBypass(http.Header{})
		_, err = p.do(ctx, q)
	}
	if absent(err) {
		return nil
	}
	return err
}
