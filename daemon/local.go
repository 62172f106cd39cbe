package daemon

import (
	"context"
	"net"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	secure "ashlar/placement/wire"
)

// localRetry is the pause between attempts to open a Unix socket whose name is taken.
var localRetry = ashlar.Backoff{Min: time.Second, Max: time.Minute}

// serveLocal serves the gateway of this server on the Unix socket that belongs to a TCP address.
// The host works without it.
func (h *Host) serveLocal(run context.Context, identity *secure.Identity, addr string, serve func(net.Listener) error) {
	addr = h.cfg.advertised(addr)
	self := transport.LocalHost{Cluster: h.place.Map().Cluster, Host: h.id}
	ln, err := identity.ListenLocal(addr, self, h.log)
	if err != nil {
		h.log.Warn("the Unix socket cannot be opened: a gateway on this server uses the network until it can", "error", err)
	}
	h.wg.Go(func() {
		for n := 0; err != nil; n++ {
			if localRetry.Sleep(run, n) != nil {
				return
			}
			ln, err = identity.ListenLocal(addr, self, h.log)
		}
		_ = serve(ln) // it closes ln, and the TCP listener reports a failure of the server
	})
}
