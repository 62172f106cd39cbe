package replica

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
)

const measureEvery = 30 * time.Second

// measure keeps the sizes of the led shards up to date. An estimate reads from the disk, so no
// heartbeat waits for it.
func (h *Host) measure(ctx context.Context) {
	for range loop.Ticks(ctx, measureEvery) {
		for _, r := range *h.shards.Load() {
			if !r.leading.Load() {
				continue
			}
			r.machine.mu.RLock()
			rows := append(machinePrefix(r.id, r.machine.state.generation), partRows)
			r.machine.mu.RUnlock()
			if n, err := h.db.EstimateDiskUsage(rows, successor(rows)); err == nil {
				r.size.Store(n)
			}
		}
	}
}

// Bytes returns about what the rows of a shard took on the disk when this host last led it.
func (h *Host) Bytes(shard ashlar.ShardID) uint64 {
	if r := (*h.shards.Load())[shard]; r != nil {
		return r.size.Load()
	}
	return 0
}

// ShardsHeld returns one more than the highest shard that this host has state of.
func (h *Host) ShardsHeld() (n int) {
	for _, r := range *h.byID.Load() {
		if r.born.Load() {
			n = max(n, int(r.shard)+1)
		}
	}
	return n
}

// ReplicasBelow returns one more than the highest id of a replica that this host has state of, and 1 without any.
func (h *Host) ReplicasBelow() ashlar.ReplicaID {
	var highest ashlar.ReplicaID
	for id, r := range *h.byID.Load() {
		if r.born.Load() {
			highest = max(highest, id)
		}
	}
	return highest + 1
}
