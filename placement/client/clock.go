package client

import (
	"time"

	"ashlar/placement/wire"
)

const (
	// skewMax is how far this machine's clock may be from that of a placement member. S3 rejects
	// requests that are signed 15 minutes off.
	skewMax       = 10 * time.Second
	skewLoggedMin = 10 * time.Minute
)

// compareClock logs that this machine's clock and a member's differ.
func (c *Client) compareClock(member string, unixNanos int64) {
	now := time.Now()
	ahead := -wire.Ahead(unixNanos, now)
	if ahead.Abs() <= skewMax {
		return
	}
	if last := c.skewed.Load(); last != nil && now.Sub(*last) < skewLoggedMin {
		return
	}
	c.skewed.Store(&now)
	c.log.Error("this server's clock differs from the placement quorum's: at 15 minutes, signed requests are rejected; check chronyc tracking",
		"code", "clock-skew", "member", member, "ahead", ahead.Round(time.Second).String())
}
