package stripe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

var (
	errNotFormed = errors.New("the cluster is not formed yet")
	errClosing   = errors.New("the host is stopping")
	errAborted   = errors.New("the upload was aborted")
	errTooLong   = errors.New("the request body exceeded its time limit")
	errNotUp     = errors.New("the disk is not up")
	errLate      = errors.New("the disk was too late for the others")
)

// WriteStripes stores the body; see wire.Stripes.
func (c *Coordinator) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	m, err := c.formed("stripe: write")
	if err != nil {
		return ashlar.Extent{}, err
	}
	m, class := c.class(ctx, m, req)
	return c.newUpload(ctx, m, class, req, body).run(ctx)
}

// newUpload decides how a body is cut and coded.
func (c *Coordinator) newUpload(ctx context.Context, m *topology.Map, class topology.Class, req wire.WriteRequest, body io.Reader) *upload {
	u := &upload{
		class:   class,
		c:       c,
		rec:     wire.RecorderOf(ctx),
		req:     req,
		memory:  c.cfg.Memory.Write,
		verdict: make(chan struct{}),
		ext: ashlar.Extent{
			Write:       ashlar.NewWriteID(),
			Part:        req.Part,
			StripeBytes: class.StripeBytes,
			SmallMax:    class.SmallMax,
			Large:       class.Large,
			Small:       class.Small,
		},
	}
	if req.Bytes >= 0 && req.Bytes <= wire.BriefBytesMax {
		u.memory = c.cfg.Memory.BriefWrite
	}
	u.fitMemory()
	u.allowForTags()
	u.allowForShrinking()
	if m.Settings.WideCells && u.ext.Large.K > 1 {
		u.ext = u.ext.WithWideCells()
	}
	u.body = &source{r: body, got: &u.receiving.bytes}
	u.receiving.compressed = req.Bytes < 0 && req.Expected > 0
	u.receiving.limit = req.Pace.LimitBytesPerSecond
	u.interrupt, _ = body.(wire.Interrupter)
	if req.Bytes >= 0 {
		u.setLength(uint64(req.Bytes))
	}
	return u
}

// run stores the body.
func (u *upload) run(ctx context.Context) (_ ashlar.Extent, err error) {
	const op = "stripe: write"
	ctx, cancel := context.WithTimeoutCause(ctx, UploadMax, errTooLong)
	defer cancel()
	defer u.fitSpeed(ctx)()
	u.c.uploads.add(u)
	if u.req.Bytes >= 0 {
		err = u.known(ctx)
	} else {
		err = u.unknown(ctx)
	}
	if u.c.uploads.remove(u) && err != nil {
		err = errCrawls
	}
	if err == nil {
		err = u.settle(ctx, 0)
	}
	if err == nil {
		err = u.foundSpace(ctx)
	}
	if err == nil {
		err = u.stillPlaceable()
	}
	if err == nil && u.direct != nil {
		err = u.direct.stored(ctx, u.flights)
	}
	if err == nil && ctx.Err() != nil { // whoever counts on UploadMax may be at work already
		err = ashlar.E(op, fmt.Sprintf("write=%x", uint64(u.ext.Write)), ashlar.Unavailable, context.Cause(ctx))
	}
	u.finish(err == nil)
	if err == nil && u.direct == nil {
		err = u.flushOldMisses(ctx)
	}
	if err != nil {
		return ashlar.Extent{}, err
	}
	if u.ext.Bytes <= uint64(u.ext.SmallMax) { // copies have no cells, so every release may read them
		u.ext.Small = u.ext.SmallCode()
	}
	return u.ext, nil
}

// upload is one WriteStripes under way. It belongs to the caller's goroutine.
type upload struct {
	c     *Coordinator
	rec   *wire.Recorder // nil if nobody watches
	req   wire.WriteRequest
	class topology.Class
	ext   ashlar.Extent
	body  *source
	need  int // durable pieces of each stripe; 0: as req says

	direct *directUpload // nil on a host

	memory    *buffer.Share
	interrupt wire.Interrupter // of the body; nil if it has none
	receiving receiving
	slowIn    *bucketUploads // nil unless the body was found to be slow

	flights []*flight // all that were started, in order
	settled int       // flights[:settled] have their quorum
	// verdict is closed by finish: only then do flights report what they missed.
	verdict chan struct{}
	kept    bool // written before verdict is closed
}

// pieceBytesMax is the longest piece that a disk stores.
const pieceBytesMax = 32 * ashlar.MiB

// fitMemory halves the extent's stripe size until a stripe fits the memory of this host.
func (u *upload) fitMemory() {
	e := &u.ext
	for e.StripeBytes > wire.BriefBytesMax && u.stripeMemory() > u.c.cfg.Memory.Write.Budget() {
		u.shorten(e.StripeBytes / 2)
	}
}

// shorten lowers the extent's stripe size.
func (u *upload) shorten(stripeBytes uint32) {
	e := &u.ext
	if stripeBytes <= e.SmallMax && e.SmallMax < e.StripeBytes {
		e.SmallMax = stripeBytes / 2 // full stripes keep the code of large objects
	}
	e.StripeBytes = stripeBytes
}

// stripeMemory returns the most memory that a stripe of the upload leases.
func (u *upload) stripeMemory() int64 {
	e, size := u.ext, int(u.ext.StripeBytes)
	if u.req.Bytes < 0 {
		size = u.gatherBytes()
		return max(weight(e.Large, size), weight(e.SmallCode(), size)) + buffer.Size(size)
	}
	if size = int(min(int64(size), max(u.req.Bytes, 1))); size <= int(e.SmallMax) {
		return weight(e.SmallCode(), size)
	}
	return max(weight(e.Large, size), weight(e.SmallCode(), max(int(e.SmallMax), 1)))
}

// allowForTags widens the extent's limits by what encryption adds, so that the body is cut
// where its content would be. A limit stays if memory or disks could not take more.
func (u *upload) allowForTags() {
	widen := func(limit *uint32, code ashlar.Code) {
		wide := u.req.WithTags(uint64(*limit))
		need := weight(code, int(wide))
		if u.req.Bytes < 0 {
			need += buffer.Size(int(wide))
		}
		if need <= u.c.cfg.Memory.Write.Budget() && ec.NewLayout(code, int(wide)).PieceBytes() <= pieceBytesMax {
			*limit = uint32(wide)
		}
	}
	if u.ext.SmallMax < u.ext.StripeBytes { // else all stripes are small, and must remain so
		widen(&u.ext.StripeBytes, u.ext.Large)
		widen(&u.ext.SmallMax, u.ext.Small)
	}
}

// allowForShrinking lowers the limit for copies if the body would exceed it without compression.
// Otherwise three copies of what is left could take more space than the erasure code of all of it.
// Below a quarter of the limit they cannot, and they save requests to the disks.
func (u *upload) allowForShrinking() {
	if e := &u.ext; u.req.Expected > int64(e.SmallMax) && e.SmallMax < e.StripeBytes {
		e.SmallMax /= 4
	}
}

// known stores a body whose length was announced.
func (u *upload) known(ctx context.Context) error {
	for n := uint32(0); uint64(n)*uint64(u.ext.StripeBytes) < u.ext.Bytes; n++ {
		s := u.ext.Stripe(u.req.Bucket, u.req.Key, n)
		if err := u.stripe(ctx, s, u.body); err != nil {
			return err
		}
	}
	return u.body.end(u.ext.Bytes)
}

// stripe leases memory for one stripe and sends it.
func (u *upload) stripe(ctx context.Context, s ashlar.Stripe, from *source) error {
	lease, err := u.lease(ctx, weight(s.Code, int(s.Bytes)))
	if err != nil {
		return err
	}
	defer lease.Close()
	return u.send(ctx, s, from, lease)
}

// lease waits for a place among the stripes under way, then for memory.
func (u *upload) lease(ctx context.Context, bytes int64) (lease *buffer.Lease, err error) {
	if err := u.settle(ctx, flightsMax-1); err != nil {
		return nil, err
	}
	tell := u.rec.Begin(wire.Step{Kind: wire.StepMemory, Host: u.c.cfg.Local})
	if u.receiving.turn, err = u.awaitTurn(ctx, bytes); err == nil {
		lease, err = u.c.leaseOrHurry(ctx, u.memory, bytes)
	}
	tell.End(err)
	if err == nil {
		u.receiving.begin(time.Now())
	}
	return lease, err
}

// weight is the memory that a stripe's pieces need.
func weight(code ashlar.Code, bytes int) int64 {
	n := code.Pieces()
	if code.K == 1 {
		n = 1 // all copies are sent from the same bytes
	}
	return int64(n) * buffer.Size(ec.NewLayout(code, bytes).PieceBytes())
}

// send reads one stripe from the body into its pieces and starts their flight.
func (u *upload) send(ctx context.Context, s ashlar.Stripe, from *source, lease *buffer.Lease) error {
	m, p, err := u.prepare(s, lease)
	if err != nil {
		return err
	}
	defer p.release()
	err = p.read(from)
	u.receiving.end()
	if err != nil {
		return err
	}
	return u.launch(ctx, m, p)
}

// prepare returns empty pieces for a stripe that can be stored, and the map that says so.
func (u *upload) prepare(s ashlar.Stripe, lease *buffer.Lease) (*topology.Map, *pieces, error) {
	m, err := u.c.formed("stripe: write")
	if err != nil {
		return nil, nil, err
	}
	if err := u.placeable(m, s); err != nil {
		return nil, nil, err
	}
	if err := canReach(m, s, u.req.Ack.Pieces(s.Code)); err != nil {
		return nil, nil, err
	}
	p, err := newPieces(s, lease)
	if err != nil {
		return nil, nil, err
	}
	for i := 0; i < len(p.views) && s.Code.K > 1; i++ {
		p.unsummed[i] = u.c.inProcess(m.Seat(s.ID, i))
	}
	return m, p, nil
}

// launch starts the flight of filled pieces.
func (u *upload) launch(ctx context.Context, m *topology.Map, p *pieces) error {
	s := p.stripe
	if err := ctx.Err(); err != nil {
		return ashlar.E("stripe: write", s.ID.String(), ashlar.Unavailable, context.Cause(ctx))
	}
	if u.direct != nil {
		u.direct = u.direct.withExtent(u.ext)
	}
	f, err := u.c.launch(m, s, ashlar.Owner{Bucket: u.req.Bucket, Key: u.req.Key, Part: u.req.Part, Offset: s.Offset}, p, u)
	if err != nil {
		return err
	}
	u.flights = append(u.flights, f)
	return nil
}

// settle waits until at most open flights still await their quorum.
func (u *upload) settle(ctx context.Context, open int) error {
	for len(u.flights)-u.settled > open {
		f := u.flights[u.settled]
		select {
		case err := <-f.quorum:
			if err != nil {
				return err
			}
			u.settled++
		case <-ctx.Done():
			return ashlar.E("stripe: write", f.stripe.ID.String(), ashlar.Unavailable, context.Cause(ctx))
		}
	}
	return nil
}

// finish tells the flights whether the upload stands. If it does not, what they
// stored is taken away once they have settled.
func (u *upload) finish(kept bool) {
	u.kept = kept
	close(u.verdict)
	if kept || len(u.flights) == 0 {
		return
	}
	for _, f := range u.flights {
		f.cancel(errAborted)
	}
	started := u.c.background(func() {
		for _, f := range u.flights {
			<-f.done
		}
		if u.direct != nil {
			u.direct.abort(u.flights)
			return
		}
		var call deletion
		for _, f := range u.flights {
			u.c.deleteFailed(f.stripe, f.strays, &call)
		}
	})
	if !started {
		u.c.cfg.Log.Warn("stripe: pieces of a failed upload are left over", "write", u.ext.Write, "error", errClosing)
	}
}

// isOld reports whether the deadline for the pieces of a stripe has passed.
func (c *Coordinator) isOld(written time.Time) bool { return time.Since(written) > c.cfg.PieceTimeout }

// flushOldMisses waits until the pieces that the early stripes of a long upload lack are queued durably. The
// consistency check after a crash finds only those of recent stripes. It must follow finish, which lets the
// flights report. So if it fails, the orphan search frees the upload.
func (u *upload) flushOldMisses(ctx context.Context) error {
	if len(u.flights) == 0 || !u.c.isOld(u.flights[0].written) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, u.c.cfg.PieceTimeout)
	defer cancel()
	missed := false
	for _, f := range u.flights {
		if !u.c.isOld(f.written) {
			break
		}
		select {
		case <-f.done: // its deadline has passed, so it only has to report
			missed = missed || f.count(atPosition) < len(f.states)
		case <-ctx.Done():
			return notQueued(context.Cause(ctx))
		}
	}
	if !missed {
		return nil
	}
	if err := u.c.cfg.FlushMissed(ctx); err != nil {
		return notQueued(err)
	}
	return nil
}

// notQueued keeps the cause as text: the timeout of a flush is not the caller's.
func notQueued(cause error) error {
	return ashlar.E("stripe: queue missing pieces", "", ashlar.Unavailable, errors.New(cause.Error()))
}

// stands waits for the verdict on the upload, or for the coordinator's end.
func (u *upload) stands() bool {
	select {
	case <-u.verdict:
	case <-u.c.ctx.Done():
		select {
		case <-u.verdict:
		default:
			return false
		}
	}
	return u.kept
}

// pieces are the buffers of one stripe on its way to the disks.
type pieces struct {
	stripe ashlar.Stripe
	layout ec.Layout
	coder  *ec.Coder
	bufs   []*buffer.Buf // one for each piece; the same one for all copies
	views  [][]byte      // the pieces' bytes: data, then parity
	sums   []uint32      // CRC-32C of each view
	// unsummed are the pieces whose position is in this process: nobody would verify their sums.
	unsummed [ashlar.PiecesMax]bool
}

func newPieces(s ashlar.Stripe, lease *buffer.Lease) (*pieces, error) {
	coder, err := ec.For(s.Code)
	if err != nil {
		return nil, err
	}
	n := s.Code.Pieces()
	p := &pieces{
		stripe: s, coder: coder, layout: ec.LayoutOf(s),
		bufs: make([]*buffer.Buf, 0, n), views: make([][]byte, n), sums: make([]uint32, n),
	}
	for i := range n {
		if i > 0 && s.Code.K == 1 {
			p.bufs = append(p.bufs, p.bufs[0].Retain())
		} else {
			b, err := lease.Get(p.layout.PieceBytes())
			if err != nil {
				p.release()
				return nil, err
			}
			p.bufs = append(p.bufs, b)
		}
		p.views[i] = p.bufs[i].B
	}
	return p, nil
}

// release drops one holder of every buffer.
func (p *pieces) release() {
	for _, b := range p.bufs {
		b.Release()
	}
}

// read fills the data pieces from the body, and encodes and sums each row while
// it is hot. The body's own errors are returned as they are.
func (p *pieces) read(from *source) error {
	got, err := p.fill(from)
	return short(err, p.stripe.Offset+uint64(got))
}

// fill is read for a body that may end early: then it returns how much it got, and io.EOF.
func (p *pieces) fill(from *source) (int, error) {
	for off := 0; off < p.layout.Bytes(); {
		row := p.layout.Row(off)
		end := min(row.Hi*int(p.stripe.Code.K), p.layout.Bytes())
		for s := range p.layout.Spans(off, end-off) {
			if got, err := from.fill(p.views[s.Piece][s.Off : s.Off+s.Bytes]); err != nil {
				return s.At + got, err
			}
		}
		if err := p.encode(row.Lo, row.Hi); err != nil {
			return end, err
		}
		off = end
	}
	return p.layout.Bytes(), nil
}

func (p *pieces) encode(lo, hi int) error {
	if hi == p.layout.PieceBytes() {
		for s := range p.layout.Spans(p.layout.Bytes(), p.layout.Capacity()-p.layout.Bytes()) {
			clear(p.views[s.Piece][s.Off : s.Off+s.Bytes])
		}
	}
	if p.stripe.Code.K == 1 {
		p.sums[0] = ec.Sum(p.sums[0], p.views[0][lo:hi])
		for i := range p.sums[1:] {
			p.sums[1+i] = p.sums[0]
		}
		return nil
	}
	if err := p.coder.Encode(p.views, lo, hi); err != nil {
		return err
	}
	for i, v := range p.views {
		if !p.unsummed[i] {
			p.sums[i] = ec.Sum(p.sums[i], v[lo:hi])
		}
	}
	return nil
}
