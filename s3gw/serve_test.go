package s3gw

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/internal/reports/accesslog"
)

// TestBalancersAreToldWhetherTheGatewayIsReady: in every way in which they ask, and what
// is S3's stays S3's.
func TestBalancersAreToldWhetherTheGatewayIsReady(t *testing.T) {
	t.Parallel()
	var healthy atomic.Bool
	g := start(t, func(o *Options) { o.Ready, o.WebsiteDomains = healthy.Load, []string{testWebsites} }).withBucket(t, "bucket")
	questions := []string{
		"GET /-/ready HTTP/1.1\r\nHost: x\r\n\r\n", "HEAD /-/ready HTTP/1.1\r\nHost: " + testDomain + "\r\n\r\n", "GET /-/ready HTTP/1.0\r\n\r\n",
		"OPTIONS / HTTP/1.0\r\n\r\n", "OPTIONS / HTTP/1.1\r\nHost: x\r\n\r\n", "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n", "HEAD / HTTP/1.0\r\n\r\n",
	}
	for _, ready := range []bool{false, true, false} {
		healthy.Store(ready)
		for _, q := range questions {
			status, body := g.raw(t, q)
			if (status == 200) != ready || !ready && status != 503 {
				t.Errorf("%q: %d while ready is %v", q, status, ready)
			}
			if body != "" && body != "ready\n" && body != "not ready\n" {
				t.Errorf("%q tells more: %q", q, body)
			}
		}
	}
	for q, want := range map[string]int{
		"GET /-/ready HTTP/1.1\r\nHost: bucket." + testDomain + "\r\n\r\n":   403, // a key
		"GET /-/ready HTTP/1.1\r\nHost: bucket." + testWebsites + "\r\n\r\n": 404,
		"GET /-/ready/ HTTP/1.1\r\nHost: x\r\n\r\n":                          400,
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n":                                  403,
		"OPTIONS / HTTP/1.1\r\nHost: x\r\nOrigin: http://a\r\n\r\n":          403,
	} {
		if status, body := g.raw(t, q); status != want {
			t.Errorf("%q: %d, want %d: %s", q, status, want, body)
		}
	}
	g.do(t, testCall{method: "HEAD", target: "/"}).want(t, 405, "")
}

// TestStoppingGateway: balancers hear of it while requests are served, connections end with a response,
// and a transfer that makes progress completes.
func TestStoppingGateway(t *testing.T) {
	// It runs alone, because its requests must arrive within the delay.
	m := newMemory()
	s := New(Options{Backend: m, Credentials: keyring{testKey: testSecret}, Region: testRegion, HostID: "gw1",
		Limits: Limits{ShutdownDelay: time.Second, ShutdownGrace: time.Minute}})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := (&gateway{memory: m, server: s, addr: ln.Addr().String(), url: "http://" + ln.Addr().String(), http: &http.Client{}}).withBucket(t, "bucket")
	const size = 32 << 20 // more than the buffers of the system
	if _, err := g.PutObject(ctx, putRequest("bucket", "k"), bodyOf(strings.Repeat("x", size))); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, Door{Listener: ln}) }()
	resp, err := g.http.Do(g.request(t, forms[0], testCall{method: "GET", target: "/bucket/k"}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	stop()
	waitFor(t, s.stopping.Load)
	if status, _ := g.raw(t, "GET /-/ready HTTP/1.1\r\nHost: x\r\n\r\n"); status != 503 {
		t.Errorf("a gateway that stops says %d", status)
	}
	for target, want := range map[string]int{"/bucket?location": 200, "/bucket/none": 404} {
		other, err := g.http.Do(g.request(t, forms[0], testCall{method: "GET", target: target}))
		if err != nil {
			t.Fatal("requests are not served while balancers are told:", err)
		}
		other.Body.Close()
		if other.StatusCode != want || !other.Close {
			t.Errorf("%s: %d, the connection goes: %v", target, other.StatusCode, other.Close)
		}
	}
	waitFor(t, func() bool {
		conn, err := net.Dial("tcp", g.addr)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	if n, err := io.Copy(io.Discard, resp.Body); n != size || err != nil {
		t.Errorf("the download ended after %d bytes: %v", n, err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestSystemdHearsWhatIsTrue: ready when the gateway can serve, not when it listens; and
// at its end how long that may take.
func TestSystemdHearsWhatIsTrue(t *testing.T) {
	name := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", name)
	hear := func(want ...string) {
		t.Helper()
		for _, w := range want {
			text := make([]byte, 1000)
			socket.SetReadDeadline(time.Now().Add(10 * time.Second))
			if n, err := socket.Read(text); string(text[:n]) != w {
				t.Fatalf("systemd heard %q, %v; want %q", text[:n], err, w)
			}
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	opt := Options{Limits: Limits{ShutdownDelay: time.Minute, ShutdownGrace: time.Hour}}
	end := tellSystemd(ctx, &opt, slog.New(slog.DiscardHandler), "serving S3", func() bool { return true })
	hear("STATUS=waiting for the cluster")
	opt.Started()
	hear("STATUS=serving S3", "READY=1")
	stop()
	hear("STOPPING=1", fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (time.Hour+time.Minute+accesslog.Timeout).Microseconds()))
	end()
}
