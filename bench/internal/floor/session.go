package floor

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"hash"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/ncw/directio"
)

// session is what the requests of one connection reuse, one after the other.
type session struct {
	socket *batchingConn // nil without TLS
	scope  string
	mac    hash.Hash // keyed for scope
	text   []byte    // for canonical requests and listings
	pieces []byte
}

type sessionKey struct{}

func withSession(ctx context.Context, conn net.Conn) context.Context {
	s := &session{}
	if secure, ok := conn.(*tls.Conn); ok {
		s.socket = secure.NetConn().(*batchingConn)
	}
	return context.WithValue(ctx, sessionKey{}, s)
}

// buffer returns memory for direct I/O, which is valid until the next call.
func (s *session) buffer(bytes int) []byte {
	if len(s.pieces) < bytes {
		s.pieces = directio.AlignedBlock(bytes)
	}
	return s.pieces[:bytes]
}

// signed verifies Signature Version 4 of a request whose path and query are in canonical form.
func (s *session) signed(r *http.Request, secretKey string) bool {
	_, rest, _ := strings.Cut(r.Header.Get("Authorization"), "/")
	scope, rest, _ := strings.Cut(rest, ", SignedHeaders=")
	names, signature, _ := strings.Cut(rest, ", Signature=")
	if s.mac == nil || scope != s.scope {
		s.scope, s.mac = scope, hmac.New(sha256.New, []byte("AWS4"+secretKey))
		for part := range strings.SplitSeq(scope, "/") {
			s.mac.Write([]byte(part))
			s.mac = hmac.New(sha256.New, s.mac.Sum(nil))
		}
	}
	path, query, _ := strings.Cut(r.RequestURI, "?")
	b := appendAll(s.text[:0], r.Method, "\n", path, "\n", query, "\n")
	for name := range strings.SplitSeq(names, ";") {
		value := r.Host
		if name != "host" {
			value = r.Header.Get(name)
		}
		b = appendAll(b, name, ":", value, "\n")
	}
	sum := sha256.Sum256(appendAll(b, "\n", names, "\n", r.Header.Get(payloadHeader)))
	s.text = hex.AppendEncode(appendAll(b[:0], "AWS4-HMAC-SHA256\n", r.Header.Get("X-Amz-Date"), "\n", scope, "\n"), sum[:])
	s.mac.Reset()
	s.mac.Write(s.text)
	return hmac.Equal(hex.AppendEncode(s.text[:0], s.mac.Sum(nil)), []byte(signature))
}

func appendAll(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = append(b, text...)
	}
	return b
}

// batchBytes of TLS records share a system call. Package tls alone makes one for every 16 KiB.
const batchBytes = 256 << 10

type batchingListener struct{ net.Listener }

func (l batchingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &batchingConn{Conn: conn, in: bufio.NewReaderSize(conn, batchBytes)}
	c.mu.out = bufio.NewWriterSize(conn, batchBytes)
	return c, nil
}

// batchingConn is the connection below TLS.
type batchingConn struct {
	net.Conn
	in *bufio.Reader
	mu struct {
		sync.Mutex
		out      *bufio.Writer
		batching bool
	}
}

func (c *batchingConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func (c *batchingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.batching {
		return c.mu.out.Write(p)
	}
	return c.Conn.Write(p)
}

// batch starts or ends the batching of writes.
func (c *batchingConn) batch(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.batching = on
	c.mu.out.Flush() // the client notices a failure
}
