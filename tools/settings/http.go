package settings

import (
	"fmt"
	"net"

	"ashlar/s3gw"
	"ashlar/s3gw/trust"
)

// httpWarnings mentions unencrypted HTTP that other machines can reach.
func httpWarnings(c *s3gw.Config) []string {
	if host, _, err := net.SplitHostPort(c.Listen); err != nil || trust.Local(host) {
		return nil
	}
	return []string{fmt.Sprintf("listen = %q serves unencrypted HTTP to other machines: use tls-listen, and limit listen to 127.0.0.1. "+
		"On a server from setup, `ashlar setup --https` does both", c.Listen)}
}
