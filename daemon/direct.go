package daemon

import (
	"context"
	"os"

	"ashlar/daemon/client"
	"ashlar/daemon/internal/hostmem"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var _ wire.PieceReader = (*Host)(nil)

// ReadPiece implements wire.PieceReader.
func (h *Host) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	return h.coord.ReadPiece(ctx, r, dst)
}

// NewReader returns the reader with which a gateway bypasses coordinators. The gateway is given
// it from outside, because it knows neither disks nor erasure coding.
func NewReader(maps func() *topology.Map, hosts *client.Hosts) client.Reader {
	return stripe.NewReader(maps, hosts.ReadPiece, hostmem.Gateway(os.DirFS("/")))
}
