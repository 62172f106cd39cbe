package transport

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"ashlar"
)

// Beside each TCP listener a daemon has an abstract Unix socket, "@ashlar/" and the same address,
// for the gateway on its server. Like a port it belongs to the network namespace, needs no
// directory and disappears with its process. A connection begins in five steps:
//
//	both     check the other's user (SO_PEERCRED)
//	both     do the TLS handshake of any connection; without certificates the gateway sends localGo
//	daemon   sends localMagic | cluster id | u32 host id, the last bytes that are encrypted
//	gateway  sends localGo
//	daemon   sends localGo with the file of the connection's Window
//
// The handshake makes roles, expiry and revocation apply as they do on the network. The fourth step
// keeps the gateway's TLS layer from reading ahead into what the daemon sends next.
const (
	localPrefix = "@ashlar/"
	localMagic  = "ASHLARL1"
	localGo     = 'L'
	// localBeginMax bounds these steps for the gateway, which then tries the network.
	localBeginMax = 2 * time.Second
)

// localSocket shortens a DNS name that does not fit into the 108 bytes of a socket's name.
func localSocket(addr string) string {
	if len(localPrefix+addr) >= len(unix.RawSockaddrUnix{}.Path) {
		return fmt.Sprintf("%s%x", localPrefix, sha256.Sum256([]byte(addr)))
	}
	return localPrefix + addr
}

// The users of the packaged units.
const (
	daemonUser  = "ashlar"
	gatewayUser = "ashlar-gateway"
)

// LocalHost is the daemon at one end of a Unix socket.
type LocalHost struct {
	Cluster ashlar.ClusterID
	Host    ashlar.HostID
}

func (h LocalHost) greeting() []byte {
	return binary.LittleEndian.AppendUint32(append([]byte(localMagic), h.Cluster[:]...), uint32(h.Host))
}

// checkUser accepts a peer that runs as the named user, or as this process does: a container or a
// test cluster has one user.
func checkUser(peer, self int, name string, lookup func(string) (*user.User, error)) error {
	if peer == self {
		return nil
	}
	if u, err := lookup(name); err == nil && u.Uid == strconv.Itoa(peer) {
		return nil
	}
	return fmt.Errorf("the other end of the Unix socket runs with uid %d, not as the user %s", peer, name)
}

func checkPeer(conn *net.UnixConn, name string) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	failed := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(failed, err); err != nil {
		return err
	}
	return checkUser(int(peer.Uid), os.Geteuid(), name, user.Lookup)
}

// ServerHandshake authenticates a caller. It returns a TLSConn, or for a caller without a certificate
// the connection to read from, and what StateOf is to report.
type ServerHandshake func(socket net.Conn) (net.Conn, *tls.ConnectionState, error)

// ListenLocal opens the Unix socket that belongs to a daemon's TCP address. Its connections are LocalConns.
func ListenLocal(addr string, self LocalHost, handshake ServerHandshake, log *slog.Logger) (net.Listener, error) {
	ln, err := net.Listen("unix", localSocket(addr))
	if err != nil {
		return nil, err
	}
	logged := &rate.Sometimes{Interval: RejectionLogEvery}
	return Listen(ln, func(raw net.Conn) (net.Conn, error) {
		conn := newLocalConn(raw)
		err := conn.accept(self, handshake)
		if err == nil {
			return conn, nil
		}
		conn.Close()
		if !errors.Is(err, io.EOF) {
			logged.Do(func() { log.Warn("a local connection was rejected", "socket", localSocket(addr), "error", err) })
		}
		return nil, err
	}), nil
}

func (c *LocalConn) accept(self LocalHost, handshake ServerHandshake) error {
	if err := checkPeer(c.socket, gatewayUser); err != nil {
		return err
	}
	begun, state, err := handshake(c.socket)
	if err != nil {
		return err
	}
	c.state = state
	_ = c.SetDeadline(time.Now().Add(HandshakeMax)) // on a closed connection the next read fails too
	if c.secure, _ = begun.(*TLSConn); c.secure == nil {
		if err := expect(begun, localGo); err != nil {
			return err
		}
	}
	if _, err := begun.Write(self.greeting()); err != nil {
		return err
	}
	if err := expect(c.socket, localGo); err != nil {
		return err
	}
	if err := c.sendShared(); err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

var errOtherPeer = errors.New("the other end of the Unix socket belongs to another host or cluster, or to another program")

func expect(r io.Reader, want ...byte) error {
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r, got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return errOtherPeer
	}
	return nil
}

// ClientHandshake authenticates a daemon.
type ClientHandshake func(socket net.Conn) (*TLSConn, error)

// DialLocal connects a gateway to the Unix socket of the daemon that has the TCP address. The error
// is ECONNREFUSED if this server has no such socket. The handshake is nil without certificates.
func DialLocal(ctx context.Context, addr string, want LocalHost, handshake ClientHandshake) (*LocalConn, error) {
	ctx, cancel := context.WithTimeout(ctx, localBeginMax)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, "unix", localSocket(addr))
	if err != nil {
		return nil, err
	}
	conn := newLocalConn(raw)
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err = conn.begin(want, handshake)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (c *LocalConn) begin(want LocalHost, handshake ClientHandshake) (err error) {
	if err := checkPeer(c.socket, daemonUser); err != nil {
		return err
	}
	begun := c.Conn
	if handshake == nil {
		_, err = begun.Write([]byte{localGo})
	} else if c.secure, err = handshake(c.socket); err == nil {
		state := c.secure.ConnectionState()
		begun, c.state = c.secure, &state
	}
	if err == nil {
		err = expect(begun, want.greeting()...)
	}
	if err == nil {
		_, err = c.socket.Write([]byte{localGo})
	}
	if err == nil {
		err = c.receiveShared()
	}
	return err
}
