package wire

import (
	"context"
	"errors"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
)

// PieceRead asks for bytes of one piece of an object. Unlike a PieceRange it names the object
// as a ReadRequest does, so it reaches no data that ReadStripes would not return.
type PieceRead struct {
	Bucket ashlar.BucketID
	Key    string
	Extent ashlar.Extent
	// Stripe is the number of the stripe in the extent, Index that of the piece in the stripe.
	Stripe uint32
	Index  uint8
	Disk   ashlar.DiskID
	Epoch  ashlar.Epoch
	// Off is the first byte that is wanted; the length is that of the destination.
	Off uint32
	// Into is not sent. If it is the destination's buffer, the call may let it borrow shared memory
	// instead of filling the destination.
	Into *buffer.Buf
}

// PieceReader is a host that serves the pieces of objects to gateways, which saves them the way
// through a coordinator.
type PieceReader interface {
	// ReadPiece fills dst with verified bytes, from the read cache or the disk, and queues a
	// lost or corrupt piece for repair. Kinds are those of GetPiece; a host of an older release
	// responds with Invalid or Denied.
	ReadPiece(ctx context.Context, r PieceRead, dst []byte) error
}

func (c *codec) pieceRead(r *PieceRead) {
	c.raw(r.Bucket[:])
	c.string(&r.Key)
	c.extent(&r.Extent)
	integer(c, &r.Stripe)
	integer(c, &r.Index)
	c.raw(r.Disk[:])
	integer(c, &r.Epoch)
	integer(c, &r.Off)
}

// ReadPiece implements PieceReader.
func (b *bytesConn) ReadPiece(ctx context.Context, r PieceRead, dst []byte) error {
	var borrow transport.Borrow
	if r.Into != nil {
		borrow = r.Into.Borrow
	}
	return b.fetch(ctx, callDirect, func(c *codec) { c.pieceRead(&r) }, dst, borrow)
}

func (cfg *BytesConfig) pieceReader() (PieceReader, error) {
	reader, ok := cfg.Stripes.(PieceReader)
	if !ok {
		return nil, ashlar.E("wire: "+callDirect, "", ashlar.Invalid, errors.New("this host does not serve pieces to gateways"))
	}
	return reader, nil
}

func (h *bytesHandler) readPiece(in *incoming) error {
	reader, err := h.cfg.pieceReader()
	if err != nil {
		return err
	}
	var r PieceRead
	return h.servePiece(in, func(c *codec) { c.pieceRead(&r) }, func(ctx context.Context, dst []byte) error {
		return reader.ReadPiece(ctx, r, dst)
	})
}
