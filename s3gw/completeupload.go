package s3gw

import (
	"bytes"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

func completeUpload(c *call) error {
	id, err := c.uploadID()
	if err != nil {
		return err
	}
	_, sum, err := s3.ChecksumOf(c.r.Header)
	if err != nil {
		return err
	}
	if err := c.checkUploadType(id); err != nil {
		return err
	}
	doc, err := c.document()
	if err != nil {
		return err
	}
	parts, err := s3.ParseComplete(doc)
	if len(doc) == 0 {
		err = s3.E(s3.InvalidRequest, "You must specify at least one part").OnRGW(s3.MalformedXML)
	}
	if err != nil {
		if !bytes.Contains(doc, []byte("Part")) { // without parts, an unknown upload is reported first
			if _, _, _, unknown := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, store.PartsMax, 1); errors.Is(unknown, store.ErrNoSuchUpload) {
				err = unknown
			}
		}
		return c.withKey(err)
	}
	if err := c.checkObjectSize(id, parts); err != nil {
		return err
	}
	cond := c.writeConditions()
	if cond.CustomerKey, err = c.customerKey(false); err != nil {
		return err
	}
	cond.KeyOptional, cond.PartSums = !c.s.rgw, !c.s.rgw && !c.s.minio
	o, err := c.backend().CompleteUpload(c.ctx, string(c.bucket), string(c.key), id, parts, sum, cond)
	var part *store.PartError
	if errors.Is(err, store.ErrBadDigest) && !errors.As(err, &part) {
		err = &s3.Error{Code: s3.BadDigest, Message: "The " + sum.Algorithm + " you specified did not match the calculated checksum.", Err: err}
	}
	if err != nil {
		return c.withKey(err)
	}
	c.writtenHeaders(&o)
	return c.result("CompleteMultipartUploadResult", func(w *s3.Writer) {
		w.Text("Location", c.location())
		w.Text("Bucket", string(c.bucket))
		w.Text("Key", string(c.key))
		w.ETag("ETag", o.ETag)
		if o.Encryption == nil || o.Encryption.Mode != store.SSEC || cond.CustomerKey != nil { // otherwise only a client with the key may see it
			w.Checksum(o.Checksum, true)
		}
	})
}

// checkUploadType compares x-amz-checksum-type, if given, with what the upload was
// made with.
func (c *call) checkUploadType(id string) error {
	text := strings.ToUpper(c.header("X-Amz-Checksum-Type"))
	switch text {
	case "":
		return nil
	case "COMPOSITE", "FULL_OBJECT":
	default:
		return s3.E(s3.InvalidRequest, "Value for x-amz-checksum-type header is invalid.")
	}
	u, _, _, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, store.PartsMax, 1)
	switch {
	case errors.Is(err, store.ErrNoSuchUpload):
		return nil // Complete knows whether it was completed before
	case err != nil:
		return c.withKey(err)
	}
	mode := "null"
	if u.ChecksumAlgorithm != "" {
		mode = typeName(u.Composite)
	}
	if text != mode {
		return s3.E(s3.InvalidRequest, "The upload was created using the "+mode+" checksum mode. The complete request must use the same checksum mode.")
	}
	return nil
}

// location returns the URL of the object as this client would ask for it.
func (c *call) location() string {
	b := append([]byte(c.client.Scheme()+"://"), c.r.Host...)
	b = append(b, '/')
	if _, virtual := c.bucketOfHost(); !virtual {
		b = append(b, c.bucket...)
		b = append(b, '/')
	}
	return string(s3.AppendEscaped(b, string(c.key), true))
}

func abortUpload(c *call) error {
	id, err := c.uploadID()
	if err != nil {
		return err
	}
	if err := c.checkInitiated(id); err != nil {
		return c.withKey(err)
	}
	if err := c.abortOrDiscard(id); err != nil {
		return c.withKey(err)
	}
	return c.empty(http.StatusNoContent)
}

// checkInitiated compares x-amz-if-match-initiated-time, if given, with when the upload
// was created, in whole seconds. AWS knows it for directory buckets only.
func (c *call) checkInitiated(id string) error {
	const name = "x-amz-if-match-initiated-time"
	want, err := c.dateCondition(name)
	if want == nil || err != nil {
		return err
	}
	u, _, _, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, store.PartsMax, 1)
	if err == nil && !u.Started.Truncate(time.Second).Equal(want.Truncate(time.Second)) {
		return s3.E(s3.PreconditionFailed, "").With("Condition", name)
	}
	return err
}

// checkObjectSize compares x-amz-mp-object-size, if given, with the parts that
// the object is to be made of.
func (c *call) checkObjectSize(id string, parts []store.CompletePart) error {
	text := c.header("X-Amz-Mp-Object-Size")
	if text == "" {
		return nil
	}
	want, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return s3.E(s3.InvalidRequest, "Value for x-amz-mp-object-size header is invalid.")
	}
	sizes := make(map[int]uint64, len(parts))
	for after, more := 0, true; more; {
		var page []store.Part
		_, page, more, err = c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, after, store.ListMax)
		if errors.Is(err, store.ErrNoSuchUpload) {
			return nil // Complete knows whether it was completed before
		}
		if err != nil {
			return c.withKey(err)
		}
		for i := range page {
			sizes[page[i].Number], after = page[i].Bytes, page[i].Number
		}
		more = more && len(page) > 0
	}
	var got uint64
	for i := range parts {
		got += sizes[parts[i].Number]
	}
	if got != want {
		return s3.E(s3.InvalidRequest, "The provided 'x-amz-mp-object-size' header value "+text+
			" does not match what was computed: "+strconv.FormatUint(got, 10))
	}
	return nil
}
