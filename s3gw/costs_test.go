package s3gw

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/internal/limits/governor"
	"ashlar/s3gw/s3"
)

// ledger is a governor that only counts. Each expense claims to have waited for an hour.
type ledger struct {
	mu       sync.Mutex
	spent    map[string]int64 // by account
	observed []governor.Observation
	// givesUpAt is the cost from which an expense exhausts its patience, if it is set.
	givesUpAt int64
	// prompt expenses claim no wait. largest is the highest cost of one.
	prompt  bool
	largest int64
}

func (l *ledger) Spend(ctx context.Context, c fairshare.Client, cost int64) (time.Duration, error) {
	l.Refund(c, -cost)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.largest = max(l.largest, cost)
	if l.prompt {
		return 0, ctx.Err()
	}
	if l.givesUpAt > 0 && cost >= l.givesUpAt {
		return time.Hour, fairshare.ErrBusy
	}
	return time.Hour, ctx.Err()
}

func (l *ledger) Refund(c fairshare.Client, cost int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.spent == nil {
		l.spent = map[string]int64{}
	}
	l.spent[c.Account] -= cost
}

func (l *ledger) Reassign(from, to fairshare.Client, cost int64) {
	l.Refund(from, cost)
	l.Refund(to, -cost)
}

func (l *ledger) Observe(o governor.Observation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.observed = append(l.observed, o)
}

// close returns what an account has spent, and begins again.
func (l *ledger) close(account string) (int64, []governor.Observation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	spent, observed := l.spent[account], l.observed
	l.spent, l.observed = nil, nil
	return spent, observed
}

// A request whose client has left gets as far as its first expense. It would crash if it reached the store.
func TestEveryRouteIsChargedBeforeItRuns(t *testing.T) {
	g := start(t, func(o *Options) { o.Backend = untouched{} })
	l := new(ledger)
	g.server.governor = l
	left, leave := context.WithCancel(t.Context())
	leave()
	for i := range routes {
		w := g.serve(g.request(t, forms[0], plainCall(&routes[i])).WithContext(left))
		if spent, _ := l.close(testAccount); spent < requestCost || w.Code != s3.Classify(context.Canceled).Code.Status() {
			t.Errorf("%s cost %d: %d %s", routes[i].op, spent, w.Code, w.Body)
		}
	}
}

func TestWorkCostsWhatItMoves(t *testing.T) {
	const size = 4 * ashlar.MiB
	g := start(t).withBucket(t, "bucket")
	l := new(ledger)
	waitFor(t, func() bool { return g.server.inflight.Load() == 0 })
	g.server.governor = l
	keys := "<Delete>" + strings.Repeat("<Object><Key>k</Key></Object>", size/requestCost) + "</Delete>"
	digest := md5.Sum([]byte(keys))
	for _, c := range []struct {
		testCall
		account  string
		bytes    int64
		observed bool
	}{
		{testCall{method: "PUT", target: "/bucket/big", body: strings.Repeat("x", size)}, testAccount, size, true},
		{testCall{method: "GET", target: "/bucket/big"}, testAccount, size, true},
		{testCall{method: "GET", target: "/bucket"}, testAccount, 0, true},
		{testCall{method: "PUT", target: "/bucket/copy", headers: map[string]string{"X-Amz-Copy-Source": "bucket/big"}}, testAccount, size, false},
		{testCall{method: "POST", target: "/bucket?delete", body: keys,
			headers: map[string]string{"Content-Md5": base64.StdEncoding.EncodeToString(digest[:])}}, testAccount, size, false},
		{testCall{method: "PUT", target: "/bucket/k", body: strings.Repeat("x", size), key: "AKIDUNKNOWN", secret: testSecret}, unverified, size, false},
	} {
		g.serve(g.request(t, forms[0], c.testCall))
		spent, observed := l.close(c.account)
		if want := requestCost + c.bytes; spent < want-transferStep || spent > want+transferStep {
			t.Errorf("%s %s cost %d, want about %d", c.method, c.target, spent, want)
		}
		if (len(observed) == 1) != c.observed || c.observed && (observed[0].Took > 0 || !observed[0].Alone) {
			t.Errorf("%s %s was observed as %+v; want that (%t) alone and without its waits", c.method, c.target, observed, c.observed)
		}
	}
}

func TestStepsOfABodyGrowWhileTheirWaitsAreShort(t *testing.T) {
	const size = 3 * advanceMax
	g := start(t).withBucket(t, "bucket")
	waitFor(t, func() bool { return g.server.inflight.Load() == 0 })
	for _, prompt := range []bool{false, true} {
		l := &ledger{prompt: prompt}
		g.server.governor = l
		var packets []io.Reader
		for range size / transferStep {
			packets = append(packets, strings.NewReader(strings.Repeat("x", transferStep)))
		}
		r := g.request(t, forms[0], testCall{method: "PUT", target: "/bucket/big", body: strings.Repeat("x", size)})
		r.Body = io.NopCloser(io.MultiReader(packets...))
		g.serve(r)
		spent, _ := l.close(testAccount)
		if (l.largest >= advanceMax) != prompt || spent < size-transferStep || spent > size+requestCost+transferStep {
			t.Errorf("with short waits (%t), it cost %d, in steps of up to %d", prompt, spent, l.largest)
		}
	}
}

func TestOnlyWorkThatHasNotBegunIsRejectedAfterItsWait(t *testing.T) {
	g := start(t).withBucket(t, "bucket")
	waitFor(t, func() bool { return g.server.inflight.Load() == 0 })
	put := testCall{method: "PUT", target: "/bucket/big", body: strings.Repeat("x", 4*transferStep)}
	for givesUpAt, want := range map[int64]int{transferStep: http.StatusOK, requestCost: http.StatusServiceUnavailable} {
		g.server.governor = &ledger{givesUpAt: givesUpAt}
		if w := g.serve(g.request(t, forms[0], put)); w.Code != want {
			t.Errorf("giving up at %d: %d %s, want %d", givesUpAt, w.Code, w.Body, want)
		}
	}
	if _, found := g.server.memory.Overload(); !found {
		t.Error("the rejection does not count as overload")
	}
}

func TestLargeSettingsTakeTurns(t *testing.T) {
	g := start(t)
	owner := fairshare.Client{Account: testAccount}
	other, err := g.server.settings.Take(t.Context(), owner, settingShare)
	if err != nil {
		t.Fatal(err)
	}
	put := func(padding int) int {
		doc := "<CreateBucketConfiguration>" + strings.Repeat(" ", padding) + "</CreateBucketConfiguration>"
		return g.serve(g.request(t, forms[0], testCall{method: "PUT", target: "/bucket" + strconv.Itoa(padding), body: doc})).Code
	}
	done := make(chan int)
	go func() { done <- put(largeSettingBytes) }()
	waitFor(t, func() bool { _, waiting := g.server.settings.Load(); return waiting == 1 })
	if status := put(0); status != http.StatusOK {
		t.Errorf("a small setting got %d", status)
	}
	other.Release()
	if status := <-done; status != http.StatusOK {
		t.Errorf("the large setting got %d", status)
	}
	if held, _ := g.server.settings.Load(); held != 0 {
		t.Errorf("%d is still held", held)
	}
}

func TestOneClientDoesNotHoldUpTheBulkWritesOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bulks := newBulkBudget()
		for i, name := range append(slices.Repeat([]string{"heavy"}, bulksAtOnce+1), "other") {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			if _, err := bulks.Take(ctx, fairshare.Client{Account: name}, bulkWritesAtOnce); (err != nil) != (i == bulksAtOnce) {
				t.Errorf("bulk write %d, of %s: %v", i, name, err)
			}
			cancel()
		}
	})
}

func TestAHandshakeIsChargedToTheFirstSender(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, l := New(Options{Backend: untouched{}, Credentials: keyring{}}), new(ledger)
	s.governor = l
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { s.Serve(ctx, Door{ln, web.TLS}) })
	for _, c := range []struct {
		path       string
		connecting int64
	}{{ReadyPath, handshakeCost}, {"/", -handshakeCost}, {"/", 0}} {
		resp, err := web.Client().Get("https://" + ln.Addr().String() + c.path)
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if spent, _ := l.close(connecting); spent != c.connecting {
			t.Errorf("with GET %s, the address was charged %d, want %d", c.path, spent, c.connecting)
		}
	}
}
