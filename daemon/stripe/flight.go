package stripe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

// flight is the write of one stripe, from the first byte sent until the last disk has responded.
//
// Each piece is sent to its position. If so many positions are offline, fail or are late that too few pieces
// would be durable, some pieces go to handoff disks (handoff.go), as do all whose positions are full. The hosts
// of those move them to their positions later.
type flight struct {
	c       *Coordinator
	stripe  ashlar.Stripe
	owner   ashlar.Owner
	written time.Time
	need    int // durable pieces that acknowledge the stripe
	rec     *wire.Recorder

	noHandoff bool
	// journal: a quorum suffices on full disks too, because deletes need the journal.
	journal bool
	direct  *directUpload // nil on a host
	// published is a copy of states for the report of a direct upload. It is updated before each send on
	// quorum.
	published atomic.Pointer[[]pieceState]
	// noSpace is set if a piece has become homeless after the quorum.
	noSpace atomic.Pointer[error]

	quorum chan error // one value: nil once enough pieces are durable, or why they never will be
	// settled is closed after the quorum, once no piece is awaited any more.
	settled chan struct{}
	done    chan struct{}
	ctx     context.Context
	cancel  context.CancelCauseFunc

	// The rest belongs to the flight's goroutine.
	m         *topology.Map
	p         *pieces
	states    []pieceState // by piece
	results   chan putResult
	calls     int         // under way
	told      bool        // quorum has its value
	durableAt time.Time   // zero until the stripe is durable
	grace     *time.Timer // nil until the flight has settled
	errs      []error
	handoffs  *locate.Handoffs // nil until one is needed
	forOutage bool             // a piece was handed off although its position is not full
	strays    []stray
	space     map[topology.DiskNum]bool // of the handoff disks that have responded; nil like handoffs
}

// pieceState is the progress of one piece.
type pieceState struct {
	on         topology.DiskNum // where it was sent last
	storedOn   ashlar.DiskID    // zero unless a handoff disk has it because its position is full
	sent       time.Time        // when
	calls      int              // under way
	late       bool             // StragglerTimeout has passed since k other pieces were stored
	overdue    bool             // the write no longer waits to learn whether it finds space
	full       bool             // the last disk that failed was full
	rejected   bool             // its position is full, so it must be stored on a handoff disk
	awaited    bool             // it was on its way at the quorum, and has no spare disk
	stored     bool
	atPosition bool // stored at its own position, not only on a handoff disk
	held       bool // the flight still has its own reference to the buffer
}

// stray is a piece that was sent to a handoff disk.
type stray struct {
	index uint8
	at    topology.Seat
}

// putResult is the outcome of one call.
type putResult struct {
	index   int
	on      topology.DiskNum
	handoff bool
	err     error
}

// launch starts a flight in a goroutine that the coordinator owns, so that it can outlast its upload. It takes
// its own references to the buffers.
func (c *Coordinator) launch(m *topology.Map, s ashlar.Stripe, owner ashlar.Owner, p *pieces, u *upload) (*flight, error) {
	deadline, stop := context.WithTimeout(c.ctx, c.cfg.PieceTimeout)
	ctx, cancel := context.WithCancelCause(deadline)
	f := &flight{
		c: c, m: m, stripe: s, owner: owner, written: time.Now(), need: cmp.Or(u.need, u.req.Ack.Pieces(s.Code)), rec: u.rec, p: p,
		quorum: make(chan error, 1), settled: make(chan struct{}), done: make(chan struct{}), ctx: ctx, cancel: cancel,
		states: make([]pieceState, len(p.bufs)), results: make(chan putResult, len(p.bufs)), noHandoff: u.req.NoHandoff, direct: u.direct,
		journal: s.ID.IsJournal(),
	}
	for i, b := range p.bufs {
		b.Retain()
		f.states[i].held = true
	}
	started := c.background(func() {
		defer stop()
		defer close(f.done)
		f.run()
		if f.direct == nil && f.count(atPosition) < len(f.states) && u.stands() {
			f.report()
		}
	})
	if !started {
		stop()
		p.release()
		return nil, ashlar.E("stripe: write", s.ID.String(), ashlar.Unavailable, errClosing)
	}
	return f, nil
}

// run ends when every call has returned.
func (f *flight) run() {
	_, group := f.m.Group(f.stripe.ID)
	for i := range f.states {
		if at := f.m.Seat(f.stripe.ID, i); !at.Live {
			err := ashlar.E("stripe: put", at.Disk.String(), ashlar.Unavailable, errNotUp)
			f.rec.Begin(wire.Step{Kind: wire.StepWrite, Host: at.Host, Disk: at.Disk}).End(err)
			f.failed(i, err)
			continue
		}
		f.send(i, group.Disks[i], false, func(m *topology.Map) topology.Seat { return m.Seat(f.stripe.ID, i) })
	}
	var late, impatient <-chan time.Time
	settle := sync.OnceFunc(f.settle)
	for {
		f.handOff()
		if f.direct != nil {
			f.published.Store(new(slices.Clone(f.states)))
		}
		f.tell()
		for i, p := range f.states {
			if f.told && p.calls == 0 { // a call holds the bytes anyway, and may end with a full disk
				f.free(i)
			}
		}
		if f.told && f.count(awaited) == 0 {
			settle()
		} else if f.told && impatient == nil {
			impatient = time.After(min(lingerFor(f), f.c.cfg.StragglerTimeout))
		}
		if f.calls == 0 {
			break
		}
		if late == nil && !f.told && f.count(durable) >= int(f.stripe.Code.K) {
			late = time.After(f.c.cfg.StragglerTimeout) // so many disks work: the others are held up
		}
		select {
		case l := <-f.results:
			f.record(l)
		case <-late:
			late = nil
			f.markLate()
		case <-impatient:
			impatient = time.After(f.c.cfg.StragglerTimeout)
			f.stopAwaiting()
		}
	}
	if f.grace != nil {
		f.grace.Stop()
	}
}

// settle leaves the remaining puts of a durable stripe only what is left of StragglerTimeout, because they hold
// memory that other uploads wait for.
func (f *flight) settle() {
	close(f.settled)
	if !f.durableAt.IsZero() {
		f.grace = time.AfterFunc(f.c.cfg.StragglerTimeout-time.Since(f.durableAt), func() { f.cancel(errLate) })
	}
}

// send stores piece i on a disk in the background. The function at finds that disk in a map, because a stale
// put is repeated under a newer one.
func (f *flight) send(i int, on topology.DiskNum, handoff bool, at func(*topology.Map) topology.Seat) {
	id, _ := f.m.Group(f.stripe.ID)
	piece := &wire.Piece{
		PieceID: wire.PieceID{Stripe: f.stripe.ID, Index: uint8(i)}, Group: id, Code: f.stripe.Code,
		StripeBytes: f.stripe.Bytes, Owner: f.owner, Written: f.written, Data: f.p.views[i], Sum: f.p.sums[i],
		Unawaited: !f.journal && f.m.Supports(topology.Level7) && !f.c.nearlyFull(&f.m.Disks[on]),
	}
	f.calls++
	p := &f.states[i]
	p.on, p.sent, p.late, p.overdue, p.calls = on, time.Now(), false, false, p.calls+1
	buf := f.p.bufs[i].Retain()
	f.c.calls.Go(func() { // ends with its call, which has the flight's deadline
		err := f.put(f.m, piece, at, handoff)
		buf.Release()
		f.results <- putResult{i, on, handoff, err}
	})
}

func (f *flight) record(l putResult) {
	f.calls--
	p := &f.states[l.index]
	p.calls--
	full := ashlar.Is(l.err, ashlar.Full)
	if l.err == nil || full {
		f.c.overdue.Delete(f.m.Disks[l.on].ID)
		if l.handoff {
			f.space[l.on] = !full
		}
	}
	if full && !f.journal {
		f.c.saidFull.Store(f.m.Disks[l.on].ID, time.Now())
		f.c.rejecting.Store(f.m.Disks[l.on].ID, time.Now())
	} else if l.err == nil && !f.journal {
		f.c.rejecting.Delete(f.m.Disks[l.on].ID)
	}
	if l.err != nil {
		p.rejected = p.rejected || full && !l.handoff && !f.journal
		f.failed(l.index, l.err)
		return
	}
	p.stored, p.atPosition = true, p.atPosition || !l.handoff
	if l.handoff && p.rejected {
		p.storedOn = f.m.Disks[l.on].ID
	}
	f.free(l.index)
}

func (f *flight) failed(i int, err error) {
	f.errs = append(f.errs, err)
	f.states[i].full = ashlar.Is(err, ashlar.Full)
}

// free releases the flight's reference to the bytes of a piece.
func (f *flight) free(i int) {
	if f.states[i].held {
		f.states[i].held = false
		f.p.bufs[i].Release()
	}
}

// These classify a piece, for count. A piece is coming if it is stored or being sent, and expected if it is not
// late either. It is lost if it has failed for another reason than a full disk, and homeless if its position is
// full and no other disk is taking it.
func durable(p pieceState) bool    { return p.stored }
func atPosition(p pieceState) bool { return p.atPosition }
func expected(p pieceState) bool   { return p.stored || p.calls > 0 && !p.late }
func coming(p pieceState) bool     { return p.stored || p.calls > 0 }
func awaited(p pieceState) bool    { return p.awaited && !p.stored && p.calls > 0 }
func lost(p pieceState) bool       { return !coming(p) && !p.full }
func homeless(p pieceState) bool   { return !coming(p) && p.rejected }

func (f *flight) count(is func(pieceState) bool) (n int) {
	for _, p := range f.states {
		if is(p) {
			n++
		}
	}
	return n
}

// tell sends the outcome to quorum, once: the stripe is durable, or it never will be.
func (f *flight) tell() {
	n, reachable := len(f.states), f.count(coming)
	switch {
	case f.told:
		if f.count(homeless) > 0 && f.ctx.Err() == nil {
			f.noSpace.Store(new(f.errNoSpace()))
		}
		return
	case f.count(homeless) > 0:
		f.quorum <- f.errNoSpace()
	case f.count(durable) >= f.need && f.count(f.mayLackSpace) == 0:
		if stranded := f.stranded(); slices.ContainsFunc(stranded, f.mayRespond) {
			return
		} else if len(stranded) > 0 {
			f.quorum <- f.errStranded(stranded[0])
			break
		}
		f.quorum <- nil
		f.awaitWithoutSpare()
		f.durableAt = time.Now()
	case reachable < f.need:
		// The causes are text only: that the flight was cancelled must not read as if the caller was.
		f.quorum <- ashlar.E("stripe: write", f.stripe.ID.String(), lossKind(f.count(lost), n-f.need),
			fmt.Errorf("%d of %d pieces cannot be stored, %d needed: %v", n-reachable, n, f.need, errors.Join(f.errs...)))
	default:
		return
	}
	f.told = true
}

// lossKind is Full if the disks that are not full would have sufficed.
func lossKind(notFull, allowed int) ashlar.Kind {
	if notFull <= allowed {
		return ashlar.Full
	}
	return ashlar.Unavailable
}

// report passes to repair the pieces that are not at their positions.
func (f *flight) report() {
	var handedOff locate.HandedOff
	for i, p := range f.states {
		if p.storedOn != (ashlar.DiskID{}) && !p.atPosition {
			handedOff = handedOff.With(i, p.storedOn)
		}
	}
	for i, p := range f.states {
		if p.atPosition {
			continue
		}
		tell := f.c.cfg.Missed
		if p.stored {
			tell = f.c.cfg.HandedOff
		}
		tell(Missed{
			PieceID: wire.PieceID{Stripe: f.stripe.ID, Index: uint8(i)}, Code: f.stripe.Code,
			StripeBytes: f.stripe.Bytes, Owner: f.owner, Written: f.written, HandedOff: handedOff,
		})
	}
}

// put stores one piece on the disk that at names. It tries once more under a newer map
// if the first proves stale, and under the same if the bytes changed on the way.
func (f *flight) put(m *topology.Map, p *wire.Piece, at func(*topology.Map) topology.Seat, handoff bool) error {
	for again := false; ; again = true {
		err := f.putOnce(m, p, at(m), handoff)
		if isWarning(p, err) { // from now on, all flights wait for this disk
			f.c.saidFull.Store(p.Disk, time.Now())
		}
		// A host that has just returned to version 6 rejects the flag.
		if isWarning(p, err) || p.Unawaited && ashlar.Is(err, ashlar.Invalid) {
			p.Unawaited = false
			err = f.putOnce(m, p, at(m), handoff)
		}
		switch {
		case again || !ashlar.Is(err, ashlar.Stale) && !ashlar.Is(err, ashlar.Corrupt):
			return err
		case ashlar.Is(err, ashlar.Corrupt):
			continue
		}
		if m = f.c.newer(f.ctx, m.Epoch); m == nil {
			return err
		}
	}
}

// isWarning reports whether a disk has only said that it may run out of space.
func isWarning(p *wire.Piece, err error) bool { return p.Unawaited && ashlar.Is(err, ashlar.Full) }

func (f *flight) putOnce(m *topology.Map, p *wire.Piece, at topology.Seat, handoff bool) (err error) {
	tell := f.rec.Begin(wire.Step{Kind: wire.StepWrite, Host: at.Host, Disk: at.Disk})
	p.Disk, p.Epoch = at.Disk, m.Epoch
	switch {
	case !at.Live:
		err = ashlar.E("stripe: put", at.Disk.String(), ashlar.Unavailable, errNotUp)
	case f.direct != nil:
		err = f.direct.create(f.ctx, at, p, handoff)
	default:
		if f.p.unsummed[p.Index] && !f.c.inProcess(at) {
			p.Sum = ec.Sum(0, p.Data)
		}
		err = f.c.putAt(f.ctx, at, p)
	}
	if context.Cause(f.ctx) == errAborted || isWarning(p, err) {
		tell.Forget()
	}
	tell.End(err)
	return err
}

func (c *Coordinator) inProcess(at topology.Seat) bool {
	return c.cfg.LocalInProcess && at.Host == c.cfg.Local
}

func (c *Coordinator) putAt(ctx context.Context, at topology.Seat, p *wire.Piece) error {
	host, err := c.cfg.Dial(at.Host)
	if err != nil {
		return ashlar.E("stripe: put", "host="+at.Host.String(), ashlar.Unavailable, err)
	}
	return host.PutPiece(ctx, p)
}
