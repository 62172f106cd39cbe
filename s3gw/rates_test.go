package s3gw

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/iam"
)

// rated is a gateway with rates and a clock that stands until it is moved.
type rated struct {
	*gateway
	now time.Time
	// slept is the longest wait of the last request. Waiting takes no time, as if all requests came at once.
	slept atomic.Int64
}

func startRated(t *testing.T, r Rates) *rated {
	w := &rated{now: time.Now()}
	who := cast(t)
	w.gateway = start(t, func(o *Options) { o.Credentials, o.Rates, o.Clock = who, &r, func() time.Time { return w.now } })
	w.server.sleep = func(_ context.Context, d time.Duration) error {
		w.slept.Store(max(w.slept.Load(), int64(d)))
		return nil
	}
	return w.with(t, "bucket", "quiet")
}

func noSleep(context.Context, time.Duration) error { return nil }

func (w *rated) with(t *testing.T, names ...string) *rated {
	for _, name := range names {
		w.withBucket(t, name)
	}
	return w
}

// ask sends a request as a user and returns its status and how long it has waited.
func (w *rated) ask(t *testing.T, key, method, target, body string) (int, time.Duration) {
	t.Helper()
	w.slept.Store(0)
	a := w.do(t, testCall{method: method, target: target, body: body, key: key, secret: testSecret, at: w.now})
	if a.status == 503 && method != "HEAD" && (a.code != "SlowDown" || !strings.Contains(a.body, " per second") || a.header.Get("Retry-After") == "") {
		t.Errorf("503 without its limit or Retry-After: %s", a.body)
	}
	return a.status, time.Duration(w.slept.Load())
}

func TestRequestsOfUsers(t *testing.T) {
	w := startRated(t, Rates{User: Rate{RequestsPerSecond: 2}, Users: map[string]Rate{
		"arn:aws:iam::111:user/reader": {RequestsPerSecond: 0.1}, "arn:aws:iam::222:root": {}}})
	served := func(key string) (atOnce, later int, longest time.Duration) {
		for range 30 {
			switch status, waited := w.ask(t, key, "GET", "/bucket", ""); {
			case status == 503:
			case waited == 0:
				atOnce++
			default:
				later, longest = later+1, waited
			}
		}
		return atOnce, later, longest
	}
	for _, c := range []struct {
		key           string
		after         time.Duration
		atOnce, later int
		longest       time.Duration
	}{
		{testKey, 0, 3, 20, patience}, {testKey, 0, 0, 0, 0}, {"AKIDREADER", 0, 1, 1, 9 * time.Second}, {"AKIDOTHER", 0, 30, 0, 0}, {"AKIDNONE", 0, 3, 20, patience},
		{testKey, 500 * time.Millisecond, 0, 1, patience}, {testKey, time.Hour, 3, 20, patience},
	} {
		w.now = w.now.Add(c.after)
		if atOnce, later, longest := served(c.key); atOnce != c.atOnce || later != c.later || longest != c.longest {
			t.Errorf("%d served at once and %d after up to %v, want %+v", atOnce, later, longest, c)
		}
	}
}

// The requests of IAM and STS count too.
func TestQueriesOfUsers(t *testing.T) {
	w := startRated(t, Rates{User: Rate{RequestsPerSecond: 0.1}})
	for i, limited := range []bool{false, false, true} {
		resp, err := w.http.Post(w.url, "application/x-www-form-urlencoded", strings.NewReader("Action=GetCallerIdentity&Version=2011-06-15"))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if (resp.StatusCode == 503) != limited || limited && resp.Header.Get("Retry-After") != "9" {
			t.Errorf("query %d: %s %v", i, resp.Status, resp.Header)
		}
	}
}

func TestBytesOfBuckets(t *testing.T) {
	w := startRated(t, Rates{Bucket: Rate{BytesPerSecond: 1000}, Buckets: map[string]Rate{"quiet": {}}})
	want := func(method, target, body string, status, seconds int) {
		t.Helper()
		if got, waited := w.ask(t, testKey, method, target, body); got != status || waited.Round(time.Millisecond) != time.Duration(seconds)*time.Second {
			t.Errorf("%s %s: %d after %v; want %d after %d s", method, target, got, waited, status, seconds)
		}
	}
	body := strings.Repeat("x", 6000)
	want("PUT", "/bucket/k", body, 200, 5) // a second was saved up
	want("GET", "/bucket/k", "", 200, 11)
	want("PUT", "/bucket/k", "", 503, 0)
	want("PUT", "/quiet/k", body, 200, 0)
	want("GET", "/quiet/k", "", 200, 0)
	w.now = w.now.Add(11 * time.Second)
	want("HEAD", "/bucket/k", "", 200, 0)
	want("HEAD", "/bucket/k", "", 200, 0) // no body, nothing to count
	want("GET", "/bucket/k", "", 200, 6)
	want("HEAD", "/bucket/k", "", 200, 6)
	w.now = w.now.Add(6 * time.Second)
	for range 20 { // who may not, uses nothing up
		if status, _ := w.ask(t, "AKIDNONE", "PUT", "/bucket/k", body); status != 403 {
			t.Errorf("who may not: %d", status)
		}
	}
	want("HEAD", "/bucket/k", "", 200, 0)
}

func TestBytesOfUsers(t *testing.T) {
	w := startRated(t, Rates{User: Rate{BytesPerSecond: 1000}})
	if status, _ := w.ask(t, testKey, "PUT", "/bucket/k", strings.Repeat("x", 5000)); status != 200 {
		t.Fatal(status)
	}
	before := 4*time.Second - time.Millisecond
	for _, target := range []string{"/quiet", "/"} { // a listing counts too
		status, waited := w.ask(t, testKey, "GET", target, "")
		if status != 200 || waited <= before {
			t.Errorf("%s: %d after %v", target, status, waited)
		}
		before = waited
	}
	if status, waited := w.ask(t, "AKIDREADER", "HEAD", "/bucket/k", ""); status != 200 || waited != 0 {
		t.Errorf("another user: %d after %v", status, waited)
	}
}

// The readers of a website share its bucket's rate, and nobody's.
func TestRatesOfWebsites(t *testing.T) {
	for name, r := range map[string]Rates{
		"bucket": {Buckets: map[string]Rate{"bucket": {RequestsPerSecond: 0.1}}}, "nobody": {Users: map[string]Rate{anonymousUser: {RequestsPerSecond: 0.1}}},
	} {
		now := time.Now()
		g := startReal(t, "bucket", func(o *Options) {
			o.Rates, o.Clock, o.WebsiteDomains = &r, func() time.Time { return now }, []string{"web.test"}
		})
		g.do(t, testCall{method: "PUT", target: "/bucket?website", body: documents["PutBucketWebsite"]}).want(t, 200, "")
		g.server.sleep = noSleep
		now = now.Add(100 * time.Second)
		for i, limited := range []bool{false, false, true} {
			req, err := http.NewRequest("GET", g.url+"/", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = "bucket.web.test"
			if w := g.serve(req); (w.Code == 503) != limited {
				t.Errorf("%s, page %d: %d %s", name, i, w.Code, w.Body)
			}
		}
	}
}

// Nobody is one user, and so is a role, whatever its sessions are called.
func TestPayers(t *testing.T) {
	for want, who := range map[string]*iam.Identity{
		"anonymous": iam.Unknown, "arn:aws:iam::111:root": iam.RootOf(homeAccount),
		"arn:aws:iam::111:role/r": {Kind: iam.Session, ARN: "arn:aws:sts::111:assumed-role/r/s", Role: "arn:aws:iam::111:role/r"},
	} {
		if got := (&call{who: who}).payer(); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestBadRates(t *testing.T) {
	for want, r := range map[string]Rates{
		"above 0":              {User: Rate{RequestsPerSecond: -1}},
		"buckets.quiet":        {Buckets: map[string]Rate{"quiet": {BytesPerSecond: -1}}},
		"name a user by":       {Users: map[string]Rate{"bob": {}}},
		"no bucket can have":   {Buckets: map[string]Rate{"Bad": {}}},
		"users.arn:aws:iam::1": {Users: map[string]Rate{"arn:aws:iam::1:root": {RequestsPerSecond: -2}}},
	} {
		if err := errors.Join(r.check()...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	good := Rates{User: Rate{1, 2}, Users: map[string]Rate{"anonymous": {RequestsPerSecond: 0.5}}, Buckets: map[string]Rate{"quiet": {}}}
	if wrong := good.check(); wrong != nil {
		t.Error(wrong)
	}
}
