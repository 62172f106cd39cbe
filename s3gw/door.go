package s3gw

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/lateaddr"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/internal/https/certfile"
	ring "ashlar/s3gw/keyring"
	"ashlar/systemd/notify"
)

// Door is a listener of a gateway, in the clear unless TLS is set.
type Door struct {
	net.Listener
	TLS *tls.Config
}

// Secure returns a door for ln with the certificate of two PEM files, which are
// read again when they change.
func Secure(ln net.Listener, certFile, keyFile string, log *slog.Logger) (Door, error) {
	cert, err := certfile.Open(certFile, keyFile, time.Now, log)
	if err != nil {
		return Door{}, err
	}
	return Door{ln, cert.TLSConfig()}, nil
}

// hasCertificate reports whether the gateway can serve HTTPS.
func (c *Config) hasCertificate() bool { return c.TLSCertFile != "" || c.TLSOwnCA }

// secure prefers the certificate of the files to the cluster's own CA.
func (c *Config) secure(ln net.Listener, log *slog.Logger) (Door, error) {
	if c.TLSCertFile != "" {
		return Secure(ln, c.TLSCertFile, c.TLSKeyFile, log)
	}
	ca, err := c.ownCA()
	if err != nil {
		return Door{}, invalid("tls-own-ca", err)
	}
	return Door{ln, ca.TLSConfig(time.Now, slices.Concat(httpsca.LocalNames(), c.TLSNames, []string{c.Name})...)}, nil
}

func (c *Config) ownCA() (*httpsca.CA, error) {
	keys, err := ring.Read(c.KeyringFile)
	if err != nil {
		return nil, err
	}
	secret, err := keys.HTTPSSecret()
	if err != nil {
		return nil, err
	}
	return httpsca.New(secret)
}

func (c *Config) awaitAddresses(ctx context.Context, log *slog.Logger) error {
	return lateaddr.Await(ctx, log, notify.Status(log), lateaddr.TCP, c.Listen, c.TLSListen)
}

// open opens the listeners; none stays open after an error.
func (c *Config) open(log *slog.Logger) (doors []Door, err error) {
	const op = "s3gw: listen"
	defer func() {
		if err != nil {
			closeDoors(doors)
		}
	}()
	for _, addr := range []string{c.Listen, c.TLSListen} {
		if addr == "" {
			continue
		}
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			return doors, ashlar.E(op, addr, ashlar.Unavailable, fmt.Errorf("%w: choose another address", err))
		}
		doors = append(doors, Door{Listener: ln})
	}
	if c.TLSListen != "" {
		last := &doors[len(doors)-1]
		secure, err := c.secure(last.Listener, log)
		if err != nil {
			return doors, err
		}
		*last = secure
	}
	return doors, nil
}

func closeDoors(doors []Door) {
	for _, d := range doors {
		d.Close()
	}
}

// accepts reports whether a connection to each of our listeners stands: that is
// what the watchdog watches.
func accepts(doors []Door) bool {
	for _, d := range doors {
		conn, err := net.DialTimeout(d.Addr().Network(), d.Addr().String(), acceptTimeout)
		if err != nil {
			return false
		}
		conn.Close()
	}
	return true
}

const acceptTimeout = 2 * time.Second
