package setup

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"ashlar/placement/client"
	"ashlar/s3gw/textfile"
)

// Ports are those that no flag sets.
type Ports struct{ Peer, Placement, Data, Daemon, Console int }

// UsualPorts are the ports of every installation. Only tests choose others.
var UsualPorts = Ports{Peer: 7101, Placement: 7102, Data: 7201, Daemon: 7202, Console: 9002}

func (r *Installer) at(port int) string {
	return net.JoinHostPort(r.Record.Address, strconv.Itoa(port))
}

// Self is this server as a placement member.
func (r *Installer) Self() client.Member {
	return client.Member{Name: r.Record.Name, Peer: "http://" + r.at(r.Ports.Peer), RPC: r.at(r.Ports.Placement)}
}

func (r *Installer) chooseAddress(otherwise string) error {
	text := cmp.Or(r.Options.Address, otherwise)
	if addr, err := netip.ParseAddr(text); err != nil || addr.IsUnspecified() || addr.Zone() != "" {
		return invalid("--address %q: want the IP address at which the other servers reach this one", text)
	}
	r.Record.Address = text
	return nil
}

// defaultAddress prefers the interface of the default route, and IPv4.
func defaultAddress() string {
	routes, _ := os.ReadFile("/proc/net/route") // without it, the first interface is taken
	preferred := ""
	for line := range strings.Lines(string(routes)) {
		if f := strings.Fields(line); preferred == "" && len(f) > 7 && f[1] == "00000000" && f[7] == "00000000" {
			preferred = f[0]
		}
	}
	best, bestRank := "127.0.0.1", 0
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			n, ok := a.(*net.IPNet)
			if !ok || !n.IP.IsGlobalUnicast() || i.Flags&net.FlagUp == 0 {
				continue
			}
			rank := 1
			if n.IP.To4() != nil {
				rank++
			}
			if i.Name == preferred {
				rank += 2
			}
			if rank > bestRank {
				best, bestRank = n.IP.String(), rank
			}
		}
	}
	return best
}

// addressTowards is the source address of the route to a member. No packet is sent.
func addressTowards(member string) string {
	conn, err := net.Dial("udp", member)
	if err != nil {
		return defaultAddress()
	}
	defer conn.Close()
	host, _, _ := net.SplitHostPort(conn.LocalAddr().String())
	return host
}

// checkPorts listens where the services will, all at once, so that equal ports show too.
func (r *Installer) checkPorts() error {
	rec := r.Record
	all := [][2]string{{r.at(r.Ports.Data), "--address"}, {r.at(r.Ports.Daemon), "--address"}, {rec.Listen, "--listen"}, {rec.TLSListen, "--tls-listen"}}
	if rec.Member {
		all = append(all, [2]string{r.at(r.Ports.Peer), "--address"}, [2]string{r.at(r.Ports.Placement), "--address"})
	}
	if rec.Console {
		all = append(all, [2]string{r.consoleAddress(rec.TLSListen), "--listen, or omit --console"})
	}
	for _, one := range all {
		if one[0] == "" {
			continue
		}
		ln, err := net.Listen("tcp", one[0])
		if err != nil {
			return invalid("%w: stop the program that uses the port, or pass another %s", err, one[1])
		}
		defer ln.Close()
	}
	return nil
}

func readCertificate(certFile, keyFile string) (*x509.Certificate, error) {
	cert, err := textfile.Read(certFile)
	if err != nil {
		return nil, err
	}
	key, err := textfile.Read(keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	return pair.Leaf, err
}

// boundOr returns the host of a listener, or otherwise if it listens on all addresses.
func boundOr(listen, otherwise string) string {
	if bound, _, _ := net.SplitHostPort(listen); bound != "" && !net.ParseIP(bound).IsUnspecified() {
		return bound
	}
	return otherwise
}

// Endpoint is the URL of a listener, with host in place of an unspecified address.
func Endpoint(scheme, listen, host string) string {
	_, port, _ := net.SplitHostPort(listen)
	if scheme == "http" {
		host = boundOr(listen, host)
	}
	address := net.JoinHostPort(host, port)
	if scheme == "https" {
		address = strings.TrimSuffix(address, ":443")
	}
	return scheme + "://" + address
}
