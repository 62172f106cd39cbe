package wire

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"ashlar"
	"ashlar/daemon/transport"
)

// BytesConn reaches the Pieces and Stripes of another process.
type BytesConn interface {
	Pieces
	Stripes
	io.Closer
}

// DialBytes returns a pool of connections to the bytes listener at addr
// (host:port). It does not connect: calls do, within their deadlines. A failure
// of the transport is of kind Unavailable. Close drops the idle connections.
func DialBytes(addr string) BytesConn { return DialPeer(addr, Peer{}) }

// DialPeer is DialBytes to a host of which more is known.
func DialPeer(addr string, peer Peer) BytesConn { return newBytesConn(peer.host(addr)) }

// bytesConn encodes the calls to one host.
type bytesConn struct {
	addr string
	link transport.Link
}

func newBytesConn(host transport.Host) *bytesConn {
	return &bytesConn{addr: host.Addr, link: transport.NewLink(host)}
}

// Close drops the idle connections; calls under way continue.
func (b *bytesConn) Close() error {
	b.link.Close()
	return nil
}

func newCall(name string, m message) transport.Call {
	return transport.Call{Name: name, Packet: packetOf[name], Args: encode(m)}
}

// newStreamCall is newCall for a call of Stripes, which can be traced.
func newStreamCall(ctx context.Context, name string, m message) transport.Call {
	call := newCall(name, m)
	if rec := RecorderOf(ctx); rec != nil { // a trace travels in HTTP's headers
		call.Packet, call.Header, call.Heard = 0, http.Header{traceHeader: {rec.id}}, rec.hear
	}
	return call
}

// simple does a call whose result is short.
func (b *bytesConn) simple(ctx context.Context, name string, m message, payload []byte, resultMax int) ([]byte, error) {
	return b.link.Send(ctx, newCall(name, m), payload, resultMax)
}

// fetch does a call whose result is bytes of a piece. Their number follows m in the arguments.
func (b *bytesConn) fetch(ctx context.Context, name string, m message, dst []byte, borrow transport.Borrow) error {
	n := uint32(len(dst))
	return b.link.Fetch(ctx, newCall(name, func(c *codec) { m(c); integer(c, &n) }), dst, borrow)
}

// PutPiece implements Pieces.
func (b *bytesConn) PutPiece(ctx context.Context, p *Piece) error {
	n := uint32(len(p.Data))
	_, err := b.simple(ctx, callPut, func(c *codec) { c.piece(p); integer(c, &n); c.lastFlag(&p.Unawaited) }, p.Data, 0)
	return err
}

// GetPiece implements Pieces.
func (b *bytesConn) GetPiece(ctx context.Context, r PieceRange, dst []byte) error {
	return b.fetch(ctx, callGet, func(c *codec) { c.pieceRange(&r) }, dst, nil)
}

// DescribePiece implements Pieces.
func (b *bytesConn) DescribePiece(ctx context.Context, r PieceRange) (Piece, error) {
	var p Piece
	result, err := b.simple(ctx, callTell, func(c *codec) { c.pieceRange(&r) }, nil, describedBytesMax)
	if err == nil {
		err = decode("wire: "+callTell, result, func(c *codec) { c.piece(&p) })
	}
	return p, err
}

// DeletePiece implements Pieces.
func (b *bytesConn) DeletePiece(ctx context.Context, disk ashlar.DiskID, epoch ashlar.Epoch, id PieceID) error {
	_, err := b.simple(ctx, callDelete, func(c *codec) { c.pieceID(&id); c.raw(disk[:]); integer(c, &epoch) }, nil, 0)
	return err
}

// HasPieces implements Pieces.
func (b *bytesConn) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []PieceID) ([]bool, error) {
	const op = "wire: " + callHas
	if len(ids) > HasPiecesMax {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d ids, at most %d", len(ids), HasPiecesMax))
	}
	result, err := b.simple(ctx, callHas, func(c *codec) { c.raw(disk[:]); list(c, &ids, pieceIDBytes, c.pieceID) }, nil, len(ids))
	if err != nil {
		return nil, err
	}
	if len(result) != len(ids) {
		return nil, ashlar.E(op, "host="+b.addr, ashlar.Internal, fmt.Errorf("%d responses for %d pieces", len(result), len(ids)))
	}
	has := make([]bool, len(ids))
	for i, v := range result {
		has[i] = v != 0
	}
	return has, nil
}

// WriteStripes implements Stripes. A body longer than BriefBytesMax is not read before the host has
// asked for it, so that a host that rejects the call leaves it untouched.
func (b *bytesConn) WriteStripes(ctx context.Context, req WriteRequest, body io.Reader) (ext ashlar.Extent, _ error) {
	call := newStreamCall(ctx, callWrite, func(c *codec) { c.writeRequest(&req) })
	call.Options = encode(func(c *codec) { c.writeOptions(&req) })
	if call.Header == nil {
		call.Header = http.Header{}
	}
	setWriteOptions(call.Header, req)
	call.Sparse = req.Bytes < 0 || req.Bytes > BriefBytesMax // the gateway decides how slow a client may be
	result, err := b.link.Upload(ctx, call, body, req.Bytes)
	if err != nil {
		return ext, err
	}
	err = decode("wire: "+callWrite, result, func(c *codec) { c.extent(&ext) })
	return ext, err
}

// setWriteOptions puts the fields that version 1 did not have into headers, which a host may ignore.
func setWriteOptions(h http.Header, req WriteRequest) {
	if req.Ack != AckQuorum {
		h.Set(ackHeader, req.Ack.String())
	}
	if req.Class != "" {
		h.Set(storageClassHeader, url.QueryEscape(req.Class))
	}
	if req.NoHandoff {
		h.Set(noHandoffHeader, "1")
	}
	if req.Expected > 0 {
		h.Set(expectedHeader, strconv.FormatInt(req.Expected, 10))
	}
	if limit := req.Pace.LimitBytesPerSecond; limit > 0 {
		h.Set(limitHeader, strconv.FormatInt(limit, 10))
	}
	if req.Pace.Slow {
		h.Set(slowHeader, "1")
	}
	if req.TagBytes != 0 {
		h.Set(tagsHeader, strconv.Itoa(int(req.TagBytes)))
	}
}

// ReadStripes implements Stripes.
func (b *bytesConn) ReadStripes(ctx context.Context, req ReadRequest) (io.ReadCloser, error) {
	return b.link.Download(ctx, newStreamCall(ctx, callRead, func(c *codec) { c.readRequest(&req) }), req.Length)
}

// DeleteStripes implements Stripes.
func (b *bytesConn) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	_, err := b.simple(ctx, callDrop, func(c *codec) {
		c.raw(bucket[:])
		c.string(&key)
		list(c, &extents, extentBytesMin, c.extent)
	}, nil, 0)
	return err
}
