package stripe

// The host's side of direct writes (writer.go). It trusts a gateway with nothing but the content of
// the upload whose grant it shows.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

const (
	// skewMax is how far a gateway's clock may be off when an upload begins. The consistency check
	// selects stripes by the time that it gives them.
	skewMax = 10 * time.Second
	// grantSlack extends a grant's life of UploadMax at both ends.
	grantSlack = 10 * time.Minute
	// askCallsMax bounds the calls at once that look for the late pieces of one upload.
	askCallsMax = 16
)

// checkGrant is Denied unless the grant is valid now.
func checkGrant(op string, g *wire.Grant) error {
	e := g.Extent
	switch age := time.Since(g.Began); {
	case !g.Valid() || g.Bucket == ashlar.JournalBucket():
		return ashlar.E(op, g.Key, ashlar.Denied, errors.New("the grant is not that of this upload"))
	case age < -grantSlack || age > UploadMax+grantSlack:
		return ashlar.E(op, g.Key, ashlar.Denied, fmt.Errorf("the grant of %v has expired, or a clock is wrong", g.Began))
	case e.StripeBytes == 0 || !possible(e.Large) || !possible(e.SmallCode()) || e.Bytes > directStripesMax*uint64(e.StripeBytes):
		return ashlar.E(op, g.Key, ashlar.Invalid, fmt.Errorf("impossible extent %+v", e))
	}
	return nil
}

// granted returns stripe n of a checked grant, and its owner. It is Denied if the upload has no such stripe, or
// the stripe no piece of that index.
func granted(op string, g *wire.Grant, n uint32, index uint8) (s ashlar.Stripe, _ ashlar.Owner, _ error) {
	if e := g.Extent; uint64(n)*uint64(e.StripeBytes) < e.Bytes {
		s = e.Stripe(g.Bucket, g.Key, n)
	}
	if int(index) >= s.Code.Pieces() {
		return s, ashlar.Owner{}, ashlar.E(op, g.Key, ashlar.Denied, fmt.Errorf("the upload has no piece %d of stripe %d", index, n))
	}
	return s, ashlar.Owner{Bucket: g.Bucket, Key: g.Key, Part: g.Extent.Part, Offset: s.Offset}, nil
}

// mapOf returns the map. It waits a moment if the caller has a newer one.
func (c *Coordinator) mapOf(ctx context.Context, op string, epoch ashlar.Epoch) (*topology.Map, error) {
	m, err := c.formed(op)
	if err == nil && epoch > m.Epoch {
		if newer := c.newer(ctx, epoch-1); newer != nil {
			m = newer
		}
	}
	return m, err
}

// CreatePiece implements wire.PieceCreator.
func (c *Coordinator) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	const op = "stripe: create piece"
	c.creating.Add(1)
	defer c.creating.Add(-1)
	if err := checkGrant(op, &p.Grant); err != nil {
		return err
	}
	s, owner, err := granted(op, &p.Grant, p.Stripe, p.Index)
	if err != nil {
		return err
	}
	if want := ec.LayoutOf(s).PieceBytes(); len(p.Data) != want {
		return ashlar.E(op, s.ID.String(), ashlar.Invalid, fmt.Errorf("a piece of %d bytes, not %d", len(p.Data), want))
	}
	m, at, epoch, err := c.route(ctx, op, s, p)
	if err != nil {
		return err
	}
	disks, err := c.cfg.Dial(at.Host)
	if err != nil {
		return ashlar.E(op, "host="+at.Host.String(), ashlar.Unavailable, err)
	}
	id := wire.PieceID{Stripe: s.ID, Index: p.Index}
	if has, err := disks.HasPieces(ctx, at.Disk, []wire.PieceID{id}); err != nil || has[0] {
		return err
	}
	written := p.Written
	if age := time.Since(written); age < -skewMax || age > c.cfg.PieceTimeout+skewMax {
		written = time.Now() // a false age would hide the piece from the checks and the orphan search
	}
	group, _ := m.Group(s.ID)
	return disks.PutPiece(ctx, &wire.Piece{
		PieceID: id, Disk: at.Disk, Epoch: epoch, Group: group, Code: s.Code, StripeBytes: s.Bytes,
		Owner: owner, Written: written, Data: p.Data, Sum: p.Sum, Unawaited: p.Unawaited,
	})
}

// route returns where a piece goes, and the epoch of the map that decided so.
func (c *Coordinator) route(ctx context.Context, op string, s ashlar.Stripe, p *wire.NewPiece) (m *topology.Map, at topology.Seat, epoch ashlar.Epoch, err error) {
	if p.Route == wire.RouteLocal {
		m, err = c.formed(op)
	} else {
		m, err = c.mapOf(ctx, op, p.Epoch)
	}
	if err != nil {
		return nil, at, 0, err
	}
	at, epoch = m.Seat(s.ID, int(p.Index)), m.Epoch
	disk, n := m.DiskByID(p.Disk)
	switch {
	case p.Route != wire.RouteLocal && m.Epoch < p.Epoch:
		return nil, at, 0, ashlar.E(op, "", ashlar.Unavailable, errors.New("this host's map is older than the gateway's"))
	case p.Route == wire.RouteToPosition:
	case disk != nil && disk.Drain && at.Disk != p.Disk && m.Emptied()[n]:
		return nil, at, 0, ashlar.E(op, p.Disk.String(), ashlar.Unavailable, errors.New("the disk is drained"))
	case p.Route == wire.RouteLocal && m.Epoch > p.Epoch && disk != nil && disk.State != topology.DiskUp:
		return nil, at, 0, ashlar.E(op, p.Disk.String(), ashlar.Unavailable, errNotUp)
	case p.Route == wire.RouteLocal:
		at, epoch = topology.Seat{Host: c.cfg.Local, Disk: p.Disk, Live: true}, p.Epoch
	case p.Route == wire.RouteToDisk && disk != nil:
		at = locate.Disk(m, n)
	default:
		return nil, at, 0, ashlar.E(op, p.Disk.String(), ashlar.Invalid, fmt.Errorf("no route %d to the disk", p.Route))
	}
	if !at.Live {
		return nil, at, 0, ashlar.E(op, at.Disk.String(), ashlar.Unavailable, errNotUp)
	}
	return m, at, epoch, nil
}

// ReportUpload implements wire.PieceCreator.
func (c *Coordinator) ReportUpload(ctx context.Context, r *wire.UploadReport) error {
	const op = "stripe: report upload"
	if err := checkGrant(op, &r.Grant); err != nil {
		return err
	}
	m, err := c.formed(op)
	if err != nil {
		return err
	}
	first, _, err := granted(op, &r.Grant, 0, 0)
	if err != nil {
		return err
	}
	switch r.State {
	case wire.UploadBegins:
		if r.Epoch != m.Epoch || time.Since(r.Grant.Began).Abs() > skewMax || weight(first.Code, int(first.Bytes)) > c.cfg.Memory.Write.Budget() {
			return ashlar.E(op, r.Grant.Key, ashlar.Busy, errors.New("the upload is left to a coordinator"))
		}
		return nil
	case wire.UploadStored:
		return c.takeOver(ctx, op, m, r)
	case wire.UploadAborted:
		return c.discard(op, m, r)
	}
	return ashlar.E(op, r.Grant.Key, ashlar.Invalid, fmt.Errorf("unknown state %d", r.State))
}

// takeOver does for a stored upload what its coordinator would. The missing pieces of old stripes are queued
// durably, because the consistency check after a crash finds only those of recent stripes.
func (c *Coordinator) takeOver(ctx context.Context, op string, m *topology.Map, r *wire.UploadReport) error {
	g := &r.Grant
	for s := range g.Extent.Stripes(g.Bucket, g.Key, 0, g.Extent.Bytes) {
		if m.Epoch >= r.Epoch && retired(m, s, g.Extent.Table) {
			return ashlar.E(op, g.Key, ashlar.Stale, errRetired)
		}
	}
	handedOff := map[uint32]locate.HandedOff{}
	for _, p := range r.Pieces {
		if p.State == wire.PieceHandedOff && p.Disk != (ashlar.DiskID{}) {
			handedOff[p.Stripe] = handedOff[p.Stripe].With(int(p.Index), p.Disk)
		}
	}
	var inFlight []Missed
	for _, p := range r.Pieces {
		s, owner, err := granted(op, g, p.Stripe, p.Index)
		if err != nil {
			return err
		}
		miss := Missed{PieceID: wire.PieceID{Stripe: s.ID, Index: p.Index}, Code: s.Code, StripeBytes: s.Bytes, Owner: owner, Written: p.Written, HandedOff: handedOff[p.Stripe]}
		if p.Written.Before(g.Began.Add(-skewMax)) || time.Until(p.Written) > skewMax {
			miss.Written = time.Now() // repair drops an old stripe that has no row yet
		}
		switch p.State {
		case wire.PieceInFlight:
			inFlight = append(inFlight, miss)
		case wire.PieceHandedOff:
			c.cfg.HandedOff(miss)
		default:
			c.cfg.Missed(miss)
		}
	}
	if len(inFlight) > 0 && !c.background(func() { c.await(inFlight) }) {
		return ashlar.E(op, g.Key, ashlar.Unavailable, errClosing)
	}
	// A closed repair queue drops new entries, and it closes after the coordinator. So the pieces were queued if the
	// coordinator is still open afterwards.
	if len(r.Pieces) > len(inFlight) && c.closing() {
		return ashlar.E(op, g.Key, ashlar.Unavailable, errClosing)
	}
	if !slices.ContainsFunc(r.Pieces, c.needsFlush) {
		return nil
	}
	if err := c.cfg.FlushMissed(ctx); err != nil {
		return ashlar.E(op, g.Key, ashlar.Unavailable, err)
	}
	return nil
}

// needsFlush reports whether a host must queue the piece durably before it accepts the report.
func (c *Coordinator) needsFlush(p wire.ReportedPiece) bool {
	return p.State != wire.PieceInFlight && c.isOld(p.Written)
}

// await reports the pieces that are not at their positions after StragglerTimeout. Most are at the
// first look, so that a host that stops seldom waits for the second.
func (c *Coordinator) await(pieces []Missed) {
	began, limit := time.Now(), c.cfg.StragglerTimeout
	for _, after := range [2]time.Duration{limit / 20, limit} {
		if len(pieces) > 0 && ashlar.Sleep(c.ctx, after-time.Since(began)) == nil {
			pieces = c.absent(pieces, limit/5)
		}
	}
	for _, p := range pieces {
		c.cfg.Missed(p)
	}
}

// absent returns the pieces whose positions do not confirm them in time.
func (c *Coordinator) absent(pieces []Missed, timeout time.Duration) (left []Missed) {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	m, present := c.cfg.Maps(), make([]bool, len(pieces))
	var queries []peer.Query[int]
	for i, p := range pieces {
		if at := m.Seat(p.Stripe, int(p.Index)); at.Live {
			queries = append(queries, peer.Query[int]{PieceID: p.PieceID, At: at, For: i})
		}
	}
	peer.Ask(ctx, c.cfg.Dial, askCallsMax, timeout, queries, func(q peer.Query[int], has bool) { present[q.For] = has })
	for i, p := range pieces {
		if !present[i] {
			left = append(left, p)
		}
	}
	return left
}

// discard deletes an aborted upload in the background. A piece on a handoff disk goes only with its stripe.
func (c *Coordinator) discard(op string, m *topology.Map, r *wire.UploadReport) error {
	strays := map[uint32][]stray{}
	for _, p := range r.Pieces {
		if _, _, err := granted(op, &r.Grant, p.Stripe, p.Index); err != nil {
			return err
		}
		if disk, n := m.DiskByID(p.Disk); disk != nil {
			strays[p.Stripe] = append(strays[p.Stripe], stray{p.Index, locate.Disk(m, n)})
		}
	}
	g, begun := r.Grant, uint64(r.Stripes)*uint64(r.Grant.Extent.StripeBytes)
	started := c.background(func() {
		var call deletion
		for s := range g.Extent.Stripes(g.Bucket, g.Key, 0, begun) {
			c.deleteFailed(s, strays[uint32(s.Offset/uint64(g.Extent.StripeBytes))], &call)
		}
	})
	if !started {
		return ashlar.E(op, g.Key, ashlar.Unavailable, errClosing)
	}
	return nil
}
