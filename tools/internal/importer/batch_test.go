package importer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/bulk"
	"ashlar/s3gw/replication/replicator"
)

// intercepted lets fn handle the requests to a destination.
func intercepted(s site, fn func(w http.ResponseWriter, r *http.Request, next http.Handler)) site {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.address()})
	proxy.Transport = &http.Transport{DisableCompression: true, DisableKeepAlives: true}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fn(w, r, proxy) }))
	s.t.Cleanup(server.Close)
	s.Endpoint = server.URL
	return s
}

func TestSmallVersionsUseBulkWritesOrFallBack(t *testing.T) {
	const versions = 20
	for name, c := range map[string]struct {
		applied bool
		status  int
		alone   int64
	}{"accepted": {}, "an older gateway": {false, 400, versions}, "a lost response": {true, 502, versions}, "another response": {false, 200, versions}} {
		t.Run(name, func(t *testing.T) {
			from, to := pairOfGateways(t)
			versionedBucket(from)
			for i := range versions {
				from.put(fmt.Sprint("data/", i/2), fmt.Sprint(i%10))
			}
			var alone atomic.Int64
			im := wantRun(t, from, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if r.URL.Query().Has(replicator.Subresource) {
					alone.Add(1)
				}
				if c.status == 0 || !r.URL.Query().Has(bulk.Subresource) {
					next.ServeHTTP(w, r)
					return
				} else if c.applied {
					next.ServeHTTP(httptest.NewRecorder(), r)
				}
				w.WriteHeader(c.status)
			}), Options{})
			if alone.Load() != c.alone || im.Copied.Load() != versions || im.Bytes.Load() != versions {
				t.Errorf("%d versions with %d bytes, %d of them alone", im.Copied.Load(), im.Bytes.Load(), alone.Load())
			}
			if want, has := from.describe("data"), to.describe("data"); !slices.Equal(want, has) {
				t.Errorf("%q, want %q", has, want)
			}
		})
	}
}
