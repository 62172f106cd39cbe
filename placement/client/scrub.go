package client

import (
	"context"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// SetScrub pauses the scrub of disks, or resumes it if pause is 0. With start, it also requests a pass at full
// speed. Asking again is safe.
func (c *Client) SetScrub(ctx context.Context, disks []topology.DiskNum, start bool, pause time.Duration) (ashlar.Epoch, error) {
	req := &wire.SetScrubRequest{Disks: wire.Numbers[uint32](disks), Start: start, PauseNanos: int64(pause)}
	return hostCommand(ctx, c, "placement: scrub", member.SetScrub, req)
}
