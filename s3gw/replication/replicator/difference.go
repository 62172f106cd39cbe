package replicator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// listedDifference describes how the listing of a copy differs from that of its version. It is empty if they agree.
func listedDifference(o, theirs *store.Object) string {
	switch {
	case o.DeleteMarker != theirs.DeleteMarker:
		return "only one is a delete marker"
	case o.Bytes != theirs.Bytes:
		return fmt.Sprintf("%d bytes here, %d there", o.Bytes, theirs.Bytes)
	case o.Latest && !theirs.Latest:
		return "current here, but not there"
	}
	return ""
}

// contentDifference does the same for what only reading both shows.
func (v *verifier) contentDifference(ctx context.Context, o, theirs *store.Object) (detail string, err error) {
	if o.DeleteMarker || !v.deep && (o.ETag == theirs.ETag || o.EncryptedBy(store.SSEKMS)) {
		return "", nil
	}
	// Encryption at the destination can give the same content another ETag, so the bytes decide.
	err = retry(ctx, 3, func() error {
		detail, err = v.readBoth(ctx, o, theirs.Version)
		return err
	})
	if err != nil {
		if _, offline := v.target.Probe(ctx, v.Bucket); offline == nil {
			return "not compared: " + err.Error(), nil
		}
	}
	return detail, err
}

func (v *verifier) readBoth(ctx context.Context, listed *store.Object, copyID string) (string, error) {
	o, err := v.feed.Version(ctx, listed.Key, listed.Replication.ID)
	if errors.Is(err, store.ErrNoSuchVersion) {
		return "deleted here meanwhile", nil
	} else if err != nil {
		return "", err
	}
	here, there := sha256.New(), sha256.New()
	if err := v.content(ctx, &o, 0, o.Bytes).copyTo(here); err != nil {
		return "", err
	}
	h, err := v.do(ctx, request{method: http.MethodGet, key: o.Key, query: url.Values{"versionId": {copyID}}, header: http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}}, sink: there})
	if err != nil {
		return "", err
	}
	var tagging struct {
		Tags []replication.Tag `xml:"TagSet>Tag"`
	}
	if _, err := v.do(ctx, request{method: http.MethodGet, key: o.Key, query: url.Values{"tagging": {""}, "versionId": {copyID}}, document: &tagging}); err != nil {
		return "", err
	}
	tags := map[string]string{}
	for _, t := range tagging.Tags {
		tags[t.Key] = t.Value
	}
	var differ []string
	for _, part := range []struct {
		name string
		same bool
	}{
		{"content", bytes.Equal(here.Sum(nil), there.Sum(nil))}, {"metadata", sameAttributes(attributeHeaders(&o), h)},
		{"tags", maps.Equal(o.Tags, tags)}, {"lock", sameLock(o.Lock, h)}, {"checksum", sameChecksum(&o, h)},
	} {
		if !part.same {
			differ = append(differ, part.name)
		}
	}
	return strings.Join(differ, ", "), nil
}

func sameAttributes(sent, got http.Header) bool {
	for name := range sent {
		if !strings.HasPrefix(name, "X-Amz-Meta-") && sent.Get(name) != got.Get(name) {
			return false
		}
	}
	a, errSent := s3.DecodedMetadata(sent)
	b, errGot := s3.DecodedMetadata(got)
	return errSent == nil && errGot == nil && maps.Equal(a, b)
}

// sameChecksum allows a copy without the checksum: not all stores keep one.
func sameChecksum(o *store.Object, h http.Header) bool {
	for name, own := range withChecksum(http.Header{}, o.Checksum) {
		if theirs := h.Get(name); theirs != "" && theirs != own[0] {
			return false
		}
	}
	return true
}

// sameLock allows a retention where the source has none: the destination's default gives one.
func sameLock(own store.Lock, h http.Header) bool {
	theirs, err := s3.LockOf(h, time.Time{})
	own, theirs = inForce(own), inForce(theirs)
	return err == nil && own.Hold == theirs.Hold && (own.Mode == "" || own.Mode == theirs.Mode && own.Until.Unix() == theirs.Until.Unix())
}
