//go:build integration

package simulation

import (
	"reflect"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// A gateway keeps running while all servers go back to a snapshot. Only it has the epoch of the first recovery.
func TestGatewayLeavesAForgottenMap(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		recoverShard := func() {
			if _, err := h.recoverWith(true); err != nil {
				t.Error(err)
			}
			h.wait(time.Minute)
		}
		startServers := func() {
			for _, one := range h.hosts {
				h.power(one, -1)
			}
			h.startOperator()
			h.wait(time.Minute)
		}
		restoreAll := h.imageOf(h.hosts, true, true)
		restoreState := h.imageOf(h.hosts, false, true)
		h.write("forgotten", 3)
		h.wait(time.Minute)
		restoreState()
		startServers()
		recoverShard()

		restoreAll()
		clear(h.want)
		startServers()
		if own, quorum := h.gateways[0].place.Map(), h.operator.Map(); !reflect.DeepEqual(own, quorum) {
			t.Errorf("the gateway has a forgotten map of epoch %d, and the quorum has epoch %d", own.Epoch, quorum.Epoch)
		}

		h.leaveOnly(h.hosts[0], func() {})
		recoverShard()
		h.write("after", 3)
		h.requireAll()
	})
}

// Two histories can reach the same epoch. A gateway that reconnects with the quorum's own map changes nothing.
func TestOnlyAnUnknownMapCostsAnEpoch(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		h.wait(time.Minute)
		epoch := h.operator.Map().Epoch
		quorum := wire.NewPlacementClient(&quorumConn{h.world, &process{at: &h.gateway}})
		watch := func(epoch ashlar.Epoch, sum uint64) *wire.WatchReply {
			who := &wire.Service{Role: string(wire.RoleGateway), Name: "another", Level: uint32(topology.CurrentLevel())}
			stream, err := quorum.Watch(h.ctx, &wire.WatchRequest{Changes: true, Epoch: uint64(epoch - 1), Sum: sum, Service: who})
			var reply *wire.WatchReply
			if err == nil {
				reply, err = stream.Recv()
			}
			if err != nil {
				t.Error(err)
			}
			h.wait(10 * time.Second)
			return reply
		}
		current := watch(1, 0).GetChange().GetSum()
		watch(epoch, current)
		if got := h.operator.Map().Epoch; got != epoch {
			t.Errorf("epoch %d after the quorum's own map of epoch %d", got, epoch)
		}
		watch(epoch, current+1)
		if got := h.operator.Map().Epoch; got != epoch+1 {
			t.Errorf("epoch %d after an unknown map of epoch %d", got, epoch)
		}
	})
}
