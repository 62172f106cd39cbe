// Package lateaddr waits for addresses that the machine does not have yet.
//
// After a power cut a server may boot before its switch, its DHCP server or its name server. A
// service calls Await for the addresses that it cannot work without, and Listen for the others,
// such as that of its metrics. A late address cannot be told from a mistyped one, so both wait
// without a limit and log what for. The package knows no service.
package lateaddr

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"syscall"
	"time"
)

const (
	tryEvery = time.Second
	logEvery = time.Minute
)

// ListenFunc opens a listener on a host:port.
type ListenFunc func(ctx context.Context, addr string) (net.Listener, error)

// TCP is the usual ListenFunc.
func TCP(ctx context.Context, addr string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", addr)
}

// isLate reports whether a listener failed for an address, interface or name that may still appear.
func isLate(err error) bool {
	_, unresolved := errors.AsType[*net.DNSError](err)
	return unresolved || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.ENODEV)
}

// Await returns when the machine has the host of each host:port, or with ctx's error. It tells status
// what it waits for. Empty addresses and all other errors are left to the caller's listener.
func Await(ctx context.Context, log *slog.Logger, status func(string), listen ListenFunc, addrs ...string) error {
	for _, addr := range addrs {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			continue
		}
		err = retry(ctx, log, addr, func() error {
			ln, err := listen(ctx, net.JoinHostPort(host, "0"))
			if isLate(err) {
				status("waiting for the address " + host)
				return err
			}
			if err == nil {
				ln.Close()
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retry calls try until it succeeds or ctx ends. It cannot use ashlar.Backoff: see tools/layering/policy.txt.
func retry(ctx context.Context, log *slog.Logger, addr string, try func() error) error {
	tick := time.NewTicker(tryEvery)
	defer tick.Stop()
	var logged time.Time
	for err := try(); err != nil; err = try() {
		if time.Since(logged) >= logEvery {
			logged = time.Now()
			log.Warn("waiting for an address; if this server has a new one, `ashlar setup --address` changes it in the files of all services",
				"addr", addr, "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if !logged.IsZero() {
		log.Info("the address is available", "addr", addr)
	}
	return nil
}

// Listen opens a listener. If the address is late, it returns one that accepts connections as
// soon as the machine has the address.
func Listen(log *slog.Logger, listen ListenFunc, addr string) (net.Listener, error) {
	ln, err := listen(context.Background(), addr)
	if !isLate(err) {
		return ln, err
	}
	_, port, _ := net.SplitHostPort(addr) // listen has parsed it
	if _, err := net.LookupPort("tcp", port); err != nil {
		return nil, err // an unknown port is a DNSError too
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &pending{addr: address(addr), cancel: cancel, settled: make(chan struct{})}
	go func() { // Close ends and awaits it
		defer close(p.settled)
		p.err = retry(ctx, log, addr, func() (err error) {
			p.ln, err = listen(ctx, addr)
			return err
		})
	}()
	return p, nil
}

// pending is a listener that is opened in the background.
type pending struct {
	addr    address
	cancel  context.CancelFunc
	settled chan struct{} // closed when ln or err is set
	ln      net.Listener
	err     error
}

func (p *pending) Accept() (net.Conn, error) {
	<-p.settled
	if p.err != nil {
		return nil, net.ErrClosed
	}
	return p.ln.Accept()
}

func (p *pending) Close() error {
	p.cancel()
	<-p.settled
	if p.err != nil {
		return nil
	}
	return p.ln.Close()
}

func (p *pending) Addr() net.Addr { return p.addr }

// address is a host:port as it was configured.
type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }
