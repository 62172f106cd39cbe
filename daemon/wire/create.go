package wire

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ashlar"
)

// PieceCreator is a host that accepts the pieces of new uploads from gateways, which saves them the
// way through a coordinator. Both calls are Denied without a valid grant. A host of an older release
// responds with Invalid or Denied.
type PieceCreator interface {
	// CreatePiece returns nil when the disk durably has the piece. One that it has already is
	// left as it is. Kinds are those of PutPiece.
	CreatePiece(ctx context.Context, p *NewPiece) error
	// ReportUpload does what UploadState describes.
	ReportUpload(ctx context.Context, r *UploadReport) error
}

// NewPiece is a piece on its way from a gateway. Its id, owner, erasure code and length follow from
// the grant.
type NewPiece struct {
	Grant Grant
	// Stripe is the number of the stripe in the extent, Index that of the piece in the stripe.
	Stripe uint32
	Index  uint8
	Route  Route
	Disk   ashlar.DiskID
	Epoch  ashlar.Epoch
	// The rest is as in a Piece.
	Written   time.Time
	Data      []byte
	Sum       uint32
	Unawaited bool
}

// Route says where the host that receives a NewPiece stores it.
type Route uint8

const (
	// RouteLocal stores it on Disk, which is one of that host.
	RouteLocal Route = iota
	// RouteToPosition relays it to its position in that host's map.
	RouteToPosition
	// RouteToDisk relays it to the host of Disk.
	RouteToDisk
)

// UploadReport tells one host how far an upload is.
type UploadReport struct {
	Grant Grant
	State UploadState
	Epoch ashlar.Epoch
	// Stripes is the number of those that were begun.
	Stripes uint32
	Pieces  []ReportedPiece
}

// UploadState says what a host does with an UploadReport.
type UploadState uint8

const (
	// UploadBegins fails unless the caller has the host's map, and about its time.
	UploadBegins UploadState = iota
	// UploadStored precedes the acknowledgement. The host queues those of Pieces for repair that
	// do not reach their positions, whatever becomes of the caller. It is Stale if the erasure code
	// was retired: the upload must then fail, whatever a host with an older map would respond.
	UploadStored
	// UploadAborted deletes all stripes, and Pieces from their handoff disks.
	UploadAborted
)

// ReportedPiece is a piece that is not known to be at its position.
type ReportedPiece struct {
	Stripe  uint32
	Index   uint8
	State   PieceState
	Written time.Time
	// Disk is the handoff disk. The report of a stored upload has it only if the position is full.
	Disk ashlar.DiskID
}

// PieceState is what a gateway knows of a ReportedPiece.
type PieceState uint8

// The states.
const (
	PieceMissed PieceState = iota
	PieceHandedOff
	PieceInFlight
)

// newPiece codes everything but Data, which is the payload.
func (c *codec) newPiece(p *NewPiece) {
	c.grant(&p.Grant)
	integer(c, &p.Stripe)
	integer(c, &p.Index)
	integer(c, &p.Route)
	c.raw(p.Disk[:])
	integer(c, &p.Epoch)
	c.time(&p.Written)
	integer(c, &p.Sum)
}

func (c *codec) uploadReport(r *UploadReport) {
	c.grant(&r.Grant)
	integer(c, &r.State)
	integer(c, &r.Epoch)
	integer(c, &r.Stripes)
	list(c, &r.Pieces, 4+len(ashlar.DiskID{}), func(p *ReportedPiece) {
		integer(c, &p.Stripe)
		integer(c, &p.Index)
		integer(c, &p.State)
		c.time(&p.Written)
		c.raw(p.Disk[:])
	})
}

// CreatePiece implements PieceCreator.
func (b *bytesConn) CreatePiece(ctx context.Context, p *NewPiece) error {
	n := uint32(len(p.Data))
	_, err := b.simple(ctx, callCreate, func(c *codec) { c.newPiece(p); integer(c, &n); c.lastFlag(&p.Unawaited) }, p.Data, 0)
	return err
}

// ReportUpload implements PieceCreator.
func (b *bytesConn) ReportUpload(ctx context.Context, r *UploadReport) error {
	_, err := b.simple(ctx, callReport, func(c *codec) { c.uploadReport(r) }, nil, 0)
	return err
}

func (h *bytesHandler) creator(in *incoming) (PieceCreator, error) {
	creator, ok := h.cfg.Stripes.(PieceCreator)
	if !ok {
		return nil, ashlar.E(in.op, "", ashlar.Invalid, errors.New("this host does not accept pieces from gateways"))
	}
	return creator, nil
}

func (h *bytesHandler) create(in *incoming) error {
	creator, err := h.creator(in)
	if err != nil {
		return err
	}
	var p NewPiece
	var n uint32
	ctx, err := in.request(func(c *codec) { c.newPiece(&p); integer(c, &n); c.lastFlag(&p.Unawaited) })
	if err != nil {
		return err
	}
	memory := h.cfg.Memory
	if p.Route != RouteLocal {
		memory = cmp.Or(h.cfg.Relays, memory)
	}
	return in.receive(ctx, memory, n, p.Sum, func(data []byte) error {
		p.Data = data
		return creator.CreatePiece(ctx, &p)
	})
}

func (h *bytesHandler) report(in *incoming) error {
	creator, err := h.creator(in)
	if err != nil {
		return err
	}
	var r UploadReport
	return in.respond(func(c *codec) { c.uploadReport(&r) }, func(ctx context.Context) ([]byte, error) {
		return nil, creator.ReportUpload(ctx, &r)
	})
}
