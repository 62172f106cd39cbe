package undelete

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/feed"
	"ashlar/tools/signed"
	"ashlar/tools/signed/signedtest"
)

var rootKeys = signed.Keys{AccessKey: "undelete", SecretKey: "undelete-secret", Region: "us-east-1"}

// site is a real gateway without a socket, with the versioned buckets "bucket" and "other".
type site struct {
	t       *testing.T
	store   *store.Store
	gateway signedtest.Transport
	client  *signed.Client
	// intercept, if set, gets the requests of a restore.
	intercept atomic.Pointer[func(*http.Request) (*http.Response, error)]
}

func newGateway(t *testing.T, shards int) (*store.Store, *s3gw.Server) {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, shards), Settings: topology.Settings{BucketShards: uint8(shards)}}
	backend := store.New(metatest.NewModel(), &stripes{}, func() *topology.Map { return m }, store.Options{})
	t.Cleanup(backend.Close)
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: rootKeys.AccessKey, SecretKey: rootKeys.SecretKey}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return backend, s3gw.New(s3gw.Options{Backend: backend, Credentials: accounts, Region: rootKeys.Region,
		Capacity: func(context.Context) (used, total uint64, err error) { return 0, 1 << 40, nil }})
}

// olderGateway ignores the condition on versioning, as version 4 does.
func olderGateway(current http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		current.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.Header().Del(s3.IfVersioned)
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w)
	})
}

func onSite(t *testing.T, test func(*site)) {
	clocktest.WithFakeClock(t, func(t *testing.T) { test(newSite(t)) })
}

// onSiteInRealTime is for large objects, whose hashes share channels that virtual time does not allow.
func onSiteInRealTime(t *testing.T, test func(*site)) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	test(newSite(t))
}

func newSite(t *testing.T) *site {
	backend, gateway := newGateway(t, 2)
	s := &site{t: t, store: backend, gateway: signedtest.Transport{Handler: gateway.Handler()}}
	s.client = &signed.Client{Endpoint: "https://gateway.test", Keys: rootKeys, HTTP: &http.Client{Transport: s.gateway}}
	for _, name := range []string{"bucket", "other"} {
		s.call("PUT", name, "")
		s.must(backend.SetVersioning(t.Context(), name, store.VersioningEnabled))
	}
	return s
}

// RoundTrip is the transport of a restore.
func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	if intercept := s.intercept.Load(); intercept != nil {
		return (*intercept)(r)
	}
	return s.gateway.RoundTrip(r)
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// try sends a request to "BUCKET/KEY?QUERY", with pairs of header names and values.
func (s *site) try(method, target, body string, header ...string) (string, http.Header, error) {
	path, query, _ := strings.Cut(target, "?")
	call := signed.Call{Method: method, Body: []byte(body), Header: http.Header{}}
	call.Bucket, call.Key, _ = strings.Cut(path, "/")
	call.Query, _ = url.ParseQuery(query)
	for i := 0; i < len(header); i += 2 {
		call.Header.Set(header[i], header[i+1])
	}
	resp, err := s.client.Send(s.t.Context(), call)
	if err != nil {
		return "", nil, err
	}
	text, err := io.ReadAll(resp.Body)
	return string(text), resp.Header, err
}

// call returns the version id of the response.
func (s *site) call(method, target, body string, header ...string) string {
	s.t.Helper()
	_, h, err := s.try(method, target, body, header...)
	s.must(err)
	return h.Get("X-Amz-Version-Id")
}

func (s *site) read(target string) string {
	s.t.Helper()
	text, _, err := s.try("GET", target, "")
	if signed.HasCode(err, "NoSuchKey") {
		return deleted
	}
	s.must(err)
	return text
}

func (s *site) want(target, content string) {
	s.t.Helper()
	if got := s.read(target); got != content {
		s.t.Errorf("%q holds %.40q, want %.40q", target, got, content)
	}
}

func (s *site) record(bucket string) {
	s.must(feed.Start(s.t.Context(), s.client, bucket, changes.KeepDefault, changes.KeepChangesDefault))
}

// moment returns a time between the requests before and after it.
func moment() time.Time {
	time.Sleep(time.Millisecond)
	defer time.Sleep(time.Millisecond)
	return time.Now()
}

// outcome is what a restore has told.
type outcome struct {
	Summary
	plan    Summary
	results map[string]Result
	err     error
}

// restore uses small limits, so that listings have pages and the sorters have files.
func (s *site) restore(ctx context.Context, o RestoreOptions) (out outcome) {
	out.results = map[string]Result{}
	planned := o.Planned
	o.Planned = func(plan Summary) error {
		out.plan = plan
		if planned != nil {
			return planned(plan)
		}
		return nil
	}
	o.Each = func(r Result) error {
		out.results[r.Key] = r
		return nil
	}
	if o.Bucket == "" {
		o.Bucket = "bucket"
	}
	client := &signed.Client{Endpoint: s.client.Endpoint, Keys: rootKeys, HTTP: &http.Client{Transport: s}}
	out.Summary, out.err = newRestore(bucket{client: client, pageVersions: 5, partBytes: store.PartBytesMin}, o, 16<<10).run(ctx)
	return out
}

// restoreTo requires the types of the results, as pairs of a key and a type.
func (s *site) restoreTo(o RestoreOptions, want ...string) outcome {
	s.t.Helper()
	out := s.restore(s.t.Context(), o)
	s.must(out.err)
	for i := 0; i < len(want); i += 2 {
		if got := out.results[want[i]]; got.Type != want[i+1] {
			s.t.Errorf("%q is %+v, want %s", want[i], got, want[i+1])
		}
	}
	if len(out.results) != len(want)/2 {
		s.t.Errorf("the results are %+v, want %q", out.results, want)
	}
	return out
}

func (s *site) listing(bucket string) string { return s.read(bucket + "?versions&encoding-type=url") }

func isWrite(r *http.Request) bool { return r.Method != "GET" && r.Method != "HEAD" }
