package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"ashlar/tools/ports"
)

// strangers asks every port of the services without a certificate. Exactly those that the manual lists
// as responding must respond.
func (c *cluster) strangers() error {
	text, err := os.ReadFile(portsPage)
	if err != nil {
		return err
	}
	open := openPorts(string(text))
	return c.each(func(s *server) error {
		var listening []netip.AddrPort
		for _, service := range []string{"placement", "daemon", "gateway"} {
			pid, err := s.sh("systemctl show --property MainPID --value ashlar-" + service)
			if err != nil {
				return err
			}
			addrs, err := ports.Listening(s.path("/proc/" + strings.TrimSpace(pid)))
			if err != nil || len(addrs) == 0 {
				return fmt.Errorf("%s: %s listens nowhere: %v", s.name, service, err)
			}
			listening = append(listening, addrs...)
		}
		// Three ports of the member, two of the daemon and one of the gateway; metrics may be off.
		if len(listening) < 6 {
			return fmt.Errorf("%s listens at %v only", s.name, listening)
		}
		var wrong []error
		err := c.net.Enter(s.name, func() { // some listen on the loopback
			for _, addr := range listening {
				said, err := ports.Answer(addr)
				if want := slices.Contains(open, fmt.Sprint(addr.Port())); err != nil || want != (said != "") {
					wrong = append(wrong, fmt.Errorf("%s, %v: is for everybody: %v, answers: %q, %v", s.name, addr, want, said, err))
				}
			}
		})
		return errors.Join(append(wrong, err)...)
	})
}

var responding = regexp.MustCompile(`(?m)^\| ([0-9, ]+) \|.*\| responds[^|]*\|$`)

// openPorts returns the ports that respond without a certificate, according to the manual's table.
func openPorts(page string) (open []string) {
	for _, row := range responding.FindAllStringSubmatch(page, -1) {
		open = append(open, strings.Split(row[1], ", ")...)
	}
	return open
}
