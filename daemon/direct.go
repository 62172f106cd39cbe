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

var (
	_ wire.PieceReader  = (*Host)(nil)
	_ wire.PieceCreator = (*Host)(nil)
)

// ReadPiece implements wire.PieceReader.
func (h *Host) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	return h.coord.ReadPiece(ctx, r, dst)
}

// CreatePiece implements wire.PieceCreator.
func (h *Host) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	return h.coord.CreatePiece(ctx, p)
}

// ReportUpload implements wire.PieceCreator.
func (h *Host) ReportUpload(ctx context.Context, r *wire.UploadReport) error {
	return h.coord.ReportUpload(ctx, r)
}

// NewWriter is NewReader for large uploads.
func NewWriter(maps func() *topology.Map, hosts *client.Hosts) client.Writer {
	return stripe.NewWriter(maps, hosts, hostmem.Gateway(os.DirFS("/"))).InZone(hosts.Zone)
}

// NewReader returns the reader with which a gateway bypasses coordinators. The gateway is given
// it from outside, because it knows neither disks nor erasure coding.
func NewReader(maps func() *topology.Map, hosts *client.Hosts) client.Reader {
	return stripe.NewReader(maps, hosts.ReadPiece, hostmem.Gateway(os.DirFS("/"))).SharingMemory(hosts.IsLocal).InZone(hosts.Zone)
}
