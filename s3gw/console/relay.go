package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ashlar"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/s3"
)

// request is a request to the gateway, on the visitor's behalf.
type request struct {
	method string
	target
	query  s3.Query
	header http.Header
	// service is S3 if it is empty.
	service string
	// The body is doc, or the browser's own if bodySHA256 is set.
	doc, bodySHA256 []byte
}

// target is an object, a bucket if key is empty, or else the service.
type target struct{ bucket, key string }

func (t target) url() url.URL {
	path := "/" + t.bucket
	if t.key != "" {
		path += "/" + t.key
	}
	return url.URL{Path: path, RawPath: string(s3.AppendEscaped(nil, path, true))}
}

// bucketNamed rejects a name with which a request would address something else.
func bucketNamed(name string) (target, error) {
	_, err := s3.ParseBucket(name)
	return target{bucket: name}, err
}

// object returns the object that the query names.
func (v *visit) object() (target, error) {
	t, err := bucketNamed(v.query.Get("bucket"))
	if t.key = v.query.Get("key"); err == nil && t.key == "" {
		err = badRequest("The object key is missing.")
	}
	return t, err
}

// params makes a query of names and values, without those whose value is empty.
func params(pairs ...string) (q s3.Query) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q = append(q, s3.Param{Name: pairs[i], Value: pairs[i+1]})
		}
	}
	return q
}

// relayHost has no dot, so it is below no domain of buckets or websites.
const relayHost = "console"

// send has the gateway serve a request, signed with the visitor's key and from the browser's
// address. Policies, rate limits and logs treat it like any other.
func (v *visit) send(q request, w http.ResponseWriter) {
	r, u := peer.Relay(v.r), q.url()
	r.Method, r.Host, r.URL = q.method, relayHost, &u
	maps.Copy(r.Header, q.header)
	r.Header.Set("User-Agent", v.r.UserAgent())
	r.Header.Set(s3.VerbatimKeys, "true")
	r.Body, r.ContentLength = v.r.Body, v.r.ContentLength
	if q.bodySHA256 == nil {
		sum := sha256.Sum256(q.doc)
		r.Body, r.ContentLength, q.bodySHA256 = io.NopCloser(bytes.NewReader(q.doc)), int64(len(q.doc)), sum[:]
	}
	if r.ContentLength >= 0 {
		r.Header.Set("Content-Length", strconv.FormatInt(r.ContentLength, 10))
	}
	v.signer.Sign(r, q.query, cmp.Or(q.service, "s3"), q.bodySHA256, v.Clock())
	v.Gateway.Handler.ServeHTTP(w, r)
	_ = http.NewResponseController(v.w).SetWriteDeadline(time.Now().Add(responseTimeout)) // a recorder has no deadlines
}

// response keeps the gateway's response in memory.
type response struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *response) Header() http.Header         { return a.header }
func (a *response) WriteHeader(status int)      { a.status = status }
func (a *response) Write(p []byte) (int, error) { return a.body.Write(p) }

// err returns the error of the gateway, if it sent one.
func (a *response) err() error {
	if a.status/100 == 2 {
		return nil
	}
	var doc struct {
		Code, Message string
		IAMCode       string `xml:"Error>Code"`
		IAMMessage    string `xml:"Error>Message"`
	}
	_ = xml.Unmarshal(a.body.Bytes(), &doc) // the response to HEAD has only a status
	return &failure{a.status, cmp.Or(doc.Code, doc.IAMCode), cmp.Or(doc.Message, doc.IAMMessage, http.StatusText(a.status))}
}

// call sends a request and decodes the response into result, unless that is nil.
func (v *visit) call(q request, result any) error {
	a := &response{header: http.Header{}}
	v.send(q, a)
	if err := a.err(); err != nil || result == nil {
		return err
	}
	return xml.Unmarshal(a.body.Bytes(), result)
}

// callJSON is call for a response in JSON.
func (v *visit) callJSON(q request, result any) error {
	a, err := v.fetch(q)
	if err != nil {
		return err
	}
	return json.Unmarshal(a.body.Bytes(), result)
}

// fetch sends a request and returns its response, with the names of the headers in Go's spelling.
func (v *visit) fetch(q request) (*response, error) {
	a, canonical := &response{header: http.Header{}}, http.Header{}
	v.send(q, a)
	for name, values := range a.header {
		canonical[http.CanonicalHeaderKey(name)] = values
	}
	a.header = canonical
	return a, a.err()
}

// patiently repeats one of a series of requests while the gateway asks to slow down.
func (v *visit) patiently(send func() error) (err error) {
	const repeatsMax = 10
	for n := range (ashlar.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}).Attempts(v.r.Context()) {
		if err = send(); !hasCode(err, s3.SlowDown) || n == repeatsMax {
			break
		}
	}
	return err
}

// subresource makes a query of a name without a value, and params.
func subresource(name string, pairs ...string) s3.Query {
	return append(params(pairs...), s3.Param{Name: name})
}

// iam calls an action of the IAM API with names and values.
func (v *visit) iam(action string, result any, pairs ...string) error {
	form := url.Values{"Action": {action}, "Version": {"2010-05-08"}}
	for _, p := range params(pairs...) {
		form.Set(p.Name, p.Value)
	}
	return v.call(request{method: http.MethodPost, service: "iam", doc: []byte(form.Encode()),
		header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}, result)
}
