package signon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"ashlar/s3gw/textfile"
	"ashlar/s3gw/trust"
)

// ldapTimeout bounds the use of one connection.
const ldapTimeout = 10 * time.Second

var ldapPorts = map[string]string{"ldap": "389", "ldaps": "636"}

type ldapClient struct {
	*LDAPConfig
	roots *tls.Config
	now   func() time.Time
	byDN  Policies
	// preferred is the index of the server that worked last.
	preferred atomic.Int64
}

// connected calls fn with one server after another, until one gives a result.
func (c *ldapClient) connected(ctx context.Context, fn func(searcher) error) error {
	var failures []error
	first := int(c.preferred.Load())
	for n := range c.URLs {
		at := (first + n) % len(c.URLs)
		err := c.use(ctx, c.URLs[at], fn)
		if err == nil || errors.Is(err, errPassword) {
			c.preferred.Store(int64(at))
			return err
		}
		failures = append(failures, fmt.Errorf("%s: %w", c.URLs[at], err))
	}
	return errors.Join(failures...)
}

// use calls fn with a connection that is bound as the service account.
func (c *ldapClient) use(ctx context.Context, server string, fn func(searcher) error) error {
	ctx, cancel := context.WithTimeout(ctx, ldapTimeout)
	defer cancel()
	u, err := url.Parse(server)
	if err != nil {
		return err
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ldapPorts[u.Scheme])))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() }) // the library takes no context
	stream, roots := socket, c.roots.Clone()
	roots.ServerName = u.Hostname()
	if u.Scheme == "ldaps" {
		secure := tls.Client(socket, roots)
		if err := secure.HandshakeContext(ctx); err != nil {
			return err
		}
		stream = secure
	}
	conn := ldap.NewConn(stream, u.Scheme == "ldaps")
	conn.SetTimeout(ldapTimeout)
	conn.Start()
	defer conn.Close()
	if u.Scheme == "ldap" && (c.CAFile != "" || !trust.Local(u.Hostname())) {
		if err := conn.StartTLS(roots); err != nil {
			return fmt.Errorf("StartTLS: %w", err)
		}
	}
	if c.BindDN != "" {
		password, err := textfile.Secret(c.BindPasswordFile)
		if err == nil {
			err = conn.Bind(c.BindDN, password)
		}
		if err != nil {
			return fmt.Errorf("bind with bind-dn and bind-password-file: %w", err)
		}
	}
	return fn(searcher{c.LDAPConfig, conn})
}
