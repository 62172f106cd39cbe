package s3

// One operation of each workload but List and Multipart, with the checks of its response.

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"time"
)

// next does one operation of the workload.
func (w *worker) next(now time.Time) error {
	r := w.run
	turn := r.begun.Add(1) - 1
	switch {
	case r.Operation == Get, r.Operation == Mix && turn%mixPeriod != mixPeriod/2:
		n := w.choose(turn)
		return w.get(r.setKey(n), r.set[n].hash, now)
	case r.Operation == Head:
		return w.head(w.choose(turn), now)
	case r.Operation == List:
		return w.listSet()
	case r.Operation == Delete:
		return w.delete(r.setKey(r.order[turn]), now)
	}
	key := fmt.Sprintf("%sput/%04d/%09d", r.prefix, w.number, w.stored)
	origin := key
	var err error
	switch r.Operation {
	case Copy:
		origin = r.setKey(w.choose(turn))
		err = w.copy(origin, key, now)
	case Multipart:
		err = w.upload(key)
	default:
		_, err = w.put(key, now)
	}
	if err == nil {
		w.keep(written{key, r.contentOf(origin)})
	}
	return err
}

// choose returns the number of an object of the set.
func (w *worker) choose(turn int64) int {
	if w.run.cold() {
		return w.run.order[turn]
	}
	return w.rng.IntN(w.run.Objects)
}

// put stores an object and returns its ETag.
func (w *worker) put(key string, now time.Time) (etag string, err error) {
	return w.putContent(key, w.run.contentOf(key), now)
}

func (w *worker) putContent(key string, c content, now time.Time) (etag string, err error) {
	r := request{method: "PUT", path: w.pathOf(key), content: c, bytes: w.run.Bytes}
	a, err := w.conn.send(&r, now)
	if err == nil {
		w.server, etag = a.server, string(a.etag)
		_, err = w.conn.expect(200, a, 0)
	}
	if err == nil {
		err = w.run.confirmed(a)
	}
	if err != nil {
		return "", fmt.Errorf("PUT %s: %w", key, err)
	}
	return etag, nil
}

// get reads the object; with Options.Verify its bytes must have the hash want.
func (w *worker) get(key string, want uint64, now time.Time) error {
	a, err := w.conn.send(&request{method: "GET", path: w.pathOf(key)}, now)
	if err == nil && a.status != 200 {
		_, err = w.conn.expect(200, a, 0)
	}
	if err != nil {
		return fmt.Errorf("GET %s: %w", key, err)
	}
	w.server = a.server
	h := &w.conn.hash
	h.Reset()
	each := func(p []byte) { h.Write(p) }
	if !w.run.Verify {
		each = func([]byte) {}
	}
	n, err := w.conn.body(a, each)
	if err != nil {
		return fmt.Errorf("GET %s after %d bytes: %w", key, n, err)
	}
	if n != w.run.Bytes || w.run.Verify && h.Sum64() != want {
		return w.wrongResult(fmt.Errorf("GET %s: WRONG BYTES: got %d of %d, or the hash differs", key, n, w.run.Bytes))
	}
	if err := w.run.confirmed(a); err != nil {
		return fmt.Errorf("GET %s: %w", key, err)
	}
	return nil
}

// head wants the size of an object of the set, and the ETag that its PUT returned.
func (w *worker) head(n int, now time.Time) error {
	key, want := w.run.setKey(n), w.run.set[n].etag
	a, err := w.conn.send(&request{method: "HEAD", path: w.pathOf(key)}, now)
	if err == nil {
		_, err = w.conn.expect(200, a, 0) // there is no body to overwrite the ETag
	}
	if err == nil {
		err = w.run.confirmed(a)
	}
	if err != nil {
		return fmt.Errorf("HEAD %s: %w", key, err)
	}
	if a.objectBytes != w.run.Bytes || string(a.etag) != want {
		return w.wrongResult(fmt.Errorf("HEAD %s: WRONG METADATA: %d bytes and ETag %.80q, want %d and %.80q", key, a.objectBytes, a.etag, w.run.Bytes, want))
	}
	return nil
}

func (w *worker) delete(key string, now time.Time) error {
	a, err := w.conn.send(&request{method: "DELETE", path: w.pathOf(key)}, now)
	if err == nil {
		_, err = w.conn.expect(204, a, 0)
	}
	if err != nil {
		return fmt.Errorf("DELETE %s: %w", key, err)
	}
	return nil
}

func (w *worker) copy(source, target string, now time.Time) error {
	r := request{method: "PUT", path: w.pathOf(target), headers: []header{{"x-amz-copy-source", w.pathOf(source)}}}
	result, err := w.conn.result(&r, "CopyObjectResult", now)
	if err == nil && result.ETag == "" {
		err = errNoETag
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", source, target, err)
	}
	return nil
}

var errNoETag = errors.New("the response has no ETag")

// expect is finish for a measured request, which has only one status of success.
func (c *conn) expect(status int, a answer, bytesMax int) ([]byte, error) {
	body, err := c.finish(a, bytesMax)
	if err == nil && a.status != status {
		return nil, &statusError{status: a.status, message: fmt.Sprint("in place of ", status)}
	}
	return body, err
}

// document has the fields of the short XML responses that a run reads.
type document struct {
	XMLName       xml.Name
	Code, Message string
	ETag          string
	UploadID      string `xml:"UploadId"`
}

// result sends a request whose response is a document with this root element. S3 may report the
// failure of a copy or of a multipart upload with status 200, as a document Error.
func (c *conn) result(r *request, root string, now time.Time) (doc document, err error) {
	a, err := c.send(r, now)
	if err != nil {
		return doc, err
	}
	body, err := c.expect(200, a, listBytesMax)
	if err != nil {
		return doc, err
	}
	if err := xml.Unmarshal(bytes.TrimSpace(body), &doc); err != nil {
		return doc, fmt.Errorf("the response is no %s: %w", root, err)
	}
	if doc.XMLName.Local != root {
		return doc, fmt.Errorf("the response is %.80s in place of %s: %s %s", doc.XMLName.Local, root, doc.Code, doc.Message)
	}
	return doc, nil
}
