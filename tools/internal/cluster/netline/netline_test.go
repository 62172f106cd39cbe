//go:build integration

package netline

import (
	"net"
	"os"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/tools/network"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestALineDelaysPacketsAndObeysCuts(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	n, err := network.New("a", "b")
	noError(t, err)
	defer n.Close()
	l, err := Join(n, "a", "b", Options{})
	noError(t, err)
	defer l.Close()
	const delay = 20 * time.Millisecond
	l.Delay.Store(int64(delay))

	sockets := map[string]net.PacketConn{}
	for _, node := range n.Names() {
		noError(t, n.Enter(node, func() { sockets[node], err = net.ListenPacket("udp", n.IP(node)+":0") }))
		noError(t, err)
		defer sockets[node].Close()
		noError(t, sockets[node].SetDeadline(time.Now().Add(time.Minute)))
	}
	noError(t, n.Cut("b", "a"))
	if passes(n, "b", "a", Options{})(nil) {
		t.Error("a packet passes a cut")
	}
	began := time.Now()
	_, err = sockets["a"].WriteTo([]byte("x"), sockets["b"].LocalAddr())
	noError(t, err)
	_, _, err = sockets["b"].ReadFrom(make([]byte, 1))
	if took := time.Since(began); err != nil || took < delay || l.Forth.Load() == 0 {
		t.Errorf("the line carried %d bytes in %v: %v", l.Forth.Load(), took, err)
	}
}
