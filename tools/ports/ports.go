// Package ports finds the TCP ports on which a process listens, and how each responds to a client
// without a certificate: unencrypted and with TLS, in HTTP/1.1 and in HTTP/2.
//
// It knows no service and no port of theirs. Which of them may respond is for its callers to say:
// the tests of clusters on one machine (tools/dev) and on servers with systemd (tools/servers).
package ports

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2"
)

// askTime bounds how long a port may take to respond, or to close the connection.
const askTime = 2 * time.Second

// Listening returns the addresses on which a process accepts TCP connections. proc is its
// folder in a mounted /proc, such as /proc/123.
func Listening(proc string) (addrs []netip.AddrPort, err error) {
	files, err := filepath.Glob(filepath.Join(proc, "fd/*"))
	if err != nil {
		return nil, err
	}
	var own []string
	for _, file := range files {
		if to, err := os.Readlink(file); err == nil && strings.HasPrefix(to, "socket:[") {
			own = append(own, strings.Trim(to, "socket:[]"))
		}
	}
	for _, table := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(filepath.Join(proc, "net", table))
		if err != nil {
			return nil, err
		}
		for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
			const listens = "0A"
			cells := strings.Fields(lines.Text())
			if len(cells) < 10 || cells[3] != listens || !slices.Contains(own, cells[9]) {
				continue
			}
			addr, err := address(cells[1])
			if err != nil {
				return nil, fmt.Errorf("%s/net/%s: %w", proc, table, err)
			}
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// address parses an address as the kernel prints it: words in the machine's order, then the port.
func address(text string) (netip.AddrPort, error) {
	host, port, _ := strings.Cut(text, ":")
	ip, err := hex.DecodeString(host)
	if err != nil || len(ip)%4 != 0 {
		return netip.AddrPort{}, fmt.Errorf("%q is no address: %v", text, err)
	}
	for word := range slices.Chunk(ip, 4) {
		slices.Reverse(word)
	}
	addr, ok := netip.AddrFromSlice(ip)
	number, err := strconv.ParseUint(port, 16, 16)
	if !ok || err != nil {
		return netip.AddrPort{}, fmt.Errorf("%q is no address: %v", text, err)
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(number)), nil
}

// Answer returns how a port responds to a client without a certificate, or "" if it only closes the
// connection. Its connections are made on the caller's thread.
func Answer(addr netip.AddrPort) (string, error) {
	request := "GET / HTTP/1.1\r\nHost: " + addr.String() + "\r\nConnection: close\r\n\r\n"
	var said strings.Builder
	for _, secure := range []bool{false, true} {
		for _, begin := range []string{request, http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"} {
			conn, err := net.DialTimeout("tcp", addr.String(), askTime)
			if err != nil {
				return "", err
			}
			if secure {
				conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", "http/1.1"}})
			}
			_ = conn.SetDeadline(time.Now().Add(askTime))
			if _, err := io.WriteString(conn, begin); err == nil {
				b, _ := io.ReadAll(conn)
				if len(b) > 0 && b[0] != 0x15 { // a TLS alert is no response
					fmt.Fprintf(&said, "%.60q ", b)
				}
			}
			conn.Close()
		}
	}
	return said.String(), nil
}
