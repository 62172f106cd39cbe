package console_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// content keeps the stripes of a store in memory.
type content struct{ sync.Map }

func (c *content) WriteStripes(_ context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	data, err := io.ReadAll(body)
	x := ashlar.Extent{Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(len(data)),
		StripeBytes: ashlar.MiB, SmallMax: 4096, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	c.Store(x.Write, data)
	return x, err
}

func (c *content) ReadStripes(_ context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	var all []byte
	for _, x := range req.Extents {
		data, _ := c.Load(x.Write)
		all = append(all, data.([]byte)...)
	}
	return io.NopCloser(bytes.NewReader(all[req.Off : req.Off+req.Length])), nil
}

func (*content) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

// onlyMap is a cluster of which the pages for users need nothing else.
type onlyMap struct {
	console.Cluster
	m *topology.Map
}

func (c onlyMap) Map() *topology.Map { return c.m }

// site is a writable console on a real gateway, with the bucket "docs".
type site struct {
	*console.Console
	t     *testing.T
	store *store.Store
	root  *browser
}

const region, rootSecret = "eu-test-1", "the root secret"

func newSite(t *testing.T) *site {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: rootSecret},
		[]iam.AccountConfig{{ID: "tenant", Keys: []iam.KeyConfig{{AccessKey: "TENANT", SecretKey: rootSecret}}}})
	if err != nil {
		t.Fatal(err)
	}
	proxies, err := peer.ParseProxies([]string{"192.0.2.1"}) // httptest's address
	if err != nil {
		t.Fatal(err)
	}
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}}
	rows := metatest.NewModel()
	s := &site{t: t, store: store.New(rows, &content{}, func() *topology.Map { return m }, store.Options{})}
	t.Cleanup(s.store.Close)
	users := directory.New(rows, accounts, directory.Options{})
	gateway := s3gw.New(s3gw.Options{Backend: s.store, Credentials: users, Region: region, TrustedProxies: proxies, Domains: []string{"com"}, Operator: accounts.Operator().Canonical})
	s.Console = console.New(console.Options{Cluster: onlyMap{m: m}, Buckets: s.store, Identities: users, Credentials: users, Operator: accounts.Operator().Canonical, Proxies: proxies,
		Gateway: &console.Gateway{Handler: gateway.Handler(), Region: region, Writable: true, URL: "https://S3.example.test:443/", Quotas: storeQuotas{s.store}, Traffic: new(console.Traffic),
			Authorizer: gateway.Authorizer()}})
	s.root = s.signIn("ROOT", rootSecret)
	s.root.post("/files", "name=docs&versioning=on").want(303)
	return s
}

// result is a response.
type result struct {
	*httptest.ResponseRecorder
	t *testing.T
}

func (s *site) serve(h http.Handler, r *http.Request) result {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return result{w, s.t}
}

// want checks the status, and that the body has the texts.
func (r result) want(status int, texts ...string) result {
	r.t.Helper()
	if r.Code != status {
		r.t.Fatalf("status %d, want %d: %s", r.Code, status, r.Body)
	}
	for _, text := range texts {
		if !strings.Contains(html.UnescapeString(r.Body.String()), text) {
			r.t.Fatalf("%q is missing: %s", text, r.Body)
		}
	}
	return r
}

func (r result) without(texts ...string) result {
	r.t.Helper()
	for _, text := range texts {
		if strings.Contains(r.Body.String(), text) {
			r.t.Fatalf("%q is there: %s", text, r.Body)
		}
	}
	return r
}

// all returns the first group of each match.
func (r result) all(pattern string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(r.Body.String(), -1) {
		found = append(found, html.UnescapeString(m[1]))
	}
	return found
}

func (r result) first(pattern string) string {
	r.t.Helper()
	found := r.all(pattern)
	if found == nil {
		r.t.Fatalf("%s is missing: %s", pattern, r.Body)
	}
	return found[0]
}

// api sends a request to the gateway with the root key; one to IAM if target is "/".
func (s *site) api(method, target, body string, headers ...string) result {
	s.t.Helper()
	r := httptest.NewRequest(method, "http://gateway"+target, strings.NewReader(body))
	q, err := s3.ParseQuery(r.URL.RawQuery)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	service, sum := "s3", sha256.Sum256([]byte(body))
	if target == "/" {
		service = "iam"
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	sigv4.Signer{AccessKey: "ROOT", Secret: rootSecret, Region: region}.Sign(r, q, service, sum[:], time.Now())
	return s.serve(s.Gateway.Handler, r)
}

// user creates a user with the statements, and signs in as that user.
func (s *site) user(name, statements string) *browser {
	s.t.Helper()
	s.root.post("/iam", "name="+name).want(303)
	s.api("POST", "/", url.Values{"Action": {"PutUserPolicy"}, "Version": {"2010-05-08"}, "UserName": {name}, "PolicyName": {"p"},
		"PolicyDocument": {`{"Version":"2012-10-17","Statement":[` + statements + `]}`}}.Encode()).want(200)
	page := s.root.post("/keys?user="+name, "action=CreateAccessKey").want(200)
	return s.signIn(page.first(`id="access-key">([^<]+)`), page.first(`id="secret-key">([^<]+)`))
}

// browser has a session, and headers that it sends with each request.
type browser struct {
	*site
	key    string
	header http.Header
}

func (s *site) signIn(key, secret string) *browser {
	s.t.Helper()
	b := &browser{s, key, http.Header{"Sec-Fetch-Site": {"same-origin"}}}
	cookie := b.post("/sign-in", url.Values{"key": {key}, "secret": {secret}}.Encode()).want(303).Result().Cookies()[0]
	b.header.Set("Cookie", cookie.Name+"="+cookie.Value)
	return b
}

func (b *browser) send(method, target, contentType, body string) result {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header = b.header.Clone()
	r.Header.Set("Content-Type", contentType)
	return b.serve(b.Console, r)
}

func (b *browser) get(target string) result { return b.send("GET", target, "", "") }

func (b *browser) post(target, form string) result {
	return b.send("POST", target, "application/x-www-form-urlencoded", form)
}

// object is the query that names an object in "docs".
func object(key string) string { return "?bucket=docs&key=" + url.QueryEscape(key) }

func checksum(body string) string {
	sum := sha256.Sum256([]byte(body))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (b *browser) upload(key, body, more string) result {
	return b.send("POST", "/upload"+object(key)+"&step=put&sha256="+url.QueryEscape(checksum(body))+more, "text/html", body)
}

// submit posts the form of a confirmation or an editor, with more fields.
func (b *browser) submit(page result, pairs ...string) result {
	b.t.Helper()
	form, values := url.Values{}, page.all(`type="hidden" name="[^"]+" value="([^"]*)"`)
	for i, name := range page.all(`type="hidden" name="([^"]+)" value=`) {
		form.Add(name, values[i])
	}
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	return b.post(page.first(`<form class="card[^"]*" method="post" action="([^"]+)"`), form.Encode())
}

// follow opens the page that a response redirects to.
func (b *browser) follow(r result) result {
	b.t.Helper()
	return b.get(r.want(303).Header().Get("Location"))
}
