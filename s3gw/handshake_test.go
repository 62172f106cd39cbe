package s3gw

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pipeListener accepts connections in memory, so that their deadlines run in virtual time.
type pipeListener struct {
	conns chan net.Conn
	open  context.Context
	close context.CancelFunc
}

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipeListener) Close() error   { l.close(); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// On a congested line, TCP can take two minutes to repeat a packet of the handshake or of a response.
func TestDefaultLimitsOutlastTCPBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		if err != nil {
			t.Fatal(err)
		}
		config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: private}}, SessionTicketsDisabled: true}
		s := New(Options{Backend: newMemory(), Credentials: keyring{testKey: testSecret}, Region: testRegion, HostID: "gw1"})
		ln := pipeListener{conns: make(chan net.Conn)}
		ln.open, ln.close = context.WithCancel(t.Context())
		go s.Serve(t.Context(), Door{Listener: ln, TLS: config})

		ask := func(beforeHandshake, beforeReading time.Duration) error {
			near, far := net.Pipe()
			defer near.Close()
			ln.conns <- far
			conn := tls.Client(near, &tls.Config{InsecureSkipVerify: true})
			time.Sleep(beforeHandshake)
			if _, err := io.WriteString(conn, "GET /-/ready HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
				return err
			}
			time.Sleep(beforeReading)
			_, err := conn.Read(make([]byte, 1))
			return err
		}
		const within, beyond = 2*time.Minute - time.Second, 2*time.Minute + 10*time.Second
		for _, c := range []struct {
			handshake, reading time.Duration
			served             bool
		}{{within, 0, true}, {0, within, true}, {beyond, 0, false}, {0, beyond, false}} {
			if err := ask(c.handshake, c.reading); (err == nil) != c.served {
				t.Errorf("a pause of %v before the handshake, and of %v before reading: %v", c.handshake, c.reading, err)
			}
		}
	})
}
