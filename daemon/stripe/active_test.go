package stripe

import (
	"context"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
)

func TestAHostIsActiveDuringAShortRead(t *testing.T) {
	for name, read := range map[string]func(context.Context, *receiver) error{
		"of a piece": func(ctx context.Context, r *receiver) error {
			req := wire.PieceRead{Key: r.grant.Key, Extent: r.grant.Extent, Disk: r.Disks[0].ID, Epoch: r.Map().Epoch}
			return r.c.ReadPiece(ctx, req, make([]byte, 1))
		},
		"of a body": func(ctx context.Context, r *receiver) error {
			body, err := r.c.ReadStripes(ctx, wire.ReadRequest{Key: r.grant.Key, Extents: []ashlar.Extent{r.grant.Extent}, Length: 1})
			if err != nil {
				return err
			}
			return body.Close()
		},
	} {
		withReceiver(t, name, func(t *testing.T, r *receiver) {
			r.Store(r.stripe(0), 0, 1, 2)
			var during atomic.Bool
			r.Intercept(func(context.Context, memdisks.Call) error {
				during.Store(r.c.Active())
				return nil
			})
			if err := read(t.Context(), r); err != nil || !during.Load() || r.c.Active() {
				t.Errorf("active during the call: %t, afterwards: %t; %v", during.Load(), r.c.Active(), err)
			}
		})
	}
}
