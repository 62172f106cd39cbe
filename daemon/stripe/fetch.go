package stripe

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

// asked is the state of one piece in a fetch.
type asked uint8

const (
	idle    asked = iota // may be asked
	flying               // being read
	good                 // read and verified
	failed               // cannot be had
	avoided              // on a disk that is late too often, or replaced by nearby parity; the last resort
)

// answer is the outcome of one read.
type answer struct {
	piece int
	extra bool // a read of all columns, for rebuilding
	buf   *buffer.Buf
	err   error
	hurt  bool // a live disk has lost or changed it
	took  time.Duration
	far   bool // it is from another zone
	// These are added to those of the fetch.
	unread          bool
	silent, delayed []ashlar.DiskID
}

// fetch reads one unit. It belongs to one goroutine; reads report to answers.
//
// Every data piece that holds bytes of the unit is asked for its own range.
// When one of them fails or is late, pieces are asked for cols, the columns
// that cover all those ranges, until k of them are there.
type fetch struct {
	c      *Coordinator
	m      *topology.Map
	u      unit
	layout ec.Layout
	cols   ec.Range
	lease  *buffer.Lease // of the stream: pays for parts
	extra  *buffer.Lease // of the rebuild share; nil until it is needed
	ctx    context.Context
	rec    *wire.Recorder // nil if nobody watches
	began  time.Time

	far       context.Context // of the reads from other zones; nil until there is one
	cancelFar context.CancelFunc
	// These belong to nearparity.go.
	askedNear, heardFar bool
	heardNear           time.Time
	planned             []plannedRead

	need  []ec.Range // by data piece; Hi = 0: not needed
	parts []part     // results, by data piece
	own   [ashlar.PiecesMax]asked
	ownAt [ashlar.PiecesMax]*buffer.Buf // where own reads fly to
	reads [ashlar.PiecesMax]*reading    // own reads
	all   [ashlar.PiecesMax]asked       // reads of cols for rebuilding
	cells [ashlar.PiecesMax]*buffer.Buf // their results

	answers chan answer
	flights int
	hedging bool // the last widen was not a must
	errs    []error
	hurt    [ashlar.PiecesMax]bool // pieces that live disks have lost or changed
	stale   bool                   // a host knows a newer map
	few     bool                   // there are fewer than k good pieces where they were looked for
	copyOf  int                    // with k = 1: the copy that was asked first
	// unread says that bytes may be left to read: on a disk that was skipped, or in a damaged piece.
	unread  bool
	silent  []ashlar.DiskID // disks that failed a read without saying that the piece is damaged or absent
	delayed []ashlar.DiskID // disks that let a read time out, as one does that retries a bad sector
}

// fetch reads and verifies one unit. It tries again under a newer map if the first was
// stale, and once all disks were asked if there were too few pieces. Last, it salvages.
// The window's buffers are drawn from the lease, or are the cache's.
func (c *Coordinator) fetch(ctx context.Context, lease *buffer.Lease, u unit) (*window, error) {
	refetched, searched := false, false
	m, err := c.mapFor(ctx, u.stripe)
	for err == nil {
		if w := c.cache.get(u, m.Epoch); w != nil {
			return w, nil
		}
		w, f, errRead := c.fetchOnce(ctx, m, lease, u)
		switch {
		case errRead == nil:
			c.cache.offer(u, m.Epoch, w)
		case f.stale && !refetched:
			refetched = true
			if newer := c.newer(ctx, m.Epoch); newer != nil {
				m = newer
				continue
			}
		case f.few && !searched && c.direct == nil && c.find.Search(ctx, u.stripe.ID, u.stripe.Code.Pieces()):
			searched = true
			m, err = c.formed("stripe: read")
			continue
		case f.few && f.unread && c.direct == nil:
			w, errRead = f.salvage(ctx)
		}
		f.report() // also of a read that failed: its stripe needs it most
		return w, errRead
	}
	return nil, err
}

func (c *Coordinator) fetchOnce(ctx context.Context, m *topology.Map, lease *buffer.Lease, u unit) (*window, *fetch, error) {
	ctx, cancel := context.WithCancel(ctx)
	f := &fetch{
		c: c, m: m, u: u, lease: lease, ctx: ctx, rec: wire.RecorderOf(ctx),
		layout: ec.LayoutOf(u.stripe), began: time.Now(),
	}
	f.cols = f.layout.Columns(u.off, u.n)
	f.need = f.layout.Ranges(nil, u.off, u.n)
	f.parts = make([]part, len(f.need))
	// Each piece is asked at most twice: for its own range and for all columns.
	f.answers = make(chan answer, 2*u.stripe.Code.Pieces())
	err := f.run()
	f.endFarReads(err == nil && f.flights > 0)
	f.end(cancel, err != nil && (f.stale || f.few))
	w := &window{layout: f.layout, off: u.off, n: u.n, parts: f.parts}
	if err != nil {
		w.release()
		return nil, f, err
	}
	return w, f, nil
}

// report tells of the pieces that live disks have lost or changed.
func (f *fetch) report() {
	for i, hurt := range f.hurt[:f.u.stripe.Code.Pieces()] {
		if !hurt {
			continue
		}
		f.c.cfg.Missed(Missed{
			PieceID: wire.PieceID{Stripe: f.u.stripe.ID, Index: uint8(i)}, Code: f.u.stripe.Code,
			StripeBytes: f.u.stripe.Bytes, Owner: f.u.owner,
		})
	}
}

// end cancels the reads that are still out and lets go of everything that is
// not part of the result. Reads that come back later release their own buffers;
// wait waits for them, so that the stream's lease can be used again.
func (f *fetch) end(cancel context.CancelFunc, wait bool) {
	cancel()
	for i := range f.cells {
		for _, b := range [2]*buffer.Buf{f.cells[i], f.ownAt[i]} {
			if b != nil {
				b.Release()
			}
		}
	}
	if f.extra != nil {
		f.extra.Close()
	}
	left, answers := f.flights, f.answers
	drain := func() {
		for range left {
			(<-answers).buf.Release()
		}
	}
	switch {
	case wait:
		drain()
	case left > 0:
		go drain() // ends when the cancelled reads have returned
	}
}

func (f *fetch) run() error {
	if err := f.askNearParity(); err != nil {
		return err
	}
	if err := f.askOwn(); err != nil {
		return err
	}
	hedge := time.NewTimer(f.c.late.after(f.cols.Len()))
	defer hedge.Stop()
	began, answered := time.Now(), time.Duration(0)
	for !f.complete() {
		if f.lost() > 0 {
			if err := f.widen(true); err != nil {
				return err
			}
		}
		if done, err := f.rebuild(); done || err != nil {
			return err
		}
		select {
		case a := <-f.answers:
			f.flights--
			f.take(a)
			answered = time.Since(began)
		case <-hedge.C:
			if !f.c.cfg.NoHedges && f.straggles(time.Since(began), answered) {
				if err := f.widen(false); err != nil {
					return err
				}
			}
			hedge.Reset(f.c.late.after(f.cols.Len()))
		case <-f.ctx.Done():
			return ashlar.E("stripe: read", f.u.stripe.ID.String(), ashlar.Unavailable, context.Cause(f.ctx))
		}
	}
	return nil
}

// stragglerFactor is how much longer than the other pieces of its stripe a long read may take.
const stragglerFactor = 4

// straggles reports whether a hedge would help a late fetch whose last answer came after
// answered. When long reads are all about as late, the disks are busy, and more reads make it worse.
func (f *fetch) straggles(waited, answered time.Duration) bool {
	if f.u.stripe.Code.K == 1 || f.cols.Len() <= smallRead {
		return true
	}
	out := 0
	for i := range f.need {
		if f.own[i] == flying {
			out++
		}
	}
	for _, read := range f.planned {
		if f.all[read.piece] == flying {
			out++
		}
	}
	if out > 1 && f.awaitsFarZones(waited) {
		return false
	}
	return out <= int(f.u.stripe.Code.M) && waited > stragglerFactor*answered
}

// take files one answer.
func (f *fetch) take(a answer) {
	i := a.piece
	if a.err != nil {
		a.buf.Release()
		f.errs = append(f.errs, fmt.Errorf("piece %d: %w", i, a.err))
		f.stale = f.stale || ashlar.Is(a.err, ashlar.Stale)
	} else {
		f.c.late.seen(len(a.buf.B), a.took)
		f.noteDistance(a)
	}
	f.hurt[i] = f.hurt[i] || a.hurt
	f.unread = f.unread || a.unread
	f.silent = append(f.silent, a.silent...)
	f.delayed = append(f.delayed, a.delayed...)
	if a.extra {
		f.takeExtra(a)
		return
	}
	if f.u.stripe.Code.K == 1 {
		i = 0 // any copy is the data piece
	}
	f.ownAt[i].Release() // one hold is left: the answer's
	f.ownAt[i] = nil
	if a.err != nil {
		f.own[i] = lostFor(a.err)
		return
	}
	f.own[i] = good
	f.parts[i] = part{buf: a.buf, lo: f.need[i].Lo}
}

func (f *fetch) takeExtra(a answer) {
	f.cells[a.piece].Release()
	f.cells[a.piece] = nil
	f.all[a.piece] = lostFor(a.err)
	if a.err == nil {
		f.all[a.piece], f.cells[a.piece] = good, a.buf
	}
}

// lostFor is the state of a piece whose read failed.
func lostFor(err error) asked {
	if errors.Is(err, errSlow) {
		return avoided
	}
	return failed
}

func (f *fetch) complete() bool {
	for i := range f.need {
		if f.own[i] != good {
			return false
		}
	}
	return true
}

// lost is the number of needed pieces that will not come by themselves.
func (f *fetch) lost() (n int) {
	for i := range f.need {
		if f.own[i] == failed || f.own[i] == avoided {
			n++
		}
	}
	return n
}

// whole reports whether a data piece's own range is all of the columns.
func (f *fetch) whole(i int) bool { return i < len(f.need) && f.need[i] == f.cols }

// sources counts the pieces whose columns are here, and those that are here or
// on their way.
func (f *fetch) sources() (here, coming int) {
	striped := f.u.stripe.Code.K > 1
	for i := range f.u.stripe.Code.Pieces() {
		switch own := striped && f.whole(i); {
		case f.all[i] == good || own && f.own[i] == good:
			here++
		case f.all[i] == flying || own && f.own[i] == flying:
			coming++
		}
	}
	return here, here + coming
}

// widen asks more pieces for all columns. After a failure (must) it asks for as
// many as are needed and fails if they are not to be had. For late pieces it
// asks for as many as would do without them, as far as hedges may be spent.
func (f *fetch) widen(must bool) error {
	if f.extra == nil {
		if ok, err := f.leaseExtra(must); !ok || err != nil {
			return err
		}
	}
	n, k := f.u.stripe.Code.Pieces(), int(f.u.stripe.Code.K)
	asked := 0
	f.hedging = !must
	for i := range 2 * n { // the slow disks only in the second round
		here, coming := f.sources()
		if !must {
			coming = here + asked
		}
		if coming >= k {
			return nil
		}
		if !must && !f.c.late.spend() {
			return nil
		}
		ok, err := f.askExtra(i%n, i >= n)
		if err != nil {
			return err
		}
		if ok {
			asked++
		} else if !must {
			f.c.late.refund()
		}
	}
	if _, coming := f.sources(); must && coming < k {
		return f.tooFew()
	}
	return nil
}

// leaseExtra takes the memory for rebuilding: k sources at most, and room for
// the late reads whose buffers must be replaced. Nothing is waited for to hedge.
func (f *fetch) leaseExtra(must bool) (bool, error) {
	bytes := rebuildWeight(f.u)
	if !must {
		f.extra = f.c.cfg.Memory.Rebuild.TryLease(bytes)
		return f.extra != nil, nil
	}
	lease, err := f.c.cfg.Memory.Rebuild.Lease(f.ctx, bytes)
	f.extra = lease
	return err == nil, err
}

// tried reports whether the read of a piece's own range makes another one
// pointless: it failed, or it covers all the columns.
func (f *fetch) tried(i int) bool {
	if f.u.stripe.Code.K == 1 {
		return i == f.copyOf && f.own[0] != avoided
	}
	if i >= len(f.need) || f.need[i].Hi == 0 || f.own[i] == avoided {
		return false
	}
	return f.own[i] == failed || f.whole(i)
}

// rebuild reconstructs the needed pieces that are not there, if k sources are.
func (f *fetch) rebuild() (bool, error) {
	if here, _ := f.sources(); f.extra == nil || here < int(f.u.stripe.Code.K) {
		return false, nil
	}
	f.notePlannedLate()
	n := f.u.stripe.Code.Pieces()
	have, want := make([][]byte, n), make([][]byte, n)
	for i := range n {
		switch {
		case f.all[i] == good:
			have[i] = f.cells[i].B
		case f.whole(i) && f.own[i] == good && f.parts[i].buf != nil:
			have[i] = f.parts[i].buf.B
		}
	}
	for i := range f.need {
		if f.own[i] == good {
			continue
		}
		if err := f.place(i); err != nil {
			return false, err
		}
		if f.all[i] == good { // asked a second time, it came
			copy(f.parts[i].buf.B, have[i][f.need[i].Lo-f.cols.Lo:])
			continue
		}
		want[i] = f.parts[i].buf.B
		if f.need[i] != f.cols { // only part of the columns is kept
			b, err := f.extra.Get(f.cols.Len())
			if err != nil {
				return false, err
			}
			defer b.Release()
			want[i] = b.B
		}
	}
	coder, err := ec.For(f.u.stripe.Code)
	if err == nil {
		err = coder.Reconstruct(have, want)
	}
	if err != nil {
		return false, err
	}
	for i := range f.need {
		if want[i] != nil && f.need[i] != f.cols {
			copy(f.parts[i].buf.B, want[i][f.need[i].Lo-f.cols.Lo:])
		}
	}
	return true, nil
}

// place gives a piece that is to be rebuilt a buffer of the stream's lease. If
// a late read still flies to the first one, that one is paid for by the rebuild
// share from now on: it must not be touched until the read has returned.
func (f *fetch) place(i int) error {
	if late := f.ownAt[i]; late != nil {
		f.reads[i].late(f.c.slow)
		moved := late.Move(f.extra)
		late.Release()
		f.ownAt[i] = nil
		if !moved {
			return ashlar.E("stripe: read", f.u.stripe.ID.String(), ashlar.Internal, errors.New("the rebuild lease is too small"))
		}
	}
	b, err := f.lease.Get(f.need[i].Len())
	if err != nil {
		return err
	}
	f.parts[i] = part{buf: b, lo: f.need[i].Lo}
	return nil
}

// tooFew is the error of a unit with fewer than k good pieces. What the disks
// said is kept as text only: a missing piece is not a missing object.
func (f *fetch) tooFew() error {
	f.few = true
	return ashlar.E("stripe: read", f.u.stripe.ID.String(), ashlar.Unavailable,
		fmt.Errorf("fewer than %d good pieces: %v", f.u.stripe.Code.K, errors.Join(f.errs...)))
}
