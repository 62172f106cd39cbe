package s3gw

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/peer"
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
