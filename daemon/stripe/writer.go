package stripe

// Direct writes. A gateway runs the write side of a coordinator itself (Writer) and sends each piece
// to its host (create.go), so that no byte takes a detour. What a gateway may not do, or would forget
// when it dies, it leaves to a host:
//
//	before the body    a host confirms the gateway's map and clock; otherwise a coordinator writes
//	a piece fails      another host relays it, with its own map and links
//	before the return  a host is told of every piece that is not known to be at its position
//	the upload fails   a host deletes it

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// directStripesMax bounds the stripes of a direct write, so that one report holds all pieces.
	directStripesMax = 2048
	// A body must exceed 1/directFraction of a stripe. For a shorter one, the two reports cost more than a
	// direct write saves.
	directFraction = 64
	// reportTimeout is what one host has to accept a report, reportHostsMax how many are asked.
	reportTimeout  = 2 * time.Second
	reportHostsMax = 4
	// silentAfter is the age from which a call ends if its host cannot be reached.
	silentAfter = 2 * time.Second
	// directPause is how long coordinators write after a host did what the gateway could not.
	directPause = 10 * time.Second
)

// Hosts is how a Writer reaches the hosts; *client.Hosts has it.
type Hosts interface {
	// Creator must not block.
	Creator(ashlar.HostID) (wire.PieceCreator, error)
	// Lags reports whether recent calls were late or failed.
	Lags(ashlar.HostID) bool
	// Silent is asked while a call is overdue. It reports whether the host cannot be reached.
	Silent(ashlar.HostID) bool
}

// Writer writes erasure-coded stripes in a process that has no disks. It is safe for concurrent use.
type Writer struct {
	c     *Coordinator
	hosts Hosts
	pool  *buffer.Pool
	// admitted reserves the memory of one stripe for each upload, up to half of all memory. So an upload may
	// wait for pieces in flight, but never for the slow client of another upload.
	admitted *semaphore.Weighted
	paused   atomic.Pointer[time.Time] // since when
}

// NewWriter returns a writer whose buffers take at most so many bytes.
func NewWriter(maps func() *topology.Map, hosts Hosts, bytes int64) *Writer {
	pool := buffer.NewPool()
	share := pool.Share(bytes)
	c := New(Config{Maps: maps, Memory: &Memory{Write: share, BriefWrite: share}})
	return &Writer{c: c, hosts: hosts, pool: pool, admitted: semaphore.NewWeighted(bytes / 2)}
}

// Close waits a moment for pieces in flight, and frees the memory. All writes must have returned.
func (w *Writer) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), w.c.cfg.StragglerTimeout)
	defer cancel()
	w.c.Close(ctx)
	w.pool.Close()
}

// TryWrite is WriteStripes of wire.Stripes. If it does not accept the request it has not touched
// the body, and the caller uses a coordinator.
func (w *Writer) TryWrite(ctx context.Context, req wire.WriteRequest, body io.Reader) (_ ashlar.Extent, accepted bool, _ error) {
	m := w.c.cfg.Maps()
	length, grant := req.Bytes, wire.NewGrant
	if length < 0 && m.Formed() {
		length, grant = req.Expected, wire.NewOpenGrant
	}
	if !m.Formed() || length <= 0 || req.Epoch > m.Epoch {
		return ashlar.Extent{}, false, nil
	}
	class, _ := m.Class(req.Class)
	if length <= int64(req.WithTags(uint64(class.SmallMax))) || !w.usable(m) {
		return ashlar.Extent{}, false, nil
	}
	u := w.c.newUpload(ctx, m, class, req, body)
	u.setLength(uint64(length))
	memory := u.stripeMemory()
	if !u.suitsGateway(m) || !w.admitted.TryAcquire(memory) {
		return ashlar.Extent{}, false, nil
	}
	defer w.admitted.Release(memory)
	u.direct = &directUpload{w: w, grant: grant(req.Bucket, req.Key, u.ext)}
	u.ext = u.direct.grant.Extent
	if u.direct.report(ctx, wire.UploadReport{State: wire.UploadBegins, Epoch: m.Epoch}, 1, reportTimeout) != nil {
		return ashlar.Extent{}, false, nil
	}
	tell := u.rec.Begin(wire.Step{Kind: wire.StepBody})
	ext, err := u.run(ctx)
	tell.End(err)
	return ext, true, err
}

// usable reports whether the cluster is in a state for direct writes. A single host has no detour
// to save, and would receive the parity too.
func (w *Writer) usable(m *topology.Map) bool {
	if since := w.paused.Load(); since != nil && time.Since(*since) < directPause {
		return false
	}
	up := 0
	for i := range m.Hosts {
		if h := &m.Hosts[i]; h.State == topology.HostUp {
			up++
			if w.hosts.Lags(h.ID) {
				return false
			}
		}
	}
	return up > 1
}

// suitsGateway reports whether the upload is erasure-coded in stripes of the usual size, and can begin.
func (u *upload) suitsGateway(m *topology.Map) bool {
	e := u.ext
	s := e.Stripe(u.req.Bucket, u.req.Key, 0)
	return s.Code.K > 1 && e.StripeBytes >= u.class.StripeBytes &&
		e.Bytes > uint64(e.StripeBytes/directFraction) && uint64(u.req.BytesMax()) <= directStripesMax*uint64(e.StripeBytes) &&
		canReach(m, s, u.req.Ack.Pieces(s.Code)) == nil
}

// directUpload is the part of an upload that only a gateway has.
type directUpload struct {
	w     *Writer
	grant *wire.Grant
}

// withExtent returns the upload with the extent as far as it is known now. Flights under way keep theirs.
func (d *directUpload) withExtent(e ashlar.Extent) *directUpload {
	grant := *d.grant
	grant.Extent = e
	return &directUpload{w: d.w, grant: &grant}
}

// helpers returns the hosts that are up, in the order in which this upload asks them.
func (d *directUpload) helpers() []ashlar.HostID {
	var prompt, lagging []ashlar.HostID
	all := d.w.c.cfg.Maps().Hosts
	for i := range all {
		switch h := &all[(uint64(i)+uint64(d.grant.Extent.Write>>1))%uint64(len(all))]; {
		case h.State != topology.HostUp:
		case d.w.hosts.Lags(h.ID):
			lagging = append(lagging, h.ID)
		default:
			prompt = append(prompt, h.ID)
		}
	}
	return append(prompt, lagging...)
}

// reporters returns the helpers in the order in which they get a report. The upload waits for its reports, so the
// first is in this zone if possible. The others keep their order, in case that entire zone fails.
func (d *directUpload) reporters() []ashlar.HostID {
	hosts, m := d.helpers(), d.w.c.cfg.Maps()
	near := slices.IndexFunc(hosts, func(h ashlar.HostID) bool {
		return d.w.c.distanceTo(m, h) < otherZone && !d.w.hosts.Lags(h)
	})
	if near > 0 {
		first := hosts[near]
		hosts = slices.Insert(slices.Delete(hosts, near, near+1), 0, first)
	}
	return hosts
}

func (d *directUpload) number(offset uint64) uint32 {
	return uint32(offset / uint64(d.grant.Extent.StripeBytes))
}

// create stores a piece. If its host fails or rejects it, the cause may be this gateway's link or
// map, so another host tries.
func (d *directUpload) create(ctx context.Context, at topology.Seat, p *wire.Piece, handoff bool) error {
	piece := &wire.NewPiece{
		Grant: *d.grant, Stripe: d.number(p.Owner.Offset), Index: p.Index, Disk: p.Disk, Epoch: p.Epoch,
		Written: p.Written, Data: p.Data, Sum: p.Sum, Unawaited: p.Unawaited,
	}
	err := d.send(ctx, at.Host, piece)
	if err == nil || ctx.Err() != nil || ashlar.Is(err, ashlar.Full) || ashlar.Is(err, ashlar.Corrupt) {
		return err
	}
	others := slices.DeleteFunc(d.helpers(), func(h ashlar.HostID) bool { return h == at.Host })
	if len(others) == 0 {
		return err
	}
	piece.Route = wire.RouteToPosition
	if handoff {
		piece.Route = wire.RouteToDisk
	}
	switch relayed := d.send(ctx, others[int(p.Index)%min(len(others), 2)], piece); {
	case relayed == nil:
		d.w.paused.Store(new(time.Now()))
		return nil
	case ashlar.Is(relayed, ashlar.Full):
		return relayed
	}
	return err
}

// send calls CreatePiece, and cancels the call if the host turns out to be unreachable.
func (d *directUpload) send(ctx context.Context, to ashlar.HostID, p *wire.NewPiece) error {
	host, err := d.w.hosts.Creator(to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(silentAfter, func() { // ends with ctx
		for ctx.Err() == nil && !d.w.hosts.Silent(to) {
			_ = ashlar.Sleep(ctx, silentAfter/4)
		}
		cancel()
	})
	defer timer.Stop()
	return host.CreatePiece(ctx, p)
}

// report tells one host after another, until one has accepted, or knows that the upload is obsolete.
func (d *directUpload) report(ctx context.Context, r wire.UploadReport, hostsMax int, timeout time.Duration) error {
	r.Grant = *d.grant
	err := errors.New("no host is up")
	hosts := d.reporters()
	for i := 0; i < min(len(hosts), hostsMax) && err != nil && !ashlar.Is(err, ashlar.Stale) && ctx.Err() == nil; i++ {
		var host wire.PieceCreator
		if host, err = d.w.hosts.Creator(hosts[i]); err == nil {
			call, cancel := context.WithTimeout(ctx, timeout)
			err = host.ReportUpload(call, &r)
			cancel()
		}
	}
	if err != nil { // as text: a host's timeout is not the caller's
		return ashlar.E("stripe: report upload", "", ashlar.Unavailable, errors.New(err.Error()))
	}
	return nil
}

// stored hands the upload over to a host. From then on the gateway may die.
func (d *directUpload) stored(ctx context.Context, flights []*flight) error {
	r := wire.UploadReport{State: wire.UploadStored, Epoch: d.w.c.cfg.Maps().Epoch, Stripes: uint32(len(flights))}
	for n, f := range flights {
		for i, p := range *f.published.Load() {
			piece := wire.ReportedPiece{Stripe: uint32(n), Index: uint8(i), Written: f.written}
			switch {
			case p.atPosition:
				continue
			case p.stored:
				piece.State, piece.Disk = wire.PieceHandedOff, p.storedOn
			case p.calls > 0:
				piece.State = wire.PieceInFlight
			}
			r.Pieces = append(r.Pieces, piece)
		}
	}
	err := d.report(ctx, r, reportHostsMax, reportTimeout)
	if err == nil || !slices.ContainsFunc(r.Pieces, d.w.c.needsFlush) {
		return err
	}
	// No host has flushed its repair queue promptly. A slow state disk gets as long as a data disk.
	return d.report(ctx, r, reportHostsMax, d.w.c.cfg.PieceTimeout)
}

// abort has a host delete what the flights, which have ended, may have stored. The orphan search
// frees what it cannot.
func (d *directUpload) abort(flights []*flight) {
	r := wire.UploadReport{State: wire.UploadAborted, Epoch: d.w.c.cfg.Maps().Epoch, Stripes: uint32(len(flights))}
	for n, f := range flights {
		for _, s := range f.strays {
			r.Pieces = append(r.Pieces, wire.ReportedPiece{Stripe: uint32(n), Index: s.index, State: wire.PieceHandedOff, Disk: s.at.Disk})
		}
	}
	_ = d.report(d.w.c.ctx, r, reportHostsMax, reportTimeout)
}
