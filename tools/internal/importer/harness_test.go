package importer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/signed"
)

// TestMain raises the default of -parallel, because an import waits when it restricts a bucket.
func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 8)) }

// plainClient stands in for http.DefaultClient, whose connections break whenever a test server closes.
var plainClient = &http.Client{Transport: &http.Transport{}}

// sourceTransport and proxyBuffers serve the proxies in front of sources.
var (
	sourceTransport = &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 16}
	proxyBuffers    = &bufferPool{sync.Pool{New: func() any { return new(proxyBuffer) }}}
)

type proxyBuffer [32 << 10]byte

// bufferPool is an httputil.BufferPool.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*proxyBuffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*proxyBuffer)(b)) }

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
	var parts []io.Reader
	off := int64(req.Off)
	for _, x := range req.Extents {
		data, _ := s.Load(x.Write)
		skipped := min(off, int64(x.Bytes))
		parts = append(parts, bytes.NewReader(data.([]byte)[skipped:]))
		off -= skipped
	}
	return io.NopCloser(io.LimitReader(io.MultiReader(parts...), int64(req.Length))), nil
}

func (*stripes) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a store as one access key sees it.
type site struct {
	signed.Client
	t *testing.T
}

// knownKey is the one named key of withKeys.
const knownKey = "known"

// keys stores data keys as they are.
type keys struct{}

func (keys) Seal(_ context.Context, _ store.EncryptionMode, name string, data sse.Key, _ []byte) (string, []byte, error) {
	if name != "" && name != knownKey {
		return "", nil, store.ErrNoSuchEncryptionKey
	}
	return knownKey, data[:], nil
}

func (keys) Open(_ context.Context, _ store.EncryptionMode, _ string, sealed, _ []byte) (sse.Key, error) {
	return sse.Key(sealed), nil
}

func withKeys(backend *store.Options, server *s3gw.Options) {
	backend.Keys, server.Keys = keys{}, keys{}
}

func newSite(t *testing.T, address, key, secret string) site {
	return site{signed.Client{Endpoint: "http://" + address, Keys: signed.Keys{AccessKey: key, SecretKey: secret, Region: "us-east-1"}}, t}
}

func (s site) address() string            { return strings.TrimPrefix(s.Endpoint, "http://") }
func (s site) as(key, secret string) site { return newSite(s.t, s.address(), key, secret) }

// gateway starts a real gateway over memory.
func gateway(t *testing.T, answers string, change ...func(*store.Options, *s3gw.Options)) site {
	m, meta := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2)}, metatest.NewModel()
	storeOptions, options := store.Options{}, s3gw.Options{Region: "us-east-1", Answers: answers}
	options.Limits.ShutdownGrace = time.Millisecond // else a connection that was never used delays the end by five seconds
	for _, fn := range change {
		fn(&storeOptions, &options)
	}
	backend := store.New(meta, &stripes{}, func() *topology.Map { return m }, storeOptions)
	t.Cleanup(backend.Close)
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "root-" + answers, SecretKey: "root-secret"}, nil)
	must(t, err)
	options.Backend, options.Credentials = backend, directory.New(meta, accounts, directory.Options{})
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
	return newSite(t, ln.Addr().String(), "root-"+answers, "root-secret")
}

// try sends a request to BUCKET[/KEY][|QUERY], with headers as names and values in turn.
func (s site) try(method, target, body string, headers ...string) (http.Header, string, error) {
	path, query, _ := strings.Cut(target, "|")
	c := signed.Call{Method: method, Header: http.Header{}, Body: []byte(body)}
	c.Bucket, c.Key, _ = strings.Cut(path, "/")
	c.Query, _ = url.ParseQuery(query)
	c.Header.Set("Content-Md5", contentMD5(c.Body))
	for i := 0; i < len(headers); i += 2 {
		c.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.Send(s.t.Context(), c)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	var text strings.Builder
	if method != http.MethodHead {
		text.Grow(max(int(resp.ContentLength), 0))
	}
	buffer := proxyBuffers.Get()
	defer proxyBuffers.Put(buffer)
	_, err = io.CopyBuffer(&text, resp.Body, buffer)
	return resp.Header, text.String(), err
}

func (s site) do(method, target, body string, headers ...string) string {
	s.t.Helper()
	_, text, err := s.try(method, target, body, headers...)
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, target, err)
	}
	return text
}

func (s site) versioning(bucket, status string) {
	s.do("PUT", bucket+"|versioning", "<VersioningConfiguration><Status>"+status+"</Status></VersioningConfiguration>")
}

const tenYears = `<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>3650</Days></Expiration></Rule>` +
	`<Rule><ID>keep</ID><Status>Enabled</Status><Filter><Prefix>log/</Prefix></Filter><NoncurrentVersionExpiration><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`

var buckets = []string{"locked", "paused", "photos", "plain"}

// fill writes one of everything.
func (s site) fill() {
	s.do("PUT", "locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	s.do("PUT", "locked/free", "written before the default retention")
	s.do("PUT", "locked|object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>9</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
	s.do("PUT", "locked/default", "d")
	s.do("PUT", "locked/held", "h", "X-Amz-Object-Lock-Legal-Hold", "ON", "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", "2099-01-01T00:00:00Z")
	for _, bucket := range buckets[1:] {
		s.do("PUT", bucket, "")
		s.do("PUT", bucket+"/a", "the null version", "X-Amz-Tagging", "k=v")
	}
	for _, bucket := range []string{"paused", "photos"} {
		s.versioning(bucket, "Enabled")
		for i := range 4 {
			s.do("PUT", bucket+"/a", fmt.Sprint("version ", i), "X-Amz-Tagging", fmt.Sprint("n=", i, "&a%20b=c%2Bd"))
			s.do("DELETE", bucket+"/a", "")
		}
	}
	s.versioning("paused", "Suspended")
	s.do("PUT", "paused/a", "a null version on top")
	for _, key := range []string{"a b+c", "100%25", "q?x=1&y#z", "<b>&'\"", "日本語/é", "dir/", "dir/x", "dir-x", "tab\there", "pub/x"} {
		body := key
		if key == "dir/" {
			body = ""
		}
		s.do("PUT", "photos/"+key, body, "Content-Type", "text/x-odd", "Content-Encoding", "gzip", "Cache-Control", "no-cache", "X-Amz-Meta-Who", "ann  and bob")
	}
	core := minio.Core{Client: s.minio()}
	id, err := core.NewMultipartUpload(s.t.Context(), "photos", "parts", minio.PutObjectOptions{UserTags: map[string]string{"big": "yes"}, UserMetadata: map[string]string{"m": "p"}})
	must(s.t, err)
	var parts []minio.CompletePart
	for i, size := range []int{5<<20 + 1, 5 << 20, 7} {
		p, err := core.PutObjectPart(s.t.Context(), "photos", "parts", id, i+1, bytes.NewReader(bytes.Repeat([]byte{byte(i)}, size)), int64(size), minio.PutObjectPartOptions{DisableContentSha256: true})
		must(s.t, err)
		parts = append(parts, minio.CompletePart{PartNumber: i + 1, ETag: p.ETag})
	}
	_, err = core.CompleteMultipartUpload(s.t.Context(), "photos", "parts", id, parts, minio.PutObjectOptions{})
	must(s.t, err)
	s.do("PUT", "photos|lifecycle", tenYears)
	s.do("PUT", "photos|tagging", "<Tagging><TagSet><Tag><Key>team</Key><Value>x</Value></Tag></TagSet></Tagging>")
	s.do("PUT", "photos|policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:GetObject"],"Resource":["arn:aws:s3:::photos/pub/*"]}]}`)
}

func (s site) minio() *minio.Client {
	c, err := minio.New(s.address(), &minio.Options{Creds: credentials.NewStaticV4(s.AccessKey, s.SecretKey, ""), Region: s.Region, Transport: plainClient.Transport})
	must(s.t, err)
	return c
}

// describe lists a bucket with another client than the import's, and reads each version.
func (s site) describe(bucket string) (lines []string) {
	for o := range s.minio().ListObjects(s.t.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		must(s.t, o.Err)
		line := fmt.Sprintln(o.Key, o.VersionID == "null", o.IsLatest, o.IsDeleteMarker, o.LastModified.Unix(), o.ETag, o.Size)
		target := bucket + "/" + o.Key + "|versionId=" + o.VersionID
		if !o.IsDeleteMarker && !strings.HasPrefix(o.Key, "many/") {
			h, data, err := s.try("GET", target, "")
			must(s.t, err)
			line += fmt.Sprint(contentMD5([]byte(data)), leaves([]byte(s.do("GET", target+"&tagging", ""))))
			for _, name := range strings.Fields("Content-Type Content-Encoding Cache-Control X-Amz-Meta-Who X-Amz-Meta-M X-Amz-Object-Lock-Mode X-Amz-Object-Lock-Legal-Hold X-Amz-Replication-Status") {
				line += " " + h.Get(name)
			}
			until, _ := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date"))
			line += until.String()
		}
		lines = append(lines, line)
	}
	return lines
}

// wantEqual compares all versions, and the settings of fill.
func wantEqual(t *testing.T, from, to site) {
	t.Helper()
	for _, bucket := range buckets {
		want, has := from.describe(bucket), to.describe(bucket)
		if len(want) == 0 || len(want) != len(has) {
			t.Fatalf("%s: %d versions, want %d", bucket, len(has), len(want))
		}
		for i := range want {
			if want[i] != has[i] {
				t.Errorf("%s:\n%s\nwant\n%s", bucket, has[i], want[i])
			}
		}
	}
	for target, want := range map[string]string{"photos|lifecycle": "3650", "photos|tagging": "team", "paused|versioning": "Suspended", "locked|object-lock": "<Days>9<"} {
		if has := to.do("GET", target, ""); !strings.Contains(has, want) {
			t.Errorf("%s lacks %s: %s", target, want, has)
		}
	}
	for key, want := range map[string]int{"pub/x": 200, "dir/x": 403} {
		resp, err := plainClient.Get(to.Endpoint + "/photos/" + key)
		must(t, err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("anonymous GET of %s: %s", key, resp.Status)
		}
	}
}
