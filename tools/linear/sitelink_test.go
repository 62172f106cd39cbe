//go:build integration

package linear

import (
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The states of a siteLink.
const (
	linkUp     = iota
	linkBroken // connections end
	linkSilent // bytes arrive when it is up again
	linkMute   // requests arrive, responses are lost
)

// siteLink is the way to the gateways of a site, as the other site sees it.
type siteLink struct {
	net.Listener
	state atomic.Int32
}

func newSiteLink(t *testing.T) *siteLink {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &siteLink{Listener: ln}
	t.Cleanup(func() { l.state.Store(linkBroken); ln.Close() })
	return l
}

// serve ends with the listener, its connections with the processes at their ends.
func (l *siteLink) serve(gateways []string) {
	for n := 0; ; n++ {
		from, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer from.Close()
			to, err := net.Dial("tcp", strings.TrimPrefix(gateways[n%len(gateways)], "http://"))
			if err != nil {
				return
			}
			var wg sync.WaitGroup
			wg.Go(func() { l.carry(to, from, false) })
			l.carry(from, to, true)
			wg.Wait()
		}()
	}
}

func (l *siteLink) carry(to io.WriteCloser, from io.Reader, responses bool) {
	defer to.Close()
	for buf := make([]byte, 32<<10); ; {
		n, err := from.Read(buf)
		for l.state.Load() == linkSilent {
			time.Sleep(50 * time.Millisecond)
		}
		if state := l.state.Load(); err != nil || state == linkBroken || state == linkMute && responses {
			return
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}
