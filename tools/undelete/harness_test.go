package undelete

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// stripes keeps content in memory.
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

func hour(n int64) time.Time { return time.Date(2020, 1, 1, int(n), 0, 0, 0, time.UTC) }

// world is a bucket behind two real gateways, whose store's clock stands at an hour.
type world struct {
	t      *testing.T
	g1, g2 *bucket
	store  *store.Store
	hour   atomic.Int64
	// reject sees the requests to g1. A status other than 0 is sent in place of g1's response.
	reject atomic.Pointer[func(*http.Request) int]
}

func newWorld(t *testing.T, versioning store.Versioning) *world {
	w := &world{t: t}
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2)}
	w.store = store.New(metatest.NewModel(), &stripes{}, func() *topology.Map { return m }, store.Options{Clock: func() time.Time { return hour(w.hour.Load()) }})
	t.Cleanup(w.store.Close)
	w.g1, w.g2 = w.gateway("g1"), w.gateway("g2")
	w.put(w.g1, "", "")
	if versioning != "" {
		w.must(w.store.SetVersioning(t.Context(), "bucket", versioning))
	}
	return w
}

func (w *world) gateway(name string) *bucket {
	keys := signed.Keys{AccessKey: "undelete", SecretKey: "undelete-secret", Region: "us-east-1"}
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}, nil)
	w.must(err)
	gateway := s3gw.New(s3gw.Options{Backend: w.store, Credentials: accounts, Region: keys.Region, HostID: name})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	ctx, stop := context.WithCancel(context.Background())
	served, transport := make(chan error, 1), &http.Transport{}
	go func() { served <- gateway.Serve(ctx, s3gw.Door{Listener: ln}) }()
	w.t.Cleanup(func() {
		transport.CloseIdleConnections()
		stop()
		w.must(<-served)
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: ln.Addr().String()})
	proxy.Transport = transport
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if reject := w.reject.Load(); reject != nil && name == "g1" {
			if status := (*reject)(r); status != 0 {
				out.WriteHeader(status)
				return
			}
		}
		proxy.ServeHTTP(out, r)
	}))
	w.t.Cleanup(server.Close)
	return &bucket{client: &signed.Client{Endpoint: server.URL, Keys: keys}, name: "bucket", pageVersions: 3, partBytes: store.PartBytesMin}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// deleted stands for the content of a key that is not there.
const deleted = "-"

func (w *world) put(through *bucket, key, content string, header ...string) {
	call := signed.Call{Method: "PUT", Key: key, Body: []byte(content), Header: http.Header{}}
	if content == deleted {
		call.Method, call.Body = "DELETE", nil
	}
	for i := 0; i < len(header); i += 2 {
		call.Header.Set(header[i], header[i+1])
	}
	if _, err := through.do(w.t.Context(), call, nil); err != nil {
		w.t.Error(err)
	}
}

func (w *world) get(key string, q url.Values) string {
	resp, err := w.g2.send(w.t.Context(), signed.Call{Method: "GET", Key: key, Query: q})
	if signed.HasCode(err, "NoSuchKey") {
		return deleted
	}
	w.must(err)
	defer resp.Body.Close()
	content, err := io.ReadAll(resp.Body)
	w.must(err)
	return string(content)
}

func (w *world) want(key, content string) {
	w.t.Helper()
	if got := w.get(key, nil); got != content {
		w.t.Errorf("%q holds %.20q, want %.20q", key, got, content)
	}
}

func (w *world) listing() string {
	return w.get("", url.Values{"versions": {""}, "encoding-type": {"url"}})
}

// hourOne undoes what was done at hour 1.
func hourOne(overwrites bool) Options {
	return Options{Changes: changes.Request{Since: hour(1), Until: hour(2)}, Overwrites: overwrites}
}

func (w *world) run(o Options) map[string]Result {
	w.t.Helper()
	results := map[string]Result{}
	w.must(run(w.t.Context(), w.g1, o, func(r Result) error {
		results[r.Key] = r
		return nil
	}))
	return results
}
