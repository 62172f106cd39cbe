// Package peer determines who the client of a request is: its address, whether it came by TLS, and through
// which proxy. It is the only place of the gateway that reads http.Request.RemoteAddr, http.Request.TLS
// and the headers that proxies add; a test of package layering holds the others to that.
//
// What a proxy says of its clients counts only if the proxy's own address is among
// the trusted ones:
//
//	PROXY protocol     version 1 or 2 at the start of a connection, before TLS. Version 2
//	                   can say the client's TLS too
//	X-Forwarded-For    read from right to left, past trusted proxies; the first address that
//	                   is not one is the client
//	X-Real-IP          if there is no X-Forwarded-For
//	X-Forwarded-Proto  https or http: what the client spoke
//	Forwarded          RFC 7239, if there are none of the X- headers
//	X-Forwarded-Host   and X-Forwarded-Port: the host that the client asked for, where the
//	                   proxy wrote another one
//
// A client that the PROXY protocol names is treated like one that connected by itself: its headers count
// only if it is a trusted proxy.
//
// Whatever else these headers say never replaces the client, but policies must allow it too: see
// Client.Unverified.
package peer

import (
	"crypto/tls"
	"net/http"
	"net/netip"

	"ashlar/s3gw/policy"
)

// Client is who sent a request.
type Client struct {
	// Address is the client's, without a zone; not valid if nobody knows it.
	Address netip.Addr
	// Port is zero if it is not known.
	Port uint16
	// Proxy is the trusted proxy that connected to the gateway; not valid if the client
	// connected by itself.
	Proxy netip.Addr
	// Secure says that the client spoke TLS, to the gateway or to its proxy.
	Secure bool
	// TLSVersion is for example 1.3, Cipher the name of the cipher suite. Both are empty
	// if they are not known.
	TLSVersion, Cipher string
	// Unverified are the other senders that forwarding headers name: the client may be a proxy.
	Unverified []policy.Hop
}

// String returns the address, with the port where that is known.
func (c Client) String() string {
	switch {
	case !c.Address.IsValid():
		return ""
	case c.Port != 0:
		return netip.AddrPortFrom(c.Address, c.Port).String()
	}
	return c.Address.String()
}

// IP returns the address alone, empty if it is not known.
func (c Client) IP() string {
	if !c.Address.IsValid() {
		return ""
	}
	return c.Address.String()
}

// Scheme returns http or https.
func (c Client) Scheme() string {
	if c.Secure {
		return "https"
	}
	return "http"
}

// Confidential reports whether the client may send a password: it used TLS, or is on this
// machine and used no proxy.
func (c Client) Confidential() bool { return c.Secure || c.Address.IsLoopback() && !c.Proxy.IsValid() }

// Of returns the client of a request.
func (p Proxies) Of(r *http.Request) Client {
	var c Client
	if at, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		c.Address, c.Port = plain(at.Addr()), at.Port()
	}
	if r.TLS != nil {
		c.Secure, c.TLSVersion, c.Cipher = true, versions[r.TLS.Version], tls.CipherSuiteName(r.TLS.CipherSuite)
	}
	told, in := false, introductionOf(r.Context())
	if in != nil {
		if in.nameless {
			c.Unverified = p.unverified(c, r.Header, false)
			return c
		}
		c.Proxy = in.proxy
		if told = in.secure; told {
			c.Secure, c.TLSVersion, c.Cipher = true, in.version, in.cipher
		}
	}
	if p.Trust(c.Address) {
		p.follow(&c, r.Header, told)
	}
	c.Unverified = p.unverified(c, r.Header, in != nil && !p.Trust(c.Address))
	return c
}

var versions = map[uint16]string{tls.VersionTLS10: "1.0", tls.VersionTLS11: "1.1", tls.VersionTLS12: "1.2", tls.VersionTLS13: "1.3"}

// plain returns the canonical form of an address, in which addresses are compared.
func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
