//go:build integration && kubernetes

package kubernetes

import (
	"flag"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

var dnsCache = flag.Duration("dns-cache", 5*time.Second, "how long the cluster's DNS server repeats a response, also a negative one")

// serveDNS resolves [POD.]SERVICE.NAMESPACE.svc.cluster.local. Like CoreDNS, it follows the
// EndpointSlices, and its cache returns outdated addresses.
func (c *cluster) serveDNS(t *testing.T) {
	conn, err := net.ListenPacket("udp", nodeAddress+":53")
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	type entry struct {
		address netip.Addr
		at      time.Time
	}
	go func() {
		cache, buffer := map[string]entry{}, make([]byte, 1500)
		for {
			n, client, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			q := m.Questions[0]
			name := q.Name.String()
			if time.Since(cache[name].at) > *dnsCache {
				cache[name] = entry{c.resolve(name), time.Now()}
			}
			m.Response, m.Authoritative, m.Additionals = true, true, nil
			if address := cache[name].address; !address.IsValid() {
				m.RCode = dnsmessage.RCodeNameError
			} else if q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: address.As4()}}}
			}
			if response, err := m.Pack(); err == nil {
				_, _ = conn.WriteTo(response, client) // the pod may be gone
			}
		}
	}()
}

func (c *cluster) resolve(name string) (address netip.Addr) {
	name, local := strings.CutSuffix(name, ".svc.cluster.local.")
	labels := strings.Split(name, ".")
	if len(labels) == 2 { // a Service: the pods have no route to its own address, so any ready pod stands for it
		labels = []string{"", labels[0], labels[1]}
	}
	var found struct {
		Items []struct {
			Endpoints []struct {
				Hostname   string
				Addresses  []netip.Addr
				Conditions struct{ Ready bool }
			}
		}
	}
	if !local || len(labels) != 3 ||
		c.get("/apis/discovery.k8s.io/v1/namespaces/"+labels[2]+"/endpointslices?resourceVersion=0&labelSelector=kubernetes.io/service-name="+labels[1], &found) != nil {
		return address
	}
	for _, slice := range found.Items {
		for _, e := range slice.Endpoints {
			if (labels[0] == "" || e.Hostname == labels[0]) && e.Conditions.Ready {
				address = e.Addresses[0]
			}
		}
	}
	return address
}
