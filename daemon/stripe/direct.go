package stripe

// Direct reads. A gateway runs the read side of a coordinator itself (Reader) and asks the
// hosts of the pieces (ReadPiece), so that each byte crosses one connection instead of two.
// The hosts keep the read cache and report damage; the gateway cannot change anything.

import (
	"context"
	"errors"
	"fmt"
	"io"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

var errNotDirect = ashlar.E("stripe: read", "", ashlar.Busy, errors.New("the request is left to a coordinator"))

// readPieceFunc calls wire.PieceReader of a host.
type readPieceFunc = func(context.Context, ashlar.HostID, wire.PieceRead, []byte) error

// Reader reads erasure-coded stripes in a process that has no disks. Like a coordinator it reads
// each piece once, and reconstructs missing, late and corrupt ones. It does not search for
// pieces that are not where the map says, combine damaged ones, or wait for read memory: its
// caller repeats a failed request with a coordinator.
type Reader struct {
	c    *Coordinator
	pool *buffer.Pool
}

// NewReader returns a reader whose buffers take at most so many bytes.
func NewReader(maps func() *topology.Map, read func(context.Context, ashlar.HostID, wire.PieceRead, []byte) error, bytes int64) *Reader {
	pool := buffer.NewPool()
	streams := pool.Share(bytes * 3 / 4)
	c := New(Config{Maps: maps, Memory: &Memory{Read: streams, BriefRead: streams, Rebuild: pool.Share(bytes / 4)}})
	c.direct = read
	return &Reader{c: c, pool: pool}
}

// SharingMemory makes the reader also take long copies from hosts for which local holds: their
// pieces arrive through shared memory, unlike a coordinator's stream. Call it before the first read.
func (r *Reader) SharingMemory(local func(ashlar.HostID) bool) *Reader {
	r.c.local = local
	return r
}

// sharedCopyMin is the length from which shared memory saves more than a stream's buffers cost.
const sharedCopyMin = 256 * ashlar.KiB

// hasLocalCopy reports whether the request is a long part of one stripe with a copy on this server.
func (r *Reader) hasLocalCopy(req wire.ReadRequest) bool {
	if r.c.local == nil || req.Length < sharedCopyMin || len(req.Extents) != 1 {
		return false
	}
	e, m := req.Extents[0], r.c.cfg.Maps()
	if e.Bytes > uint64(min(e.SmallMax, e.StripeBytes)) || e.Bytes == 0 || !m.Formed() {
		return false
	}
	s := e.Stripe(req.Bucket, req.Key, 0)
	if s.Code.K != 1 || !possible(s.Code) {
		return false
	}
	for i := range s.Code.Pieces() {
		if at := r.c.find.Piece(m, s.ID, i); len(at.Live) > 0 && r.c.local(at.Live[0].Host) {
			return true
		}
	}
	return false
}

// ReadStripes is that of wire.Stripes. It is Busy, before any disk is read, if a coordinator
// serves the request better or no memory is free.
func (r *Reader) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	if !r.suits(req) && !r.hasLocalCopy(req) {
		return nil, errNotDirect
	}
	return r.c.ReadStripes(ctx, req)
}

// suits reports whether some of the request is erasure-coded, and no piece would have to be read
// in parts. For copies there is no hop to save: their coordinator holds one.
func (r *Reader) suits(req wire.ReadRequest) (coded bool) {
	for _, e := range req.Extents {
		stripe := min(e.Bytes, uint64(e.StripeBytes))
		if stripe <= uint64(e.SmallMax) || e.Large.K <= 1 {
			continue
		}
		piece := buffer.Size(ec.NewLayout(e.Large, int(stripe)).PieceBytes())
		if 2*int64(e.Large.Pieces())*piece > r.c.cfg.Memory.Rebuild.Budget() { // bounds rebuildWeight
			return false
		}
		coded = true
	}
	return coded
}

// Close frees the memory. All streams must be closed.
func (r *Reader) Close() {
	r.c.Close(context.Background())
	r.pool.Close()
}

// getPiece reads from one disk, in the way that this process is permitted to.
func (f *fetch) getPiece(ctx context.Context, at topology.Seat, piece, off int, buf *buffer.Buf) error {
	if f.c.direct != nil {
		u := &f.u
		return f.c.direct(ctx, at.Host, wire.PieceRead{
			Bucket: u.owner.Bucket, Key: u.owner.Key, Extent: u.extent, Stripe: uint32(u.stripe.Offset / uint64(u.extent.StripeBytes)),
			Index: uint8(piece), Disk: at.Disk, Epoch: f.m.Epoch, Off: uint32(off), Into: buf,
		}, buf.B)
	}
	host, err := f.c.cfg.Dial(at.Host)
	if err != nil {
		return err
	}
	return host.GetPiece(ctx, wire.PieceRange{
		PieceID: wire.PieceID{Stripe: f.u.stripe.ID, Index: uint8(piece)}, Disk: at.Disk, Epoch: f.m.Epoch, Off: uint32(off),
	}, buf.B)
}

// ReadPiece implements wire.PieceReader for the disks of Config.Local.
func (c *Coordinator) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	const op = "stripe: read piece"
	e := r.Extent
	if e.StripeBytes == 0 || !possible(e.Large) || !possible(e.SmallCode()) || uint64(r.Stripe)*uint64(e.StripeBytes) >= e.Bytes {
		return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("no stripe %d in extent %+v", r.Stripe, e))
	}
	s := e.Stripe(r.Bucket, r.Key, r.Stripe)
	if int(r.Index) >= s.Code.Pieces() || len(dst) == 0 {
		return ashlar.E(op, s.ID.String(), ashlar.Invalid, fmt.Errorf("%d bytes of piece %d of %v", len(dst), r.Index, s.Code))
	}
	m, err := c.formed(op)
	if err != nil {
		return err
	}
	u := unit{stripe: s, piece: r.Index + 1, off: int(r.Off), n: len(dst)}
	if w := c.cache.get(u, m.Epoch); w != nil {
		defer w.release()
		copy(dst, w.parts[0].buf.B)
		return nil
	}
	disks, err := c.cfg.Dial(c.cfg.Local)
	if err != nil {
		return err
	}
	id := wire.PieceID{Stripe: s.ID, Index: r.Index}
	c.fetching.Add(1)
	defer c.fetching.Add(-1)
	err = disks.GetPiece(ctx, wire.PieceRange{PieceID: id, Disk: r.Disk, Epoch: r.Epoch, Off: r.Off}, dst)
	switch {
	case err == nil:
		c.cache.offer(u, m.Epoch, &window{layout: ec.NewLayout(ashlar.Code{K: 1}, u.n), n: u.n, parts: []part{{buf: &buffer.Buf{B: dst}}}})
	case ashlar.Is(err, ashlar.Corrupt), ashlar.Is(err, ashlar.NotFound) && onlyPlace(m, id, r.Disk):
		c.cfg.Missed(Missed{
			PieceID: id, Code: s.Code, StripeBytes: s.Bytes,
			Owner: ashlar.Owner{Bucket: r.Bucket, Key: r.Key, Part: e.Part, Offset: s.Offset},
		})
	}
	return err
}

// onlyPlace reports whether a piece belongs on the disk and is not being moved there.
func onlyPlace(m *topology.Map, id wire.PieceID, disk ashlar.DiskID) bool {
	at := locate.Piece(m, id.Stripe, int(id.Index))
	return !at.Away && len(at.Live) == 1 && at.Live[0].Disk == disk
}
