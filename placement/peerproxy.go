package placement

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"

	"ashlar/internal/secrets"
	"ashlar/placement/wire"
)

// The engine listens either with TLS or without, and the other members tell which by the scheme of
// its URL. A cluster that is being switched to TLS needs both on one port, so a proxy owns that port:
//
//	peers ──► peerDoor ──first byte is TLS──► the engine's port on the loopback, with TLS
//	                   └──unencrypted──► the same, over a TLS connection that the proxy makes
//
// Each member publishes its URL with https as soon as all members support TLS. Until all have done
// that, the proxy accepts both, even with tls-mode = "require". Otherwise members that were all
// restarted with that setting at once would not find one another.

// securePeers sets the engine's TLS: certificates are checked for a name that only those of
// placement members have.
func securePeers(e *embed.Config, id *wire.Identity) {
	if id == nil {
		return
	}
	e.TlsMinVersion = "TLS1.3"
	e.PeerTLSInfo = peerTLS(id)
	e.ListenPeerUrls = []url.URL{{Scheme: "https", Host: "127.0.0.1:0"}}
	if id.Required() {
		e.AdvertisePeerUrls[0].Scheme = "https"
	}
}

// peerTLS is empty for a member without certificates.
func peerTLS(id *wire.Identity) transport.TLSInfo {
	if id == nil {
		return transport.TLSInfo{}
	}
	return transport.TLSInfo{
		CertFile: filepath.Join(id.Dir(), wire.CertificateFile), KeyFile: secrets.PlainPath(filepath.Join(id.Dir(), wire.KeyFile)),
		TrustedCAFile: filepath.Join(id.Dir(), wire.AuthorityFile), ClientCertAuth: true,
		ServerName: wire.PeerName, AllowedHostnames: []string{wire.PeerName}, SkipClientSANVerify: true,
	}
}

// peerAddress returns the URL under which the others should reach this member. known are the URLs that
// they have now.
func (m *Member) peerAddress(ctx context.Context, known []string) string {
	at := m.cfg.Peers[m.cfg.Name]
	if m.cfg.identity == nil {
		return at
	}
	secure := strings.Replace(at, "http://", "https://", 1)
	if slices.Equal(known, []string{secure}) {
		return secure
	}
	for _, member := range m.etcd.Server.Cluster().Members() {
		if member.Name != m.cfg.Name && !m.pingOnce(ctx, member.Name, runsTimeout).GetSecure() {
			return at
		}
	}
	m.log.Info("all members have certificates: they reach this one by TLS from now on")
	return secure
}

// peerDoor is the proxy that accepts the connections of other members on the port that they know.
type peerDoor struct {
	ln       net.Listener
	engine   *embed.Etcd
	identity *wire.Identity
	wg       sync.WaitGroup

	mu    sync.Mutex
	conns map[net.Conn]bool // nil once closed
}

func openPeerDoor(cfg *Config, e *embed.Etcd) (*peerDoor, error) {
	at, err := peerURL(cfg.Peers[cfg.Name])
	if err != nil {
		return nil, err
	}
	d := &peerDoor{engine: e, identity: cfg.identity, conns: map[net.Conn]bool{}}
	if d.ln, err = listen(cmp.Or(cfg.ListenPeer, at.Host), cfg.SharePorts); err != nil {
		return nil, err
	}
	d.wg.Go(d.run)
	return d, nil
}

func (d *peerDoor) run() {
	for {
		conn, err := d.ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // too many files are open, or the caller has gone
			time.Sleep(retryPause)
			continue
		}
		d.wg.Go(func() { d.pass(conn) })
	}
}

// acceptsUnencrypted reports whether members may still connect without TLS.
func (d *peerDoor) acceptsUnencrypted() bool {
	if !d.identity.Required() {
		return true
	}
	for _, member := range d.engine.Server.Cluster().Members() {
		for _, url := range member.PeerURLs {
			if strings.HasPrefix(url, "http://") {
				return true
			}
		}
	}
	return false
}

// firstByteTimeout bounds the wait for the first byte of a connection.
const firstByteTimeout = 10 * time.Second

func (d *peerDoor) pass(from net.Conn) {
	defer d.hold(from)()
	_ = from.SetReadDeadline(time.Now().Add(firstByteTimeout)) // on a closed connection the read fails too
	begun := bufio.NewReaderSize(from, 16)
	first, err := begun.Peek(1)
	if err != nil {
		return
	}
	_ = from.SetReadDeadline(time.Time{})
	secure := wire.IsTLS(first[0])
	if !secure && !d.acceptsUnencrypted() {
		return
	}
	port := d.engine.Peers[0].Addr().String()
	to, err := net.Dial("tcp", port)
	if err == nil && !secure {
		to, err = d.identity.Client(context.Background(), to, port, wire.RolePlacement)
	}
	if err != nil {
		return
	}
	defer d.hold(to)()
	there := make(chan struct{})
	go func() { // ends when either connection is closed
		defer close(there)
		_, _ = begun.WriteTo(to) // the engine notices a truncated message
		to.Close()
		from.Close()
	}()
	_, _ = io.Copy(from, to)
	to.Close()
	from.Close()
	<-there
}

// hold remembers a connection until the function that it returns closes it.
func (d *peerDoor) hold(conn net.Conn) (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conns == nil {
		conn.Close()
		return func() {}
	}
	d.conns[conn] = true
	return func() {
		conn.Close()
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.conns, conn)
	}
}

func (d *peerDoor) close() {
	d.ln.Close()
	d.mu.Lock()
	for conn := range d.conns {
		conn.Close()
	}
	d.conns = nil
	d.mu.Unlock()
	d.wg.Wait()
}
