package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"ashlar"
)

// BenchmarkClient compares this package's HTTP client with the two of net/http. All move a payload with its
// checksum to or from the same server, over the same kind of TLS connection on loopback. There are four callers
// for each core. cpu-ns/op is the CPU time of client and server together.
func BenchmarkClient(b *testing.B) {
	for _, size := range []int{64 * ashlar.KiB, ashlar.MiB} {
		dial := startBenchmarkHost(b, size)
		for _, name := range []string{"fetch", "send"} {
			for _, client := range []string{"Link", "Transport", "ClientConn"} {
				newCaller := benchmarkCallers(b, client, dial)
				b.Run(fmt.Sprintf("%s/%dKiB/%s", name, size/ashlar.KiB, client), func(b *testing.B) {
					b.SetParallelism(4)
					before := cpuTime(b)
					b.RunParallel(func(pb *testing.PB) {
						call, done := newCaller()
						defer done()
						for payload := make([]byte, size); pb.Next(); {
							if err := call(name, payload); err != nil {
								b.Error(err)
								return
							}
						}
					})
					b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
				})
			}
		}
	}
}

func cpuTime(b *testing.B) int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return usage.Utime.Nano() + usage.Stime.Nano()
}

type tlsListener struct {
	net.Listener
	config *tls.Config
}

func (l tlsListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return TLSServer(raw, l.config), nil
}

// startBenchmarkHost serves the calls "fetch" and "send" for payloads of one size.
func startBenchmarkHost(b *testing.B, size int) (dial func(context.Context) (net.Conn, error)) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	content := make([]byte, size)
	sum := Sum(content)
	server := NewServer(func(in *Incoming) error {
		if _, _, err := in.Args(); err != nil {
			return err
		}
		if in.Name == "fetch" {
			return in.Respond(content, sum)
		}
		scratch := newScratch()
		defer scratches.Put(scratch)
		scratch.Grow(size)
		if err := in.Receive(scratch.AvailableBuffer()[:size], sum); err != nil {
			return err
		}
		return in.Respond(nil, 0)
	}, slog.New(slog.DiscardHandler))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go server.Serve(tlsListener{ln, &tls.Config{Certificates: certified.TLS.Certificates}})
	b.Cleanup(func() { server.Close() })
	return func(ctx context.Context) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", ln.Addr().String())
		if err != nil {
			return nil, err
		}
		return TLSClient(raw, &tls.Config{InsecureSkipVerify: true}), nil
	}
}

// caller sends the payload, or fetches into it.
type caller func(name string, payload []byte) error

// benchmarkCallers returns a source of callers, whose connections stay open from one round to the next.
func benchmarkCallers(b *testing.B, client string, dial func(context.Context) (net.Conn, error)) func() (_ caller, done func()) {
	const addr = "127.0.0.1:1" // only a name: dial knows the host
	ctx := b.Context()
	if client == "Link" {
		l := NewLink(Host{Addr: addr, Dial: dial})
		b.Cleanup(l.Close)
		call := func(name string, payload []byte) error {
			if name == "fetch" {
				return l.Fetch(ctx, Call{Name: name}, payload, nil)
			}
			_, err := l.Send(ctx, Call{Name: name}, payload, 0)
			return err
		}
		return func() (caller, func()) { return call, func() {} }
	}
	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		MaxIdleConnsPerHost: idleConnsMax, DisableCompression: true, ReadBufferSize: connBufBytes, WriteBufferSize: bulkBytes,
	}
	b.Cleanup(transport.CloseIdleConnections)
	if client == "Transport" {
		return func() (caller, func()) { return standardCaller(ctx, transport, addr), func() {} }
	}
	idle := make(chan *http.ClientConn, idleConnsMax)
	return func() (caller, func()) {
		var conn *http.ClientConn
		select {
		case conn = <-idle:
		default:
			var err error
			if conn, err = transport.NewClientConn(ctx, "http", addr); err != nil {
				return func(string, []byte) error { return err }, func() {}
			}
			context.AfterFunc(ctx, func() { conn.Close() })
		}
		return standardCaller(ctx, conn, addr), func() { idle <- conn }
	}
}

// standardCaller does with net/http what Link's Send and Fetch do.
func standardCaller(ctx context.Context, client http.RoundTripper, addr string) caller {
	return func(name string, payload []byte) error {
		ctx, cancel := withDeadline(ctx)
		defer cancel()
		r := newRequest(ctx, Call{Name: name}, shortCalls, nil)
		body := io.Reader(bytes.NewReader(r.head))
		if name == "send" {
			r.payload, body = payload, io.MultiReader(body, bytes.NewReader(payload))
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+pathPrefix+name, body)
		if err != nil {
			return err
		}
		req.ContentLength, req.Header = r.length(), http.Header{sumHeader: {formatSum(r.sum)}, "User-Agent": nil}
		resp, err := client.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		if name == "send" {
			return nil
		}
		sum, err := readSummed(resp.Body, payload)
		if err == nil && formatSum(sum) != resp.Header.Get(sumHeader) {
			return errSum
		}
		return err
	}
}
