package wire

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"ashlar"
)

// ListRequest asks what a host's disks hold of the stripes from one id on and before
// another.
type ListRequest struct {
	From, To ashlar.StripeID // To zero: there is no end
	// Max is the most pieces of each disk that are listed, at least ashlar.PiecesMax.
	Max uint32
}

// DiskList is what a disk holds, ascending by stripe. With More, pieces of the last stripe
// and of later ones may be left out.
type DiskList struct {
	Disk   ashlar.DiskID
	More   bool
	Pieces []ListedPiece
}

// ListedPiece is one piece on a disk.
type ListedPiece struct {
	PieceID
	Code    ashlar.Code
	Bytes   uint32 // of the stripe
	Written time.Time
}

// CountRequest asks a host to count the pieces that stripes have.
type CountRequest struct {
	// ID names the count: the first call begins it, and further ones return its progress.
	ID ashlar.ID
	// Parts zero: the host counts the whole cluster, with the help of the others. Else it
	// counts every stripe whose first Bits bits, modulo Parts, are Part.
	Part, Parts uint32
	Bits        uint8
}

// Count says how many stripes have how many pieces. Fields are only ever added.
type Count struct {
	ID    ashlar.ID `json:"id"`
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"` // zero while it runs
	// Done of Ranges ranges of stripes were counted.
	Done   int `json:"ranges_counted"`
	Ranges int `json:"ranges"`
	// Codes counts the stripes by the pieces that are on disks that respond.
	Codes   []CodeCount `json:"codes"`
	Stripes uint64      `json:"stripes"`
	Lacking uint64      `json:"stripes_lacking_pieces"`
	// Of the lacking stripes, AtRisk have just as many pieces as they need, Lost fewer,
	// though an object refers to them. Unknown have fewer, too, but nobody could say
	// whether anything refers to them.
	AtRisk  uint64 `json:"stripes_at_risk"`
	Lost    uint64 `json:"stripes_lost"`
	Unknown uint64 `json:"stripes_lost_or_leftover"`
	// Leftover stripes are in no other number: nothing refers to them, and they are in
	// the trash or have no more pieces than they need. Young ones lack pieces too, and may be under way.
	Leftover uint64 `json:"stripes_leftover"`
	Young    uint64 `json:"stripes_young"`
	// Pieces counts the different pieces, Displaced those that are on another disk than
	// that of their position only.
	Pieces    uint64 `json:"pieces"`
	Displaced uint64 `json:"pieces_displaced"`
	// Objects names the first of those with stripes that are at risk, lost or unknown.
	Objects []CountObject `json:"objects"`
	// Silent hosts did not respond: what their disks hold counts as missing.
	Silent []string `json:"hosts_silent"`
	// RowsChecked: every metadata row was compared with the disks, so stripes without any piece
	// are counted too. RowsError says why not; it is empty in a stored count of version 2.
	RowsChecked bool   `json:"rows_checked"`
	RowsError   string `json:"rows_error,omitempty"`
	// Unnamed stripes, of UnnamedBytes of data, have no row and are not in the trash. They are
	// counted only if RowsChecked. UnnamedStripes has the ids of some.
	Unnamed        uint64   `json:"stripes_unnamed,omitempty"`
	UnnamedBytes   uint64   `json:"unnamed_bytes,omitempty"`
	UnnamedStripes []string `json:"unnamed_stripes,omitempty"`
}

// CodeCount counts the stripes of one code: Have[n] have n pieces.
type CodeCount struct {
	Code string   `json:"code"`
	Have []uint64 `json:"have"`
}

// CountObject is an object with a stripe that has no more pieces than it needs.
type CountObject struct {
	Stripe string `json:"stripe"`
	Object string `json:"object,omitempty"` // bucket/key
	Code   string `json:"code"`
	Pieces int    `json:"pieces"`
	// Away are the disks that may have more pieces of it and do not respond.
	Away []string `json:"disks_away"`
}

// Counter is a host that takes part in counting pieces. A call to a host of the first release is Invalid.
type Counter interface {
	ListPieces(ctx context.Context, req ListRequest) ([]DiskList, error)
	CountStripes(ctx context.Context, req CountRequest) (Count, error)
}

const (
	callList  = "list-pieces"
	callCount = "count-stripes"
	callCheck = "check-stripes"

	listResponseMax  = 64 * ashlar.MiB
	countResponseMax = 4 * ashlar.MiB
	// listedBytesMin and diskListBytesMin are the shortest encodings of a ListedPiece and a DiskList.
	listedBytesMin   = pieceIDBytes + 4
	diskListBytesMin = 18
)

var errNoCounter = errors.New("no such call")

func (c *codec) listRequest(r *ListRequest) {
	c.raw(r.From[:])
	c.raw(r.To[:])
	integer(c, &r.Max)
}

func (c *codec) diskList(l *DiskList) {
	c.raw(l.Disk[:])
	more := uint8(0)
	if l.More {
		more = 1
	}
	integer(c, &more)
	l.More = more != 0
	list(c, &l.Pieces, listedBytesMin, func(p *ListedPiece) {
		c.pieceID(&p.PieceID)
		c.code(&p.Code)
		integer(c, &p.Bytes)
		c.time(&p.Written)
	})
}

func (c *codec) countRequest(r *CountRequest) {
	c.raw(r.ID[:])
	integer(c, &r.Part)
	integer(c, &r.Parts)
	integer(c, &r.Bits)
}

func (h *bytesHandler) list(in *incoming) error {
	counter, ok := h.cfg.Pieces.(Counter)
	if !ok {
		return ashlar.E(in.op, "", ashlar.Invalid, errNoCounter)
	}
	var req ListRequest
	return in.respond(func(c *codec) { c.listRequest(&req) }, func(ctx context.Context) ([]byte, error) {
		lists, err := counter.ListPieces(ctx, req)
		c := &codec{}
		list(c, &lists, diskListBytesMin, c.diskList)
		return c.b, err
	})
}

func (h *bytesHandler) count(in *incoming) error {
	counter, ok := h.cfg.Pieces.(Counter)
	if !ok {
		return ashlar.E(in.op, "", ashlar.Invalid, errNoCounter)
	}
	var req CountRequest
	return in.respond(func(c *codec) { c.countRequest(&req) }, func(ctx context.Context) ([]byte, error) {
		count, err := counter.CountStripes(ctx, req)
		if err != nil {
			return nil, err
		}
		b, err := json.Marshal(count)
		if err != nil {
			return nil, ashlar.E(in.op, "", ashlar.Internal, err)
		}
		return b, nil
	})
}

// ListPieces implements Counter.
func (b *bytesConn) ListPieces(ctx context.Context, req ListRequest) (lists []DiskList, err error) {
	response, err := b.simple(ctx, callList, func(c *codec) { c.listRequest(&req) }, nil, listResponseMax)
	if err == nil {
		err = decode("wire: "+callList, response, func(c *codec) { list(c, &lists, diskListBytesMin, c.diskList) })
	}
	return lists, err
}

// CountStripes implements Counter.
func (b *bytesConn) CountStripes(ctx context.Context, req CountRequest) (count Count, err error) {
	response, err := b.simple(ctx, callCount, func(c *codec) { c.countRequest(&req) }, nil, countResponseMax)
	if err != nil {
		return count, err
	}
	if err := json.Unmarshal(response, &count); err != nil {
		return count, ashlar.E("wire: "+callCount, "host="+b.addr, ashlar.Internal, err)
	}
	return count, nil
}
