package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"time"
)

// The values of Options.Encryption, as S3 names them.
const (
	SSES3  = "AES256"
	SSEKMS = "aws:kms"
)

// encryptions turns a header's value into a string without allocating one.
var encryptions = map[string]string{SSES3: SSES3, SSEKMS: SSEKMS}

// openBucket creates the run's bucket, with its default encryption, unless it exists.
func (r *run) openBucket(ctx context.Context, c *conn) (made bool, err error) {
	if made, err = c.makeBucket(ctx, r.Bucket, r.Region); !made || r.Encryption == "" {
		return made, err
	}
	raw, err := xml.Marshal(struct {
		XMLName   xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ServerSideEncryptionConfiguration"`
		Algorithm string   `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
		Key       string   `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID,omitempty"`
	}{Algorithm: r.Encryption, Key: r.KMSKey})
	if err == nil {
		_, err = c.call(ctx, &request{method: "PUT", path: "/" + escape(r.Bucket, false), query: "encryption=",
			raw: raw, bytes: int64(len(raw)), headers: contentMD5(raw)})
	}
	if err != nil {
		return false, errors.Join(fmt.Errorf("set the default encryption: %w", err), c.removeBucket(ctx, r.Bucket))
	}
	return true, nil
}

// confirmed returns an error if a response lacks the encryption that the run asked for.
func (r *run) confirmed(a answer) error {
	if r.Encryption != "" && a.encryption != r.Encryption {
		return fmt.Errorf("the response names the encryption %q, want %s", a.encryption, r.Encryption)
	}
	return nil
}

// Probed is an object that Probe has stored.
type Probed struct {
	Content []byte
	// Encryption is what the response to its PUT named: SSES3, SSEKMS or nothing.
	Encryption string
	// MD5 reports whether its ETag is the MD5 of its content.
	MD5 bool
}

// Probe stores one object of Options.Bytes, reads it back, and calls inspect while the server
// has it. It then removes what it stored.
func Probe(ctx context.Context, options Options, inspect func(Probed) error) (err error) {
	options.Operation, options.Concurrent, options.Verify = Put, 1, true
	r, err := newRun(options)
	if err != nil {
		return err
	}
	w := r.workers[0]
	defer w.conn.drop()
	defer context.AfterFunc(ctx, w.conn.interrupt)()
	made, err := r.openBucket(ctx, w.conn)
	if err != nil {
		return fmt.Errorf("bucket %s: %w", r.Bucket, err)
	}
	defer func() { err = errors.Join(err, r.cleanup(ctx, made)) }()
	key := r.setKey(0)
	put := request{method: "PUT", path: w.pathOf(key), content: contentOf(r.Seed, key), bytes: r.Bytes}
	p := Probed{Content: make([]byte, r.Bytes)}
	put.content.fill(p.Content, 0)
	sum := md5.Sum(p.Content)
	a, err := w.conn.send(&put, time.Now())
	if err == nil {
		p.Encryption, p.MD5 = a.encryption, bytes.Contains(a.etag, hex.AppendEncode(nil, sum[:]))
		_, err = w.conn.finish(a, 0)
	}
	if err == nil {
		err = r.confirmed(a)
	}
	if err != nil {
		return fmt.Errorf("PUT %s: %w", key, err)
	}
	if err := w.get(key, put.content.hash(r.Bytes, w.buffer()), time.Now()); err != nil {
		return err
	}
	return inspect(p)
}
