package s3gw

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"

	"ashlar"
	"ashlar/internal/lateaddr"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
)

// CheckConsole checks the address of the console. Secrets are typed there: they leave the browser by TLS
// only, to the gateway or to a trusted proxy, unless ConsoleUnencrypted is set.
func (c *Config) CheckConsole() error {
	if c.Console == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(c.Console)
	if err != nil {
		return fmt.Errorf("%w: want an address such as 127.0.0.1:9002", err)
	}
	if !isLocal(host) && !c.hasCertificate() && len(c.TrustedProxies) == 0 && !c.ConsoleUnencrypted {
		return errors.New("other machines can reach this address, and there is no certificate: set tls-listen, tls-cert-file and tls-key-file, " +
			"name the proxy that terminates TLS in trusted-proxies, or listen on 127.0.0.1")
	}
	return nil
}

func (c *Config) checkConsoleMode() error {
	if c.Console == "" && console.ForUsers(c.ConsoleMode) {
		return errors.New(`has no effect without a console: set console = "127.0.0.1:9002"`)
	}
	return console.CheckMode(c.ConsoleMode)
}

func (c *Config) checkConsoleS3URL() error {
	switch {
	case c.ConsoleS3URL == "":
		return nil
	case !console.ForUsers(c.ConsoleMode):
		return fmt.Errorf("has no effect unless console-mode is %s or %s", console.ModeReadOnly, console.ModeReadWrite)
	}
	return console.CheckS3URL(c.ConsoleS3URL)
}

// forConsole returns what a console for users needs, nil if there is none. It must be called
// before the gateway serves.
func (s *Server) forConsole(o *Options, listeners []Door) *console.Gateway {
	if len(o.Console) == 0 || len(listeners) == 0 || !console.ForUsers(o.ConsoleMode) {
		return nil
	}
	s.traffic = new(console.Traffic)
	listener := listeners[len(listeners)-1] // the one with TLS, if there is one
	return &console.Gateway{Handler: s.Handler(), Region: s.region, Writable: o.ConsoleMode == console.ModeReadWrite,
		URL: o.ConsoleS3URL, Listen: listener.Addr().String(), Secure: listener.TLS != nil, Quotas: auditedQuotas{s}, Traffic: s.traffic, Authorizer: s.Authorizer()}
}

// auditedQuotas names the bucket's owner in the audit record, so that the owner's account sees it.
type auditedQuotas struct{ s *Server }

func (q auditedQuotas) SetAuditedQuota(ctx context.Context, change *audit.Change, name string, quota store.Quota) error {
	a, err := q.s.backend.Access(ctx, name)
	if err != nil {
		return err
	}
	owner := q.s.accountID(a.Owner)
	change.Amend(func(r *audit.Record) {
		if owner != r.Account {
			r.Owner = owner
		}
	})
	return q.s.backendFor(change, nil).SetQuota(ctx, name, quota)
}

func isLocal(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

func (c *Config) consoleBehindProxy() bool {
	host, _, err := net.SplitHostPort(c.Console)
	return err == nil && !isLocal(host) && !c.hasCertificate() && !c.ConsoleUnencrypted
}

// openConsole opens the listener of the console, if there is to be one.
func (c *Config) openConsole(log *slog.Logger) ([]Door, error) {
	const op = "s3gw: config"
	if c.Console == "" {
		return nil, nil
	}
	ln, err := lateaddr.Listen(log, lateaddr.TCP, c.Console)
	if err != nil {
		return nil, ashlar.E(op, "console", ashlar.Unavailable, fmt.Errorf("%w: choose another address", err))
	}
	listener, scheme := Door{Listener: ln}, "http"
	if host, _, _ := net.SplitHostPort(c.Console); !isLocal(host) && c.hasCertificate() {
		if listener, err = c.secure(ln, log); err != nil {
			ln.Close()
			return nil, err
		}
		scheme = "https"
	}
	log.Info("console", "url", scheme+"://"+ln.Addr().String())
	return []Door{listener}, nil
}

// serveConsole serves one listener of the console until ctx ends.
func (o *Options) serveConsole(ctx context.Context, d Door, users *directory.Directory) {
	c := console.New(console.Options{
		Cluster: o.Cluster, Buckets: o.Backend, Identities: users, Credentials: admittedUsers{users, o.sites}, Operator: o.Operator, Proxies: o.TrustedProxies, Clock: o.Clock, Log: o.Log,
		Gateway: o.consoleGateway, BehindProxy: o.consoleBehindProxy, SignOn: o.signOn,
	})
	if o.Audit != nil {
		c.Audit = o.Audit
	}
	if err := c.Serve(ctx, d.Listener, d.TLS); err != nil && o.Log != nil {
		o.Log.Error("the console is not served any more", "code", "s3gw-console", "addr", d.Addr(), "error", err)
	}
}
