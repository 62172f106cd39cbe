package s3gw

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/bulk"
)

// useUpMemory gives the server a budget of which nothing is left, and for which nobody waits.
func useUpMemory(t *testing.T, s *Server) (restore func()) {
	usual := s.memory
	s.memory = fairshare.New(2, 0, 0)
	for _, account := range []string{"one", "other"} {
		if _, err := s.memory.Take(t.Context(), fairshare.Client{Account: account}, 1); err != nil {
			t.Fatal(err)
		}
	}
	return func() { s.memory = usual }
}

func TestEveryRouteReservesMemory(t *testing.T) {
	g := start(t, func(o *Options) { o.Backend, o.WebsiteDomains = untouched{}, []string{"web.test"} })
	useUpMemory(t, g.server)
	page, _ := http.NewRequest("GET", "http://bucket.web.test/", nil)
	form, _ := http.NewRequest("POST", "/bucket", strings.NewReader("--B--"))
	form.Header.Set("Content-Type", "multipart/form-data; boundary=B")
	requests := []*http.Request{page, form}
	for i := range routes {
		requests = append(requests, g.request(t, forms[0], plainCall(&routes[i])))
	}
	for _, r := range requests {
		if w := g.serve(r); w.Code != 503 || r.Method != "HEAD" && !strings.Contains(w.Body.String(), "memory for requests") {
			t.Errorf("%s %s: %d %s", r.Method, r.URL, w.Code, w.Body)
		}
	}
}

func TestStalledUploadsLeaveMemoryToOthers(t *testing.T) {
	const budget, uploads = 8 * ashlar.MiB, 200
	g := start(t, func(o *Options) { o.Credentials, o.Limits.MemoryBytes = cast(t), budget }).withBucket(t, "bucket")
	g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
	stalled := head(g.request(t, forms[1], testCall{method: "PUT", target: "/bucket/big", body: "x"}), "Content-Length: 1048576\r\n")
	var conns []net.Conn
	for range uploads {
		conn, err := net.Dial("tcp", g.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, stalled)
		conns = append(conns, conn)
	}
	waitFor(t, func() bool { return g.server.inflight.Load() == uploads })
	waitFor(t, func() bool { _, waiting := g.server.memory.Load(); return waiting > 0 })
	if held, _ := g.server.memory.Load(); held < budget*4/5 || held > budget {
		t.Errorf("alone, the account holds %d of %d bytes", held, budget)
	}
	g.do(t, testCall{method: "GET", target: "/bucket/k", key: "AKIDREADER", secret: testSecret}).want(t, 200, "") // the same account
	g.do(t, testCall{method: "PUT", target: "/theirs", key: "AKIDOTHER", secret: testSecret}).want(t, 200, "")
	for _, conn := range conns {
		conn.Close()
	}
	waitFor(t, func() bool { held, waiting := g.server.memory.Load(); return held+waiting == 0 })
}

// A client gets its bytes evenly, and is never more than a second and a step ahead of its rate.
func TestBodiesFlowAtTheirRate(t *testing.T) {
	const rate, size = 128 * ashlar.KiB, ashlar.MiB
	w := startRated(t, Rates{User: Rate{BytesPerSecond: rate}})
	waits := make(chan time.Duration, 4*size/(rate/stepsPerSecond))
	w.server.sleep = func(_ context.Context, d time.Duration) error { waits <- d; return nil }
	for _, c := range []testCall{{method: "PUT", body: strings.Repeat("x", size)}, {method: "GET"}} {
		w.now = w.now.Add(time.Minute)
		c.target, c.at = "/bucket/k", w.now
		if a := w.do(t, c).want(t, 200, ""); len(a.body)+len(c.body) != size {
			t.Errorf("%s: %d bytes", c.method, len(a.body))
		}
		var last time.Duration
		for len(waits) > 0 {
			wait := <-waits
			if wait-last > time.Second/stepsPerSecond {
				t.Fatalf("%s: a pause from %v to %v", c.method, last, wait)
			}
			last = wait
		}
		if want := (size/rate - 1) * time.Second; last.Round(time.Millisecond) != want {
			t.Errorf("%s took %v, want %v", c.method, last, want)
		}
	}
}

func TestWaitingForABucketsRateHoldsLittle(t *testing.T) {
	w := startRated(t, Rates{Bucket: Rate{RequestsPerSecond: 0.1}})
	held := make(chan int64, 1)
	w.server.sleep = func(context.Context, time.Duration) error {
		bytes, _ := w.server.memory.Load()
		held <- bytes
		return nil
	}
	for range 2 {
		w.serve(w.request(t, forms[0], testCall{method: "GET", target: "/bucket", at: w.now}))
	}
	if len(held) != 1 || <-held != requestBytes {
		t.Error("the second listing did not wait, or held the memory for its page meanwhile")
	}
}

func TestBulkWriteIsServedWhileABodyIsPaced(t *testing.T) {
	g := startReal(t, "bucket", func(o *Options) { o.Rates = &Rates{User: Rate{BytesPerSecond: 1000}} })
	g.server.sleep = noSleep
	g.do(t, testCall{method: "PUT", target: "/bucket/first", body: strings.Repeat("x", 6000)}).want(t, 200, "")
	g.do(t, testCall{method: "POST", target: "/bucket?" + bulk.Subresource, body: oneInBulk}).want(t, 200, "")
	g.do(t, testCall{method: "HEAD", target: "/bucket/key"}).want(t, 200, "")
}

func TestLastingOverloadNamesTheHeaviestClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{memory: fairshare.New(100, 10, time.Second)}
		take := func(account, user string, amount int64) error {
			_, err := s.memory.Take(t.Context(), fairshare.Client{Account: account, User: user}, amount)
			return err
		}
		if err := errors.Join(take("lab", "arn:light", 40), take(anonymousUser, "192.0.2.7", 50)); err != nil {
			t.Fatal(err)
		}
		rejectFor := func(d time.Duration) string {
			for began := time.Now(); time.Since(began) < d; time.Sleep(20 * time.Second) {
				if take("lab", "arn:light", 20) == nil {
					t.Fatal("it fits")
				}
			}
			return s.overload()
		}
		if got := rejectFor(time.Minute); got != "" {
			t.Errorf("after a burst: %s", got)
		}
		if got, want := rejectFor(2*time.Minute), "since 2000-01-01 00:00:01 UTC, and the heaviest client is an anonymous client at 192.0.2.7"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		time.Sleep(time.Minute)
		if got := s.overload() + rejectFor(time.Minute); got != "" {
			t.Errorf("after a calm minute and another burst: %s", got)
		}
	})
}
