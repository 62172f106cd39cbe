//go:build integration

package differential

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/identity"
	"ashlar/tools/signed"
)

// TestMain raises the default of -parallel, because an import waits when it restricts a bucket.
func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 6)) }

// The root keys of sources and destinations.
const sourceRoot, destinationRoot = "source-root", "destination-root"

func secretOf(key string) string { return key + "-secret" }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a store.
type site struct {
	t         *testing.T
	url, root string
	minio     bool
	// deployment is MinIO's id.
	deployment string
	// salt ends the secret of each key but the root's, so that stores can have different secrets for one id.
	salt string
	// program, if set, is the binary that imports into it in place of this tree's.
	program string
	// age lets time pass at a gateway, and applies its lifecycle rules.
	age func(time.Duration)
	// histories are the versions of BUCKET/KEY, until a request changes them. A listing costs MinIO much.
	histories map[string][]version
}

func (s *site) secretOf(key string) string {
	if key == s.root {
		return secretOf(key)
	}
	return secretOf(key) + s.salt
}

// stripes keeps data in memory.
type stripes struct{ sync.Map }

func (s *stripes) WriteStripes(_ context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	data, err := io.ReadAll(body)
	code := ashlar.Code{K: 1, M: 2}
	x := ashlar.Extent{Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(len(data)), StripeBytes: ashlar.MiB, SmallMax: 4096, Large: code, Small: code}
	s.Store(x.Write, data)
	return x, err
}

func (s *stripes) ReadStripes(_ context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	var all []byte
	for _, x := range req.Extents {
		data, _ := s.Load(x.Write)
		all = append(all, data.([]byte)...)
	}
	return io.NopCloser(bytes.NewReader(all[req.Off:][:req.Length])), nil
}

func (*stripes) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

// gateway has no cluster map, which spares it the slow sealing of secrets.
func gateway(t *testing.T, root, answers string, changes ...func(*s3gw.Options)) *site {
	integrationtest.Slow(t, "runs imports between gateways")
	m, meta := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2)}, metatest.NewModel()
	maps := func() *topology.Map { return m }
	var ahead atomic.Int64
	backend := store.New(meta, &stripes{}, maps, store.Options{Clock: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
	age := func(d time.Duration) {
		for _, step := range []time.Duration{d, time.Minute, time.Minute} { // a round can schedule work for the next
			ahead.Add(int64(step))
			must(t, backend.Expire(t.Context(), time.Second))
		}
	}
	t.Cleanup(backend.Close)
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: root, SecretKey: secretOf(root)}, nil)
	must(t, err)
	users := directory.New(meta, accounts, directory.Options{})
	options := s3gw.Options{Backend: backend, Credentials: users, Region: "us-east-1", Answers: answers}
	options.Limits.ShutdownGrace = time.Millisecond // else a connection that was never used delays the end by five seconds
	for _, change := range changes {
		change(&options)
	}
	server := s3gw.New(options)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, stop := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx, s3gw.Door{Listener: ln}) }()
	t.Cleanup(func() {
		stop()
		must(t, <-served)
	})
	return &site{t: t, url: "http://" + ln.Addr().String(), root: root, age: age}
}

// request has a target of the form BUCKET[/KEY][|QUERY], and headers as names and values in turn.
type request struct {
	method, target, body string
	headers              []string
}

type response struct {
	status int
	header http.Header
	body   string
}

var client = &http.Client{Transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 32}}

// send signs with an access key, unless that is empty.
func (s *site) send(key string, r request) response {
	s.t.Helper()
	path, query, _ := strings.Cut(r.target, "|")
	c := signed.Call{Method: r.method, Header: http.Header{}, Body: []byte(r.body)}
	c.Bucket, c.Key, _ = strings.Cut(path, "/")
	c.Query, _ = url.ParseQuery(query)
	sum := md5.Sum(c.Body)
	c.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	for i := 0; i < len(r.headers); i += 2 {
		c.Header.Set(r.headers[i], r.headers[i+1])
	}
	req, err := signed.Keys{AccessKey: key, SecretKey: s.secretOf(key), Region: "us-east-1"}.Sign(context.Background(), s.url, c, nil, 0)
	must(s.t, err)
	if key == "" {
		req.Header.Del("Authorization")
		req.Header.Del("X-Amz-Content-Sha256")
	}
	req.Header["Idempotency-Key"] = nil // repeats it if MinIO has just closed the connection
	resp, err := client.Do(req)
	must(s.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(s.t, err)
	if r.method != "GET" && r.method != "HEAD" && resp.StatusCode/100 == 2 {
		delete(s.histories, path)
		if c.Query.Has("delete") || r.method == "DELETE" && query == "" && c.Key == "" {
			clear(s.histories)
		}
	}
	return response{resp.StatusCode, resp.Header, string(body)}
}

// try sends a request as the root, and do wants it to succeed.
func (s *site) try(method, target, body string, headers ...string) response {
	s.t.Helper()
	return s.send(s.root, request{method, target, body, headers})
}

func (s *site) do(method, target, body string, headers ...string) response {
	s.t.Helper()
	resp := s.try(method, target, body, headers...)
	if resp.status/100 != 2 {
		s.t.Fatalf("%s %s %.300s: %d %s", method, target, body, resp.status, resp.body)
	}
	return resp
}

func (s *site) iam() *identity.Client {
	return &identity.Client{URL: s.url, Region: "us-east-1", AccessKey: s.root, SecretKey: secretOf(s.root)}
}

// values returns the texts of all elements with one of the names, in order. Without names it returns all.
func values(doc string, names ...string) (list []string) {
	d, name := xml.NewDecoder(strings.NewReader(doc)), ""
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		switch t := token.(type) {
		case xml.StartElement:
			name = t.Name.Local
		case xml.CharData:
			if len(bytes.TrimSpace(t)) > 0 && (names == nil || strings.Contains(" "+strings.Join(names, " ")+" ", " "+name+" ")) {
				list = append(list, string(t))
			}
		}
	}
	return list
}

type version struct {
	XMLName                            xml.Name
	Key, VersionId, ETag, LastModified string
	Size                               int
}

func (v version) marker() bool { return v.XMLName.Local == "DeleteMarker" }

// versions lists those of a key, or of all keys if that is empty.
func (s *site) versions(bucket, key string) (list []version) {
	s.t.Helper()
	if list, known := s.histories[bucket+"/"+key]; known {
		return list
	}
	var page struct {
		Entries []version `xml:",any"`
	}
	must(s.t, xml.Unmarshal([]byte(s.do("GET", bucket+"|versions", "").body), &page))
	if s.histories == nil {
		s.histories = map[string][]version{}
	}
	for _, name := range keys {
		s.histories[bucket+"/"+name] = nil
	}
	for _, v := range page.Entries {
		if slices.Contains(keys, v.Key) {
			s.histories[bucket+"/"+v.Key] = append(s.histories[bucket+"/"+v.Key], v)
		}
		if v.Key != "" && (key == "" || v.Key == key) {
			list = append(list, v)
		}
	}
	return list
}

func (s *site) buckets() []string { return values(s.do("GET", "", "").body, "Name") }
