package client

import (
	"context"
	"encoding/json"
	"math"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// ClassChange creates or changes a storage class.
type ClassChange = state.ClassChange

// SetClass carries a change out. It is Denied if the cluster's disks or releases do not allow it.
// Asking again is safe.
func (c *Client) SetClass(ctx context.Context, change ClassChange) (ashlar.Epoch, error) {
	const op = "placement: set class"
	b, err := json.Marshal(change)
	if err != nil {
		return 0, ashlar.E(op, change.Name, ashlar.Invalid, err)
	}
	return hostCommand(ctx, c, op, member.SetClass, &wire.SetClassRequest{Change: b})
}

// SetMedium overrules the medium that hosts report for disks. MediumAny ends that.
func (c *Client) SetMedium(ctx context.Context, disks []topology.DiskNum, medium topology.Medium, acceptLess bool) (ashlar.Epoch, error) {
	req := &wire.SetMediumRequest{Medium: uint32(medium), AcceptLess: acceptLess, Disks: wire.Numbers[uint32](disks)}
	return hostCommand(ctx, c, "placement: set medium", member.SetMedium, req)
}

// SetSettings changes settings of a formed cluster.
func (c *Client) SetSettings(ctx context.Context, change state.SettingsChange) (ashlar.Epoch, error) {
	req := &wire.SetSettingsRequest{
		BucketShards: uint32(min(uint64(change.BucketShards), math.MaxUint32)), DownAfterNanos: int64(change.DownAfter), OutAfterNanos: int64(change.OutAfter),
	}
	return hostCommand(ctx, c, "placement: set settings", member.SetSettings, req)
}
