package s3

import (
	"crypto/tls"
	"net"
)

// secureConn is TLS that sends the records of a Write with one system call. Package tls alone
// makes one for every 16 KiB.
type secureConn struct {
	*tls.Conn
	socket *bufferedConn
}

func newSecureConn(nc net.Conn, config *tls.Config) net.Conn {
	socket := &bufferedConn{Conn: nc}
	return secureConn{tls.Client(socket, config), socket}
}

func (c secureConn) Write(p []byte) (int, error) {
	if err := c.Handshake(); err != nil {
		return 0, err
	}
	c.socket.collect = true
	n, err := c.Conn.Write(p)
	c.socket.collect = false
	if err == nil {
		_, err = c.socket.Write(c.socket.out)
	}
	c.socket.out = c.socket.out[:0]
	return n, err
}

// Close sends no closing alert, and so may be called during a Write.
func (c secureConn) Close() error { return c.socket.Close() }

type bufferedConn struct {
	net.Conn
	out     []byte
	collect bool // writes go to out
}

func (c *bufferedConn) Write(p []byte) (int, error) {
	if !c.collect {
		return c.Conn.Write(p)
	}
	c.out = append(c.out, p...)
	return len(p), nil
}
