package console

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"ashlar/s3gw/s3"
)

// uploaded is what the script learns from a step of an upload.
type uploaded struct {
	UploadID string `xml:"UploadId" json:",omitempty"`
	ETag     string `json:",omitempty"`
}

var errExists = &failure{status: http.StatusPreconditionFailed, message: `An object with this name exists. Select "Replace existing objects" to overwrite it.`}

// upload serves one step of pages/upload.mjs: a PUT, or a call of a multipart upload.
func (v *visit) upload() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	step, id, keep := v.query.Get("step"), v.query.Get("upload"), !v.query.Has("replace")
	if (id == "") != (step == "put" || step == "begin") {
		return badRequest("The steps put and begin take no upload id, and the others need one.")
	}
	q := request{target: t, header: http.Header{}, query: params("uploadId", id)}
	if id == "" {
		q.header.Set("Content-Type", cmp.Or(v.r.Header.Get("Content-Type"), "application/octet-stream"))
	}
	if keep && (step == "put" || step == "complete") {
		q.header.Set("If-None-Match", "*")
	}
	var result uploaded
	switch step {
	case "put":
		result.ETag, err = v.sendBody(q)
	case "begin":
		if keep && v.call(request{method: http.MethodHead, target: t}, nil) == nil { // saves sending the parts
			return errExists
		}
		q.method, q.query = http.MethodPost, s3.Query{{Name: "uploads"}}
		q.header.Set("X-Amz-Checksum-Algorithm", "SHA256")
		err = v.call(q, &result)
	case "part":
		q.query = append(q.query, s3.Param{Name: "partNumber", Value: v.query.Get("part")})
		result.ETag, err = v.sendBody(q)
	case "complete":
		err = v.complete(q, &result)
	case "abort":
		q.method = http.MethodDelete
		err = v.call(q, nil)
	default:
		err = badRequest("The step must be put, begin, part, complete or abort.")
	}
	switch {
	case err == nil:
		v.json(http.StatusOK, result)
	case failureOf(err).status == http.StatusPreconditionFailed:
		return errExists
	}
	return err
}

// sendBody streams the browser's body to the gateway, which compares it with the browser's checksum.
func (v *visit) sendBody(q request) (etag string, err error) {
	sum := v.query.Get("sha256")
	if q.bodySHA256, err = base64.StdEncoding.DecodeString(sum); err != nil || len(q.bodySHA256) != sha256.Size {
		return "", badRequest("The parameter sha256 must be the body's SHA-256 in base64.")
	}
	q.method = http.MethodPut
	q.header.Set("X-Amz-Checksum-Sha256", sum)
	a := &intake{response{header: http.Header{}}, v.w}
	v.send(q, a)
	for name, values := range a.header {
		if strings.EqualFold(name, "ETag") { // the gateway does not use Go's canonical spelling
			etag = values[0]
		}
	}
	return etag, a.err()
}

// intake is the response to a request whose body comes from the browser.
type intake struct {
	response
	browser http.ResponseWriter
}

// SetReadDeadline lets the gateway extend the deadline while bytes flow.
func (a *intake) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(a.browser).SetReadDeadline(t)
}

func (v *visit) json(status int, value any) {
	v.w.Header().Set("Content-Type", "application/json")
	v.w.WriteHeader(status)
	_ = json.NewEncoder(v.w).Encode(value) // a client that left is seen by the server
}
