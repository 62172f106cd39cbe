package pki

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"ashlar/daemon/transport"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

var localHost = transport.LocalHost{Host: 3}

// echoLocally returns the address of a Unix socket that speaks first, as a gRPC server does.
func echoLocally(t *testing.T, id *wire.Identity) (addr string) {
	addr = serve(t, id)
	ln, err := id.ListenLocal(addr, localHost, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() { defer conn.Close(); conn.Write([]byte("a")); io.Copy(conn, conn) }()
		}
	}()
	return addr
}

func checkEcho(t *testing.T, conn net.Conn) {
	t.Helper()
	conn.Write([]byte("b"))
	got := make([]byte, 2)
	_, err := io.ReadFull(conn, got)
	if string(got) != "ab" {
		t.Fatalf("%q, %v", got, err)
	}
}

func TestUnixSocketNeedsCertificates(t *testing.T) {
	ours, theirs := newTestCA(t, "ours"), newTestCA(t, "theirs")
	as := func(a *Authority, role wire.Role, mode string) *wire.Identity {
		return identity(t, files(t, a, role, time.Now(), Life), mode)
	}
	daemon, gateway := as(ours, wire.RoleStorage, ""), as(ours, wire.RoleGateway, "")
	for name, c := range map[string]struct {
		server, client *wire.Identity
		ok             bool
	}{
		"a gateway":                    {daemon, gateway, true},
		"none, while TLS is preferred": {as(ours, wire.RoleStorage, wire.TLSPrefer), nil, true},
		"none":                         {daemon, nil, false},
		"a host":                       {daemon, daemon, false},
		"an operator":                  {daemon, as(ours, wire.RoleOperator, ""), false},
		"another cluster's gateway":    {daemon, as(theirs, wire.RoleGateway, ""), false},
		"a server without":             {nil, gateway, false},
		"a server that is no host":     {gateway, gateway, false},
	} {
		conn, err := c.client.DialLocal(t.Context(), echoLocally(t, c.server), localHost)
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			checkEcho(t, conn)
			conn.Close()
		}
	}
}

func TestRevocationClosesTheUnixSocket(t *testing.T) {
	a := newTestCA(t, "ours")
	daemon := identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), "")
	gateway := identity(t, files(t, a, wire.RoleGateway, time.Now(), Life), "")
	addr := echoLocally(t, daemon)
	conn, err := gateway.DialLocal(t.Context(), addr, localHost)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	checkEcho(t, conn)
	daemon.Enforce(&topology.Map{Epoch: 2, Revoked: []topology.Revocation{{Role: "gateway", Name: "b1", Until: time.Now()}}})
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the open connection: %v", err)
	}
	if _, err := gateway.DialLocal(t.Context(), addr, localHost); err == nil {
		t.Error("a revoked gateway connected")
	}
}
