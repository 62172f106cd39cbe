package s3gw

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
)

// splitAll splits each partition of the site's bucket once.
func (s *replicaSite) splitAll() {
	s.t.Helper()
	ctx, backend := s.t.Context(), s.server.backend.(*store.Store)
	feed, err := backend.OpenFeed(ctx, "bucket")
	for number := 0; err == nil && number < feed.Slots(); number++ {
		if err = backend.SplitPartition(ctx, "bucket", number); err == nil {
			err = backend.Relocate(ctx, feed.Bucket().ID)
		}
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestReadersOfTheFeedContinueAcrossSplits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	const keys, route = 12, "/bucket?" + changes.Subresource
	b := newReplicaSite(t).start(nil)
	a := newReplicaSite(t).start(declare(t, false, b))
	backend := a.server.backend.(*store.Store)
	nameSubjects(backend)
	a.version(t, "Enabled")
	b.version(t, "Enabled")
	b.rejects.Store(new(func(r *http.Request) bool { return r.ContentLength == 3 }))
	a.must("PUT", "/bucket?replication", replicationDoc(replicationRule("", "")))
	a.must("POST", route+"=start", "")
	a.must("POST", "/bucket?x-ashlar-search=start", "")
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	work.Go(func() { backend.RunFeeds(ctx, a.server.feedWorkers(backend, &Options{})) })
	put := func(prefix, body string) {
		for i := range keys {
			a.must("PUT", fmt.Sprint("/bucket/", prefix, i), body, "X-Amz-Tagging", "a=b")
		}
	}
	finds := func(n int) {
		for body := ""; !strings.Contains(body, fmt.Sprintf(`"matches":%d,`, n)); time.Sleep(20 * time.Millisecond) {
			body = a.call("GET", "/bucket?x-ashlar-search&tag=a%3Db", "").want(t, 200, "").body
			if !strings.Contains(body, search.Building) && !strings.Contains(body, fmt.Sprintf(`"matches":%d,`, n)) || ctx.Err() != nil {
				t.Fatalf("want %d matches: %s", n, body)
			}
		}
	}

	first := decodeLines[changes.Line](t, a.call("GET", route+"&from=now", ""))
	from := "&from=" + first[len(first)-1].Position
	resp, err := a.http.Do(a.request(t, forms[0], testCall{method: "GET", target: route + "&follow" + from}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	put("refused", "one")
	a.await(fmt.Sprint("failing ", keys, " ", 3*keys))
	finds(keys)
	a.splitAll()
	put("sent", "second")
	finds(2 * keys)
	a.await(fmt.Sprint("failing ", keys, " ", 3*keys))
	b.rejects.Store(nil)
	a.await(upToDate)
	a.verify(2 * keys)

	followed, resumed := map[string]int{}, map[string]int{}
	for lines := json.NewDecoder(resp.Body); len(followed) < 2*keys; {
		var l changes.Line
		if err := lines.Decode(&l); err != nil || l.Type == changes.SnapshotBegin {
			t.Fatalf("after %v: %+v, %v", followed, l, err)
		} else if l.Type == changes.Change {
			followed[l.Key]++
		}
	}
	for _, l := range decodeLines[changes.Line](t, a.call("GET", route+from, "")) {
		if l.Type == changes.Change {
			resumed[l.Key]++
		}
	}
	for key, n := range followed {
		if n != 1 || resumed[key] != 1 || len(resumed) != 2*keys {
			t.Errorf("%s came %d times while following, and %d times from the old position", key, n, resumed[key])
		}
	}
}
