package s3gw

import (
	"io"
	"mime"
	"net/http"

	"ashlar"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// The query APIs of AWS, IAM and STS, at the gateway's own address: POST / with a form
// that names an action, signed for one of the services. Here the form is read and
// verified; package iam/api does what it asks for.

const (
	// formFactor is the memory for each byte of a form: the buffer as it grows, and the decoded values.
	formFactor = 4
	// shortFormBytes of a form count as part of its connection, like its headers. So most calls are
	// verified before they need memory, and never share it with strangers.
	shortFormBytes = 8 * ashlar.KiB
)

// isQuery reports whether a request is one to IAM or STS: the form is what tells.
func (c *call) isQuery() bool {
	if c.s.identities == nil || c.r.Method != http.MethodPost || c.r.URL.EscapedPath() != "/" {
		return false
	}
	if _, virtual := c.bucketOfHost(); virtual {
		return false
	}
	if len(c.query) > 0 { // some of MinIO's SDKs send this form in the URL
		return c.query.Value("Action") == api.LDAPAction && sigv4.Anonymous(c.r, c.query)
	}
	kind, _, err := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	return err == nil && kind == "application/x-www-form-urlencoded"
}

// runQuery is run for the query APIs. No step may be left out or moved.
func (c *call) runQuery() error {
	c.api = &api.Request{ID: c.id}
	form, err := c.readQuery()
	if err != nil {
		return err
	}
	verifier := c.s.verifier
	if c.s.admin != nil {
		verifier = c.s.admin.verifier
	}
	if sigv4.Anonymous(c.r, nil) {
		c.auth = &sigv4.Auth{}
	} else if c.auth, err = c.verify(func() (*sigv4.Auth, error) { return verifier.VerifyQuery(c.r, form) }); err != nil {
		return err
	}
	if err = c.identifySender(); err != nil {
		return err
	}
	if err = c.admitUser(); err != nil {
		return err
	}
	if err = c.reserve(formFactor * int64(len(form))); err != nil {
		return err
	}
	q := c.api
	q.Form, q.Sender, q.AccessKey, q.Service = form, c.who, c.auth.AccessKey, c.auth.Service
	q.Address, q.Value, q.Admitted, q.BeginChange = c.client.IP(), c.requestKey, c.admit, c.beginQueryAudit
	q.Confidential, q.Hops = c.client.Confidential(), c.client.Unverified
	doc, err := c.s.identities.Answer(c.ctx, q)
	if name := q.Action(); name != "" {
		c.route = &route{op: name}
	}
	if err != nil {
		return err
	}
	c.sendDocument(http.StatusOK, "text/xml", doc)
	return nil
}

func (c *call) readQuery() ([]byte, error) {
	if len(c.query) > 0 {
		return []byte(c.r.URL.RawQuery), nil
	}
	if c.r.ContentLength > api.FormBytesMax {
		return nil, s3.E(s3.EntityTooLarge, "")
	}
	form, err := io.ReadAll(&growingForm{c: c, src: io.LimitReader(c.receive(), api.FormBytesMax+1)})
	switch {
	case err != nil:
		return nil, incomplete(err)
	case len(form) > api.FormBytesMax:
		return nil, s3.E(s3.EntityTooLarge, "")
	}
	c.formRead = true
	return form, nil
}

// growingForm reserves memory for a long form as it arrives.
type growingForm struct {
	c     *call
	src   io.Reader
	bytes int64
}

func (f *growingForm) Read(p []byte) (int, error) {
	n, err := f.src.Read(p)
	f.bytes += int64(n)
	switch {
	case err != nil, f.bytes <= shortFormBytes:
		return n, err
	case f.c.memory == nil:
		return n, f.c.reserve(formFactor * f.bytes)
	}
	return n, f.c.reserveMore(formFactor * int64(n))
}
