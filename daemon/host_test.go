package daemon

import (
	"testing"

	"ashlar/daemon/client"
	"ashlar/daemon/piece"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestOnlyTheDisksOfOthersAreBehindTheNetwork(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{ID: 1, Addr: "127.0.0.1:0"}, {ID: 2, Addr: "127.0.0.1:0", RPC: "127.0.0.1:0"}}}
	maps := func() *topology.Map { return m }
	h := &Host{id: 1, own: true, Pieces: piece.NewStore(maps), registry: client.NewHosts(maps)}
	defer h.registry.Close()
	if got, err := h.disksOf(1); err != nil || got != h.Pieces {
		t.Errorf("its own: %T, %v", got, err)
	}
	got, err := h.disksOf(2)
	if _, remote := got.(wire.BytesConn); err != nil || !remote {
		t.Errorf("another's: %T, %v", got, err)
	}
}
