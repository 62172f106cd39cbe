package stripe

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// TestAckOptions counts how many disks may hang while a write is acknowledged, and how
// many pieces are durable then.
func TestAckOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			ack          wire.Ack
			code         ashlar.Code
			disks, hangs int
		}{
			{wire.AckFast, ashlar.Code{K: 8, M: 4}, 12, 3},
			{wire.AckQuorum, ashlar.Code{K: 8, M: 4}, 12, 2},
			{wire.AckAll, ashlar.Code{K: 8, M: 4}, 12, 0},
			{wire.AckAll, ashlar.Code{K: 8, M: 4}, 14, 2}, // two stand in
			{wire.AckFast, ashlar.Code{K: 1, M: 2}, 3, 1},
			{wire.AckQuorum, ashlar.Code{K: 1, M: 2}, 3, 1},
			{wire.AckAll, ashlar.Code{K: 1, M: 2}, 3, 0},
			{wire.AckFast, ashlar.Code{K: 3, M: 0}, 3, 0},
		} {
			k := newCluster(t, c.disks, codes(c.code, c.code), func(_ *topology.Settings, c *Config) {
				c.StragglerTimeout, c.PieceTimeout, c.DeleteTimeout = 100*time.Millisecond, 500*time.Millisecond, 100*time.Millisecond
			})
			data := randomBytes(1_000_000, 1)
			write := func() (ashlar.Extent, error) {
				return k.c.WriteStripes(context.Background(), wire.WriteRequest{Key: "k", Bytes: int64(len(data)), Ack: c.ack}, bytes.NewReader(data))
			}
			for i := range c.hangs {
				k.disks[i].set(fault{hang: true})
			}
			ext, err := write()
			if err != nil {
				t.Errorf("%v, %v, %d of %d disks hang: %v", c.ack, c.code, c.hangs, c.disks, err)
				continue
			}
			if n := k.stored(); n < c.ack.Pieces(c.code) {
				t.Errorf("%v, %v: acknowledged with %d pieces", c.ack, c.code, n)
			}
			k.mustRead(t, "k", data, 0, len(data), ext)
			k.disks[c.hangs].set(fault{hang: true})
			if _, err := write(); !ashlar.Is(err, ashlar.Unavailable) {
				t.Errorf("%v, %v, %d of %d disks hang: got %v", c.ack, c.code, c.hangs+1, c.disks, err)
			}
		}
	})
}
