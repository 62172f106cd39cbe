package s3gw

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// reused is a connection that is used again, as a proxy does.
type reused struct {
	net.Conn
	in *bufio.Reader
}

func (g *gateway) keep(t *testing.T) *reused {
	t.Helper()
	conn, err := net.Dial("tcp", g.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	return &reused{conn, bufio.NewReader(conn)}
}

// status reads the next status, 0 at the end of the connection.
func (k *reused) status(t *testing.T, r *http.Request) (status int, goes bool) {
	t.Helper()
	resp, err := http.ReadResponse(k.in, r)
	if err != nil {
		return 0, true
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	return resp.StatusCode, resp.Close
}

// TestRejectionKeepsTheConnection: whatever an upload is rejected for, its body is out of the way when the
// next request comes.
func TestRejectionKeepsTheConnection(t *testing.T) {
	t.Parallel()
	g := start(t, func(o *Options) { o.SignatureV2 = true }).withBucket(t, "bucket")
	g.do(t, testCall{method: "PUT", target: "/bucket/held", body: "1"}).want(t, 200, "")
	body := strings.Repeat("x", 1<<20) // more than net/http reads by itself
	for _, c := range []struct {
		call   testCall
		status int
	}{
		{testCall{target: "/bucket/held", headers: map[string]string{"If-None-Match": "*"}}, 412},
		{testCall{target: "/nobucket/k"}, 404},
		{testCall{target: "/bucket/k", key: testKey, secret: "wrong"}, 403},
		{testCall{target: "/bucket/k?partNumber=1&uploadId=none"}, 404},
		{testCall{target: "/bucket/k?nonsense&acl&policy"}, 400},
	} {
		for _, expect := range []bool{false, true} {
			conn := g.keep(t)
			c.call.method, c.call.body = "PUT", body
			r := g.request(t, forms[0], c.call)
			length := fmt.Sprintf("Content-Length: %d\r\n", len(body))
			if expect {
				io.WriteString(conn, head(r, length+"Expect: 100-continue\r\n"))
				if status, _ := conn.status(t, r); status != 100 {
					t.Errorf("%s: the body is not asked for: %d", c.call.target, status)
					continue
				}
				io.WriteString(conn, body)
			} else {
				io.WriteString(conn, head(r, length)+body)
			}
			if status, goes := conn.status(t, r); status != c.status || goes {
				t.Errorf("%s, waits %v: %d, and the connection goes: %v", c.call.target, expect, status, goes)
			}
			next := g.request(t, forms[0], testCall{method: "PUT", target: "/bucket/next", body: "data"})
			io.WriteString(conn, head(next, "Content-Length: 4\r\n")+"data")
			if status, _ := conn.status(t, next); status != 200 {
				t.Errorf("%s, waits %v: the next request on the connection: %d", c.call.target, expect, status)
			}
		}
	}
}

// TestRejectedBodyIsBounded: in time and in bytes, and a client that sends none gets its response all the
// same.
func TestRejectedBodyIsBounded(t *testing.T) {
	t.Parallel()
	g := start(t).withBucket(t, "bucket")
	g.server.refused = bodyBounds{discardBytes: 1 << 20, discard: 100 * time.Millisecond, lingerBytes: 1 << 20, linger: 100 * time.Millisecond}
	for _, c := range []struct{ name, framing, body string }{
		{"silent", "Content-Length: 1000\r\n", ""},
		{"waits and keeps its body", "Content-Length: 1000\r\nExpect: 100-continue\r\n", ""},
		{"slow", "Content-Length: 1000\r\n", "x"},
		{"long", "Content-Length: 1000000000000\r\n", strings.Repeat("x", 4<<20)},
		{"endless", "Transfer-Encoding: chunked\r\n", strings.Repeat("10000\r\n"+strings.Repeat("x", 1<<16)+"\r\n", 64)},
	} {
		conn := g.keep(t)
		r := g.request(t, forms[1], testCall{method: "PUT", target: "/nobucket/k", body: "x"})
		go io.WriteString(conn, head(r, c.framing)+c.body) // ends with the connection
		status, goes := conn.status(t, r)
		if status == 100 {
			status, goes = conn.status(t, r)
		}
		if status != 404 && status != 411 || !goes {
			t.Errorf("%s: %d, the connection goes: %v", c.name, status, goes)
		}
		if n, err := io.Copy(io.Discard, conn.in); n > 0 {
			t.Errorf("%s: %d bytes behind the answer, %v", c.name, n, err)
		}
	}
	waitFor(t, func() bool { return g.server.inflight.Load() == 0 })
}

// TestRejectionReachesWhoStillSends: a proxy that cannot write its client's body to the end drops our
// response and makes one of its own, 502.
func TestRejectionReachesWhoStillSends(t *testing.T) {
	// It runs alone, because the body must arrive while the gateway lingers.
	g := start(t).withBucket(t, "bucket")
	g.server.refused = bodyBounds{discardBytes: 1 << 10, discard: 10 * time.Second, lingerBytes: 64 << 20, linger: 10 * time.Second}
	const chunks = 256
	for framing, chunk := range map[string]string{
		fmt.Sprintf("Content-Length: %d\r\n", chunks<<16):                         strings.Repeat("x", 1<<16),
		fmt.Sprintf("Content-Length: %d\r\nExpect: 100-continue\r\n", chunks<<16): strings.Repeat("x", 1<<16),
		"Transfer-Encoding: chunked\r\n":                                          "10000\r\n" + strings.Repeat("x", 1<<16) + "\r\n",
	} {
		conn := g.keep(t)
		r := g.request(t, forms[1], testCall{method: "PUT", target: "/nobucket/k", body: "x"})
		io.WriteString(conn, head(r, framing))
		for i := range chunks {
			if _, err := io.WriteString(conn, chunk); err != nil {
				t.Errorf("%s: cut after %d of %d chunks: %v", framing, i, chunks, err)
				break
			}
		}
		if status, goes := conn.status(t, r); status != 404 && status != 411 || !goes {
			t.Errorf("%s: %d, the connection goes: %v", framing, status, goes)
		}
	}
}

// TestRejectionEndsBeforeTheDrain: a stopping gateway does not wait for the drain, so the request must be
// finished and recorded before it.
func TestRejectionEndsBeforeTheDrain(t *testing.T) {
	t.Parallel()
	g := start(t).withBucket(t, "bucket")
	g.server.refused = bodyBounds{discardBytes: 1 << 10, discard: time.Hour, lingerBytes: 64 << 20, linger: time.Hour}
	conn := g.keep(t)
	r := g.request(t, forms[1], testCall{method: "PUT", target: "/nobucket/k", body: "x"})
	io.WriteString(conn, head(r, "Content-Length: 1048576\r\nExpect: 100-continue\r\n"))
	if status, goes := conn.status(t, r); status != 404 || !goes {
		t.Fatalf("%d, the connection goes: %v", status, goes)
	}
	waitFor(t, func() bool { return g.server.inflight.Load() == 0 })
}

// TestRejectedBodyHoldsNoPlace: while it is read, others may run.
func TestRejectedBodyHoldsNoPlace(t *testing.T) {
	t.Parallel()
	g := start(t, func(o *Options) { o.Limits.MemoryBytes = 2 * requestBytes }).withBucket(t, "bucket")
	conn := g.keep(t)
	r := g.request(t, forms[1], testCall{method: "PUT", target: "/nobucket/k", body: "x"})
	io.WriteString(conn, head(r, "Content-Length: 10\r\nExpect: 100-continue\r\n"))
	if status, _ := conn.status(t, r); status != 100 {
		t.Fatal("no 100 Continue but", status)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	other := g.request(t, forms[0], testCall{method: "GET", target: "/bucket?location"}).WithContext(ctx)
	g.send(t, other).want(t, 200, "")
}
