package s3gw

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/internal/fairshare"
	"ashlar/s3gw/bulk"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// A bulk write is an envelope. Each object in it becomes a call that has the envelope's sender,
// and takes every step that follows the signature check.

const (
	opBulkWrite = "BulkWrite"
	// bulksAtOnce requests of one client are served at a time, each with bulkWritesAtOnce objects in flight.
	// Together these fit the pipelined connection to a host, which carries 512 calls.
	bulksAtOnce      = 3
	bulkWritesAtOnce = 160
)

// newBulkBudget allows one more, so that a paced client does not hold up the bulk writes of others.
// Only the memory for requests bounds its queue.
func newBulkBudget() *fairshare.Budget {
	return fairshare.New((bulksAtOnce+1)*bulkWritesAtOnce, math.MaxInt32, math.MaxInt64)
}

var (
	// envelopeHeaders describe the request to policies, so an object cannot have its own.
	envelopeHeaders = []string{"User-Agent", "Referer", "X-Amz-Content-Sha256"}
	// perObjectHeaders begin the names of those that would have no effect on the envelope.
	perObjectHeaders = []string{
		"If-", "X-Amz-Acl", "X-Amz-Grant-", "X-Amz-Meta-", "X-Amz-Object-Lock-", "X-Amz-Server-Side-Encryption", "X-Amz-Storage-Class", "X-Amz-Tagging",
	}
)

func isPerObject(header string) bool {
	return slices.ContainsFunc(perObjectHeaders, func(prefix string) bool { return strings.HasPrefix(header, prefix) })
}

func bulkWrite(c *call) error {
	results, err := c.writeAll()
	if err != nil {
		return err
	}
	doc, err := json.Marshal(results)
	if err == nil {
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

// writeAll writes nothing until the whole body is verified and parsed.
func (c *call) writeAll() ([]bulk.Result, error) {
	size := c.body.Bytes()
	if size > bulk.BodyBytesMax {
		return nil, s3.E(s3.EntityTooLarge, "A bulk write has at most 4 MiB: send fewer objects.")
	}
	if err := c.checkEnvelope(); err != nil {
		return nil, err
	}
	body := bytes.NewBuffer(make([]byte, 0, c.lengthWithin(size)+bytes.MinRead))
	if _, err := body.ReadFrom(c.body); err != nil {
		return nil, err
	}
	turn, err := c.s.bulks.Take(c.ctx, c.owner(), bulkWritesAtOnce)
	if err != nil {
		return nil, err
	}
	defer turn.Release()
	objects, err := bulk.Parse(body.Bytes())
	if err != nil {
		return nil, s3.E(s3.InvalidRequest, "The bulk write is invalid: "+err.Error()+".")
	}
	shared, results := store.NewSharedCommits(), make([]bulk.Result, len(objects))
	each(len(objects), bulkWritesAtOnce, func(i int) { results[i] = c.writeOne(shared, &objects[i]).bulkResult() })
	return results, nil
}

func (c *call) checkEnvelope() error {
	if p := &c.auth.Payload; c.auth.AccessKey == "" || c.auth.Presigned || !p.Hashed() && !p.Signed() {
		return s3.E(s3.AccessDenied, "A bulk write needs an Authorization header that signs its body, because the keys and headers are in it.")
	}
	for name := range c.r.Header {
		if isPerObject(name) {
			return s3.E(s3.InvalidRequest, "In a bulk write, give the header "+strings.ToLower(name)+" to each object.")
		}
	}
	return nil
}

// writeOne returns the finished call of an object.
func (c *call) writeOne(shared *store.SharedCommits, o *bulk.Object) *call {
	auth := *c.auth
	auth.Payload = sigv4.Payload{} // it is verified
	one := &call{
		s: c.s, w: headersOnly{}, r: c.requestFor(o), ctx: c.ctx, id: c.s.newRequestID(), started: time.Now(), client: c.client,
		auth: &auth, who: c.who, bucket: c.bucket, session: c.session, bulk: shared, prepaid: c.admitted,
	}
	one.watch()
	defer one.finish()
	err := one.runInBulk(o.Key)
	c.received.bytes.Add(-one.received.bytes.Load()) // they count once
	if err != nil {
		one.fail(err)
	}
	return one
}

func (c *call) bulkResult() bulk.Result {
	if c.failed != nil {
		return bulk.Result{Status: c.failed.Code.Status(), Code: c.failed.Code.String(), Message: c.failed.Text()}
	}
	w := headersOnly(c.w.Header())
	return bulk.Result{Status: c.status, ETag: strings.Trim(strings.Join(w["ETag"], ""), `"`), Version: w.Header().Get("X-Amz-Version-Id")}
}

// requestFor returns the request that would have written the object alone.
func (c *call) requestFor(o *bulk.Object) *http.Request {
	bucketPath := strings.TrimSuffix(c.r.URL.Path, string(c.key)) // an archive has a key
	r := &http.Request{
		Method: http.MethodPut, Proto: c.r.Proto, Host: c.r.Host, Header: o.Header,
		URL:  &url.URL{Path: strings.TrimSuffix(bucketPath, "/") + "/" + o.Key, RawQuery: o.Query},
		Body: io.NopCloser(bytes.NewReader(o.Data)), ContentLength: int64(len(o.Data)),
	}
	r.RequestURI = r.URL.RequestURI()
	if o.Query != "" {
		r.Method = http.MethodPost
	}
	r.Header["Content-Length"] = []string{strconv.Itoa(len(o.Data))}
	for _, name := range envelopeHeaders {
		delete(r.Header, name)
		if c.r.Header[name] != nil {
			r.Header[name] = c.r.Header[name]
		}
	}
	return r
}

// runInBulk is run for an object of a bulk write.
func (c *call) runInBulk(key string) (err error) {
	if limit := c.s.limits.HeaderBytes; max(headerBytes(c.r), len(c.r.URL.RawQuery)) > limit {
		return s3.E(s3.RequestHeaderSectionTooLarge, "")
	}
	if c.key, err = s3.ParseKey(key); err != nil {
		return err
	}
	if c.query, err = s3.ParseQuery(c.r.URL.RawQuery); err != nil {
		return err
	}
	return c.dispatch()
}

// fitsBulk reports whether the routed call stores its body as an object.
func (c *call) fitsBulk() bool {
	return c.route.op == "PutObject" || c.route.op == "PutReplica" && c.query.Value(replicator.Subresource) == replicator.ActionPut
}

// headersOnly is the response of an object in a bulk write.
type headersOnly http.Header

func (h headersOnly) Header() http.Header           { return http.Header(h) }
func (headersOnly) Write(p []byte) (int, error)     { return len(p), nil }
func (headersOnly) WriteHeader(int)                 {}
func (headersOnly) SetReadDeadline(time.Time) error { return nil }
