package s3gw

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

// replicaSite is a gateway with a bucket "bucket", and the endpoint through which others replicate to it.
type replicaSite struct {
	*gateway
	t        *testing.T
	endpoint *httptest.Server
	foreign  bool             // it does not say that it is Ashlar
	clock    func() time.Time // of its store; nil is time.Now
	offline  atomic.Bool
	rejects  atomic.Pointer[func(*http.Request) bool]
	instead  atomic.Pointer[func(http.ResponseWriter, *http.Request) bool] // responds, if it reports true
	contents atomic.Int64                                                  // requests with a body
}

func newReplicaSite(t *testing.T) *replicaSite {
	s := &replicaSite{t: t}
	s.endpoint = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch rejects, instead := s.rejects.Load(), s.instead.Load(); {
		case instead != nil && (*instead)(w, r):
		case s.offline.Load():
			w.WriteHeader(http.StatusBadGateway)
		case rejects != nil && (*rejects)(r):
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case s.foreign && r.URL.Query().Has("versioning"):
			fmt.Fprint(w, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
		default:
			s.contents.Add(min(r.ContentLength, 1))
			s.server.Handler().ServeHTTP(w, r)
		}
	}))
	t.Cleanup(s.endpoint.Close)
	return s
}

// declare makes the sites the targets t0, t1 and so on.
func declare(t *testing.T, deletes bool, sites ...*replicaSite) replicator.Targets {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("\ufeff"+testSecret+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var list []replicator.Config
	for i, s := range sites {
		list = append(list, replicator.Config{Name: fmt.Sprint("t", i), Endpoint: s.endpoint.URL, AccessKey: testKey, SecretFile: secret, DeleteVersions: deletes})
	}
	targets, err := replicator.Open(list)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(targets.Close)
	return targets
}

// someTarget can be named in a configuration, and accepts nothing.
func someTarget(t *testing.T) replicator.Targets {
	s := newReplicaSite(t)
	s.foreign = true
	s.rejects.Store(new(func(r *http.Request) bool { return !r.URL.Query().Has("versioning") }))
	return declare(t, false, s)
}

func (s *replicaSite) start(targets replicator.Targets) *replicaSite {
	s.gateway = startRealWith(s.t, "bucket", store.Options{Clock: s.clock}, func(o *Options) { o.Replication, o.PlainKeys = targets, true })
	return s
}

func (s *replicaSite) call(method, target, body string, headers ...string) answer {
	s.t.Helper()
	c := testCall{method: method, target: target, body: body, headers: map[string]string{"Content-Md5": md5Base64(body)}}
	for i := 0; i < len(headers); i += 2 {
		c.headers[headers[i]] = headers[i+1]
	}
	return s.do(s.t, c)
}

// must returns the id of the version that a request is about.
func (s *replicaSite) must(method, target, body string, headers ...string) string {
	s.t.Helper()
	a := s.call(method, target, body, headers...)
	if a.status >= 300 {
		s.t.Fatalf("%s %s: %d %s", method, target, a.status, a.body)
	}
	return a.header.Get("X-Amz-Version-Id")
}

func (s *replicaSite) withLock() *replicaSite {
	s.version(s.t, "Enabled")
	s.must("PUT", "/bucket?object-lock", documents["PutObjectLockConfiguration"])
	return s
}

func replicationRule(target, inner string) string {
	return "<Rule><Status>Enabled</Status>" + inner + "<Destination><Bucket>arn:aws:s3:" + target + "::bucket</Bucket></Destination></Rule>"
}

func replicationDoc(rules ...string) string {
	return "<ReplicationConfiguration><Role></Role>" + strings.Join(rules, "") + "</ReplicationConfiguration>"
}

// replicate sets the rules and starts the workers.
func (s *replicaSite) replicate(rules ...string) {
	s.must("PUT", "/bucket?replication", replicationDoc(rules...))
	s.work(s.server.replicator)
}

// work runs the workers of a gateway until the test ends or stop is called.
func (s *replicaSite) work(r *replicator.Replicator) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		s.server.backend.(*store.Store).RunFeeds(ctx, map[string]store.Worker{replicator.Reader.Name: r.Work})
	})
	stop = func() { cancel(); wg.Wait() }
	s.t.Cleanup(stop)
	return stop
}

func decodeLines[T any](t *testing.T, a answer) (list []T) {
	t.Helper()
	for line := range strings.Lines(a.want(t, 200, "").body) {
		var v T
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		list = append(list, v)
	}
	return list
}

// await waits until the destinations have these states, versions waiting and bytes waiting.
func (s *replicaSite) await(want ...string) []replicator.Status {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(20*time.Millisecond + time.Since(began)/50) {
		list := decodeLines[[]replicator.Status](s.t, s.call("GET", "/bucket?"+replicator.SubresourceStatus, ""))[0]
		if slices.EqualFunc(list, want, func(st replicator.Status, want string) bool {
			return fmt.Sprint(st.State, " ", st.LagObjects, st.LagBytes) == want
		}) {
			return list
		}
		if time.Since(began) > 90*time.Second {
			s.t.Fatalf("%+v, want %q", list, want)
		}
	}
}

const upToDate = "up to date 0 0"

// verify expects how many versions a deep comparison looks at, and what it finds.
func (s *replicaSite) verify(versions int64, want ...string) {
	s.t.Helper()
	var got []string
	var compared int64
	for _, f := range decodeLines[replicator.Finding](s.t, s.call("GET", "/bucket?"+replicator.SubresourceVerify+"&deep=true", "")) {
		compared += f.Versions
		if f.Key != "" || f.Error != "" {
			got = append(got, strings.TrimSpace(f.Type+" "+f.Key+" "+f.Detail+f.Error))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) || compared != versions {
		s.t.Errorf("%d versions with %q, want %d with %q", compared, got, versions, want)
	}
}

func (s *replicaSite) has(key, content, status string) {
	s.t.Helper()
	a := s.call("GET", "/bucket/"+key, "")
	if got := a.header.Get("X-Amz-Replication-Status"); a.body != content || got != status {
		s.t.Errorf("%s is %.200q, %q; want %q, %q", key, a.body, got, content, status)
	}
}

func (s *replicaSite) listsAs(other *replicaSite) {
	s.t.Helper()
	if a, b := s.call("GET", "/bucket?versions", "").body, other.call("GET", "/bucket?versions", "").body; a != b {
		s.t.Errorf("the lists differ:\n%s\n%s", a, b)
	}
}
