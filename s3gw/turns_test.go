package s3gw

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/internal/limits/fairshare"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/s3"
)

// sendRaw opens a connection until the end of the test, and sends text.
func (g *gateway) sendRaw(t *testing.T, text string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", g.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, text)
	return conn
}

// twoTurns never grow, because every request seems to be infinitely costly.
func twoTurns() *fairshare.Turns {
	return fairshare.NewTurns(2, func() (busy, own float64) { return 1, math.Inf(1) })
}

// crowdSize requests share two turns.
const crowdSize = 50

// crowd keeps requests of a client waiting for turns, so that a further one must wait too.
func crowd(t *testing.T, turns *fairshare.Turns, c fairshare.Client) (leave func()) {
	ctx, leave := context.WithCancel(t.Context())
	for range crowdSize {
		go func() {
			for ctx.Err() == nil {
				turn, _ := turns.Take(ctx, fairshare.Client{Account: "another"})
				turn.Release()
				turn, _ = turns.TakeAlways(ctx, c)
				_ = ashlar.Sleep(ctx, time.Second) // less than a turn lasts
				turn.Release()
			}
		}()
	}
	waitFor(t, func() bool { _, waiting := turns.Load(); return waiting == crowdSize-2 })
	return leave
}

// A request whose client has left gets as far as its first wait. It would crash if it reached the store.
func TestEveryRouteWaitsForItsTurn(t *testing.T) {
	g := start(t, func(o *Options) { o.Backend = untouched{} })
	g.server.turns = twoTurns()
	defer crowd(t, g.server.turns, fairshare.Client{Account: testAccount, User: iam.RootOf(&iam.Account{ID: testAccount}).ARN})()
	left, leave := context.WithCancel(t.Context())
	leave()
	for i := range routes {
		r := g.request(t, forms[0], plainCall(&routes[i])).WithContext(left)
		if w := g.serve(r); w.Code != s3.Classify(context.Canceled).Code.Status() {
			t.Errorf("%s: %d %s", routes[i].op, w.Code, w.Body)
		}
	}
}

func TestHandshakesTakeTurns(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(Options{Backend: untouched{}, Credentials: keyring{}})
	s.turns = twoTurns()
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { s.Serve(ctx, Door{ln, web.TLS}) })
	leave := crowd(t, s.turns, fairshare.Client{Account: connecting, User: "127.0.0.1"})
	var served atomic.Bool
	wg.Go(func() {
		if resp, err := web.Client().Get("https://" + ln.Addr().String() + ReadyPath); err == nil {
			served.Store(resp.Body.Close() == nil)
		}
	})
	waitFor(t, func() bool { held, waiting := s.turns.Load(); return held+waiting == crowdSize+1 })
	leave()
	waitFor(t, func() bool { held, _ := s.turns.Load(); return held == 0 && served.Load() })
}

func TestRejectionsWaitForTheirClientsTurn(t *testing.T) {
	g := start(t).withBucket(t, "bucket")
	g.server.turns = twoTurns()
	leave := crowd(t, g.server.turns, fairshare.Client{Account: unverified, User: "127.0.0.1"})
	rejected := g.sendRaw(t, "GET /bucket HTTP/1.1\r\nHost: h\r\nAuthorization: wrong\r\n\r\n")
	waitFor(t, func() bool { return g.server.inflight.Load() == 1 })
	g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
	waitFor(t, func() bool { return g.server.inflight.Load() == 1 })
	leave()
	if resp, err := http.ReadResponse(bufio.NewReader(rejected), nil); err != nil || resp.StatusCode != 400 {
		t.Error(resp, err)
	}
}

func TestSlowClientsHoldNoTurns(t *testing.T) {
	const each = 20 // if they kept their turns, each kind would take 20 s
	g := start(t, func(o *Options) { o.Credentials = cast(t) }).withBucket(t, "bucket")
	g.server.turns = twoTurns()
	g.do(t, testCall{method: "PUT", target: "/bucket/big", body: strings.Repeat("x", 16*ashlar.MiB)}).want(t, 200, "")
	for _, stalled := range []string{
		head(g.request(t, forms[1], testCall{method: "PUT", target: "/bucket/k", body: "x"}), "Content-Length: 1048576\r\n"),
		head(g.request(t, forms[1], testCall{method: "PUT", target: "/bucket?tagging", body: "x"}), "Content-Length: 100\r\n"),
		head(g.request(t, forms[1], testCall{method: "GET", target: "/bucket/big"}), ""),
	} {
		g.do(t, testCall{method: "GET", target: "/", key: "AKIDOTHER", secret: testSecret}).want(t, 200, "")
		for range each {
			g.sendRaw(t, stalled).(*net.TCPConn).SetReadBuffer(ashlar.KiB)
		}
	}
	waitFor(t, func() bool {
		held, waiting := g.server.turns.Load()
		return g.server.inflight.Load() == 3*each && held+waiting == 0
	})
}

func TestOneClientCannotTakeAllConnections(t *testing.T) {
	const limit = 16
	loopback, _ := peer.ParseProxies([]string{"127.0.0.1"})
	for _, proxies := range []peer.Proxies{nil, loopback} {
		g := start(t, func(o *Options) { o.Credentials, o.Limits.Connections, o.TrustedProxies = cast(t), limit, proxies }).withBucket(t, "bucket")
		list := head(g.request(t, forms[1], testCall{method: "GET", target: "/", key: "AKIDOTHER", secret: testSecret}), "")
		served := func(conn net.Conn) {
			t.Helper()
			io.WriteString(conn, list)
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || resp.StatusCode != 200 {
				t.Fatal(resp, err)
			}
			io.Copy(io.Discard, resp.Body)
		}
		kept := g.sendRaw(t, "")
		served(kept)
		upload := head(g.request(t, forms[1], testCall{method: "PUT", target: "/bucket/k", body: "x"}), "Content-Length: 9\r\nExpect: 100-continue\r\n")
		for range 2 * limit {
			if _, err := g.sendRaw(t, upload).Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}
		served(g.sendRaw(t, ""))
		var silent []net.Conn
		for range 2 * limit {
			silent = append(silent, g.sendRaw(t, ""))
		}
		served(g.sendRaw(t, ""))
		served(kept)
		if _, err := silent[0].Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the connection that was idle longest: %v", err)
		}
	}
}

func TestFormsReserveWhatHasArrived(t *testing.T) {
	w := startTown(t)
	const sent, start = 4 * shortFormBytes, "POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 131072\r\n\r\n"
	w.sendRaw(t, start+"Action=")
	w.sendRaw(t, start+strings.Repeat("x", sent))
	waitFor(t, func() bool {
		held, _ := w.server.memory.Load()
		return w.server.inflight.Load() == 2 && held == requestBytes+formFactor*sent
	})
	w.api(t, rootOfHome, "CreateUser", "UserName", "ann", "Path", strings.Repeat("x", api.FormBytesMax/2)).wants(t, 400, "ValidationError")
}

func TestSignedFormsShareNoMemoryWithStrangers(t *testing.T) {
	w := startTown(t)
	w.server.memory = fairshare.New(4*ashlar.MiB, 0, 0)
	for err := error(nil); err == nil; {
		_, err = w.server.memory.Take(t.Context(), fairshare.Client{Account: unverified, User: "127.0.0.1"}, ashlar.KiB)
	}
	w.api(t, rootOfHome, "GetCallerIdentity").wants(t, 200, "")
}

func TestPartsOfARequestWaitEvenIfItsClientHasLeft(t *testing.T) {
	left, leave := context.WithCancel(t.Context())
	leave()
	c := &call{s: &Server{turns: twoTurns()}, ctx: left}
	disperse := crowd(t, c.s.turns, c.owner())
	var done atomic.Int64
	go c.eachInTurn(10, 3, func(int) { done.Add(1) })
	waitFor(t, func() bool { held, waiting := c.s.turns.Load(); return held+waiting == crowdSize+3 })
	disperse()
	waitFor(t, func() bool { return done.Load() == 10 })
}

func TestARequestEndsWithItsConnection(t *testing.T) {
	const limit = 4
	g := start(t, func(o *Options) { o.Limits.Connections = limit })
	g.server.memory = fairshare.New(2, 100, time.Hour)
	g.server.memory.Take(t.Context(), fairshare.Client{Account: "one"}, 1)
	other, _ := g.server.memory.Take(t.Context(), fairshare.Client{Account: "other"}, 1)
	defer other.Release()
	upload := head(g.request(t, forms[1], testCall{method: "PUT", target: "/bucket/k", body: "x"}), "Content-Length: 9\r\n")
	waiting := func(n int64) func() bool {
		return func() bool { _, waiting := g.server.memory.Load(); return waiting == n }
	}
	for i := range int64(limit) {
		g.sendRaw(t, upload)
		waitFor(t, waiting(i+1))
	}
	g.sendRaw(t, "")
	waitFor(t, waiting(limit-1))
}

func TestAWaitForATurnEndsWithItsConnection(t *testing.T) {
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	for account, settings := range map[string]*tls.Config{connecting: web.TLS, unverified: nil} {
		t.Run(account, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			s := New(Options{Backend: untouched{}, Credentials: keyring{}, Limits: Limits{Connections: 2, ShutdownGrace: time.Millisecond}})
			s.turns = twoTurns()
			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop()
			wg.Go(func() { s.Serve(ctx, Door{ln, settings}) })
			defer crowd(t, s.turns, fairshare.Client{Account: account, User: "127.0.0.1"})()
			g := &gateway{addr: ln.Addr().String()}
			queued := func(n int64) func() bool {
				return func() bool { held, waiting := s.turns.Load(); return held+waiting == crowdSize+n }
			}
			for i := range int64(2) {
				if settings == nil {
					g.sendRaw(t, "PUT /bucket/k HTTP/1.1\r\nHost: h\r\nAuthorization: wrong\r\nContent-Length: 9\r\n\r\n")
				} else {
					conn := tls.Client(g.sendRaw(t, ""), &tls.Config{ServerName: "example.com"})
					wg.Go(func() { conn.HandshakeContext(ctx) })
				}
				waitFor(t, queued(i+1))
			}
			other, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).Dial("tcp", g.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			waitFor(t, queued(1))
		})
	}
}
