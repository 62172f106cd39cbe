package s3gw

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

func TestSearchOverHTTP(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	var s *store.Store
	g := startReal(t, "bucket", func(o *Options) { s = o.Backend.(*store.Store) })
	call := func(method, query string) answer {
		return g.do(t, testCall{method: method, target: "/bucket?x-ashlar-search" + query})
	}
	g.do(t, testCall{method: "PUT", target: "/bucket/k", headers: map[string]string{"X-Amz-Tagging": "a=b"}}).want(t, 200, "")
	call("GET", "").want(t, 404, "NoSuchConfiguration")
	call("GET", "&tags=a").want(t, 400, "InvalidArgument")
	call("POST", "=begin").want(t, 400, "InvalidArgument")
	call("POST", "=start").want(t, 204, "")

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	work.Go(func() { s.RunFeeds(ctx, map[string]store.Worker{search.Reader.Name: search.Keep}) })
	finds := func() bool { return strings.Contains(call("GET", "&tag=a%3Db").want(t, 200, "").body, `"matches":1,`) }
	for _, action := range []string{"=start", "=rebuild"} {
		for call("POST", action).want(t, 204, ""); !finds(); time.Sleep(20 * time.Millisecond) {
			if ctx.Err() != nil {
				t.Fatalf("no index after %s", action)
			}
		}
	}
	stop()
	work.Wait()
	call("POST", "=start").want(t, 204, "")
	if !finds() {
		t.Error("a second start drops the index")
	}
	call("POST", "=rebuild").want(t, 204, "")
	if finds() {
		t.Error("a rebuild keeps the index")
	}
	call("POST", "=stop").want(t, 204, "")
	call("GET", "").want(t, 404, "NoSuchConfiguration")
}
