package signon_test

// The two gateways of TestCredentialsFollowTheModel, and their clients. Requests go straight to the
// handlers. Each has a source address of its own, by which its audit records are found.

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

const (
	modelRegion  = "us-east-1"
	modelHost    = "example.com" // that of httptest.NewRequest
	adminSource  = "192.0.2.1"
	sharedBucket = "/shared"
)

// discardedContent accepts the uploads of forms, which nobody reads.
type discardedContent struct{}

func (discardedContent) WriteStripes(_ context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	n, err := io.Copy(io.Discard, body)
	return ashlar.Extent{Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(n),
		StripeBytes: ashlar.MiB, SmallMax: 4096, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}, err
}

func (discardedContent) ReadStripes(context.Context, wire.ReadRequest) (io.ReadCloser, error) {
	return nil, errors.ErrUnsupported
}

func (discardedContent) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

// auditBatches is an audit bucket in memory.
type auditBatches struct {
	auditlog.Objects
	contents sync.Map
}

func (o *auditBatches) Put(_ context.Context, b *audit.Batch, content []byte) error {
	o.contents.Store(b.Key, content)
	return nil
}

func (o *auditBatches) Get(_ context.Context, b *audit.Batch) ([]byte, error) {
	content, _ := o.contents.Load(b.Key)
	return content.([]byte), nil
}

// modelGateway shares nothing with the other one but the metadata and the audit bucket.
type modelGateway struct {
	name    string
	now     func() time.Time
	s3      http.Handler
	console http.Handler
	service *signon.Service
	workers []*job.Worker
}

func startModelGateway(t *testing.T, name string, p *providers, rows meta.Store, batches *auditBatches) *modelGateway {
	cluster := &topology.Map{Epoch: 1, Level: topology.CurrentLevel(), Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
	maps := func() *topology.Map { return cluster }
	backend := store.New(rows, discardedContent{}, maps, store.Options{})
	t.Cleanup(backend.Close)
	log := auditlog.New(auditlog.Config{Queues: backend.Events(), Meta: rows, Objects: batches, Gateway: name})
	var running sync.WaitGroup
	running.Go(func() { log.Run(t.Context()) })
	t.Cleanup(running.Wait)

	accounts := must(iam.NewStatic(iam.KeyConfig{AccessKey: root.AccessKey, SecretKey: root.SecretKey}, nil))
	users := directory.New(rows, accounts, directory.Options{Clock: p.now, Sleep: p.passSecond, Maps: maps, Keys: plainKeys{}})
	cfg := p.config()
	cfg.CheckEvery, cfg.RevokeWithin = providerDelay, outageDelay
	cfg.OIDC.Policies = signon.Policies{"staff": {"AdministratorAccess"}}
	cfg.LDAP.Policies = signon.Policies{"cn=staff,dc=test": {"AdministratorAccess"}}
	service := signon.New(must(signon.Open(cfg, p.now)), users, slog.New(slog.DiscardHandler))
	gateway := s3gw.New(s3gw.Options{Backend: backend, Credentials: users, Clock: p.now, Maps: maps, Operator: iam.RootCanonical(), Audit: log,
		HostID: name, Issuers: []string{p.issuer}})
	return &modelGateway{name: name, now: p.now, s3: gateway.Handler(), service: service, workers: service.Workers(backend.Jobs()),
		console: console.New(console.Options{Buckets: backend, Identities: users, Credentials: users, Operator: iam.RootCanonical(), Clock: p.now, SignOn: service, Audit: log,
			Gateway: &console.Gateway{Handler: gateway.Handler(), Region: modelRegion, Writable: true, Authorizer: gateway.Authorizer()}})}
}

func requestFrom(source, method, target, body string) *http.Request {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.RemoteAddr = source + ":1"
	return r
}

func formFrom(source, target string, form url.Values) *http.Request {
	r := requestFrom(source, http.MethodPost, target, form.Encode())
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

func serve(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func (g *modelGateway) signed(as sigv4.Signer, source, method, target, body string) *http.Request {
	r, sum := requestFrom(source, method, target, body), sha256.Sum256([]byte(body))
	as.Sign(r, must(s3.ParseQuery(r.URL.RawQuery)), "s3", sum[:], g.now())
	return r
}

// query sends an action to "iam" or "sts". It is not signed without an access key.
func (g *modelGateway) query(as sigv4.Signer, service, action string, pairs ...string) *httptest.ResponseRecorder {
	form := url.Values{"Action": {action}}
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	r, sum := formFrom(adminSource, "/", form), sha256.Sum256([]byte(form.Encode()))
	if as.AccessKey != "" {
		as.Sign(r, nil, service, sum[:], g.now())
	}
	return serve(g.s3, r)
}

// signerIn returns the credentials in a response of IAM or STS.
func signerIn(doc string) sigv4.Signer {
	field := func(name string) string {
		_, rest, _ := strings.Cut(doc, "<"+name+">")
		value, _, _ := strings.Cut(rest, "<")
		return value
	}
	return sigv4.Signer{AccessKey: field("AccessKeyId"), Secret: field("SecretAccessKey"), Token: field("SessionToken"), Region: modelRegion}
}

// signedForm returns the body and type of an upload by a POST form.
func signedForm(as sigv4.Signer, now, expires time.Time) (body, contentType string) {
	scope := now.UTC().Format("20060102") + "/" + modelRegion + "/s3/aws4_request"
	fields := map[string]string{"key": "upload", "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": as.AccessKey + "/" + scope,
		"x-amz-date": now.UTC().Format("20060102T150405Z")}
	if as.Token != "" {
		fields["x-amz-security-token"] = as.Token
	}
	conditions := `{"bucket":"shared"}`
	for name, value := range fields {
		conditions += fmt.Sprintf(`,{%q:%q}`, name, value)
	}
	fields["policy"] = base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"expiration":%q,"conditions":[%s]}`, expires.UTC().Format(time.RFC3339), conditions))
	key := []byte("AWS4" + as.Secret)
	for _, text := range append(strings.Split(scope, "/"), fields["policy"]) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	fields["x-amz-signature"] = hex.EncodeToString(key)
	return uploadForm(fields)
}

func signVersion2(as sigv4.Signer, text string) string {
	mac := hmac.New(sha1.New, []byte(as.Secret))
	mac.Write([]byte(text))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// signedForm2 is signedForm with Signature Version 2.
func signedForm2(as sigv4.Signer, expires time.Time) (body, contentType string) {
	fields, conditions := map[string]string{"key": "upload", "AWSAccessKeyId": as.AccessKey}, `{"bucket":"shared"},{"key":"upload"}`
	if as.Token != "" {
		fields["x-amz-security-token"] = as.Token
		conditions += fmt.Sprintf(`,{"x-amz-security-token":%q}`, as.Token)
	}
	fields["policy"] = base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"expiration":%q,"conditions":[%s]}`, expires.UTC().Format(time.RFC3339), conditions))
	fields["signature"] = signVersion2(as, fields["policy"])
	return uploadForm(fields)
}

// presigned2 returns a URL with Signature Version 2 for the shared bucket's location. It could not list it.
func presigned2(as sigv4.Signer, expires time.Time) string {
	query, headers := url.Values{"AWSAccessKeyId": {as.AccessKey}, "Expires": {fmt.Sprint(expires.Unix())}}, ""
	if as.Token != "" {
		query.Set("x-amz-security-token", as.Token)
		headers = "x-amz-security-token:" + as.Token + "\n"
	}
	query.Set("Signature", signVersion2(as, "GET\n\n\n"+query.Get("Expires")+"\n"+headers+sharedBucket+"?location"))
	return sharedBucket + "?location&" + query.Encode()
}

func uploadForm(fields map[string]string) (body, contentType string) {
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for name, value := range fields {
		_ = w.WriteField(name, value) // a buffer accepts everything
	}
	_, _ = must(w.CreateFormFile("file", "upload")).Write([]byte("content"))
	_ = w.Close()
	return b.String(), w.FormDataContentType()
}

// stream is a change feed that is being followed.
type stream struct {
	*httptest.ResponseRecorder
	status chan int
	ended  chan struct{}
	cancel context.CancelFunc
}

func (s *stream) WriteHeader(status int) { s.status <- status }

func (g *modelGateway) follow(ctx context.Context, as sigv4.Signer, source string) *stream {
	s := &stream{ResponseRecorder: httptest.NewRecorder(), status: make(chan int, 1), ended: make(chan struct{})}
	ctx, s.cancel = context.WithCancel(ctx)
	r := g.signed(as, source, http.MethodGet, sharedBucket+"?x-ashlar-changes&from=now&follow=true", "").WithContext(ctx)
	go func() {
		defer close(s.ended)
		g.s3.ServeHTTP(s, r)
	}()
	return s
}

func (s *stream) close() {
	s.cancel()
	<-s.ended
}

// endsWithin waits in real time, in which the gateway checks its streams.
func (s *stream) endsWithin(d time.Duration) bool {
	select {
	case <-s.ended:
		return true
	case <-time.After(d):
		return false
	}
}

func (s *stream) hasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}
