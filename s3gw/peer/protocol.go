package peer

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// Listen returns a listener that reads the PROXY protocol from trusted proxies and from nobody else. A
// trusted proxy may omit it, and then its headers count. The timeout bounds the wait for the first bytes
// of a connection.
func (p Proxies) Listen(ln net.Listener, timeout time.Duration) net.Listener {
	if len(p) == 0 {
		return ln
	}
	return &proxyproto.Listener{Listener: ln, ReadHeaderTimeout: timeout, ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
		if p.Trust(addressOf(o.Upstream)) {
			return proxyproto.USE, nil
		}
		return proxyproto.SKIP, nil
	}}
}

func addressOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return plain(tcp.AddrPort().Addr())
	}
	return netip.Addr{}
}

// introduction is what the PROXY protocol said at the start of a connection.
type introduction struct {
	proxy netip.Addr
	// nameless says that the proxy named no client: it does not know one, or it asks for
	// itself, as for a health check.
	nameless        bool
	secure          bool
	version, cipher string
}

type introductionKey struct{}

// WithConn is the ConnContext of an http.Server whose listener is from Listen, with or without TLS. It
// lets Of find what a proxy has reported.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secure.NetConn()
	}
	proxied, ok := conn.(*proxyproto.Conn)
	if !ok {
		return ctx
	}
	// The server reads the header when it serves the connection, not while it accepts it.
	return context.WithValue(ctx, introductionKey{}, sync.OnceValue(func() *introduction { return introduced(proxied) }))
}

// introductionOf returns nil for a connection without the PROXY protocol.
func introductionOf(ctx context.Context) *introduction {
	if read, ok := ctx.Value(introductionKey{}).(func() *introduction); ok {
		return read()
	}
	return nil
}

func introduced(conn *proxyproto.Conn) *introduction {
	h := conn.ProxyHeader()
	if h == nil {
		return nil
	}
	in := &introduction{proxy: addressOf(conn.Raw().RemoteAddr()), nameless: h.Command.IsLocal() || !addressOf(h.SourceAddr).IsValid()}
	tlvs, err := h.TLVs()
	if err != nil {
		return in
	}
	if ssl, ok := tlvparse.FindSSL(tlvs); ok && ssl.ClientSSL() {
		in.secure = true
		version, _ := ssl.SSLVersion()
		in.version = versionOf(version)
		if cipher, _ := ssl.SSLCipher(); !strings.ContainsFunc(cipher, func(r rune) bool { return r <= ' ' || r > '~' }) {
			in.cipher = cipher
		}
	}
	return in
}

// versionOf reads OpenSSL's name of a version of TLS, TLSv1.2 for example.
func versionOf(name string) string {
	v := strings.TrimPrefix(name, "TLSv")
	if v == "1" {
		v = "1.0"
	}
	for _, known := range versions {
		if v == known {
			return v
		}
	}
	return ""
}
