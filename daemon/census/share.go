package census

import (
	"context"
	"encoding/binary"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// listMax is how many pieces of each disk are listed at once.
	listMax = 1024
	// holderListMax replaces it once only the hosts of one placement group are asked.
	holderListMax = 4 * listMax
	// piecesPerSecond bounds the pieces that are listed for one host's shares, and so the load of a check.
	piecesPerSecond = 100_000
	rangesAtOnce    = 4
	hostsAtOnce     = 32
	callMax         = 15 * time.Second
	// A stripe that lacks pieces is examined again after confirmAfter. A share remembers at most againMax
	// for that: more than those cannot all be explained by moves and deletes. A stripe that has changed between
	// two looks gets another one, up to looksMax in all.
	confirmAfter = time.Second
	againMax     = 200_000
	looksMax     = 7
	// whoseMax bounds the lookups of a stripe's owner that one host makes in a check.
	whoseMax = 10_000
)

// share is one host's work on some ranges of a count.
type share struct {
	c     *Census
	tally *tally
	cut   time.Time // what was written later is young

	mu     sync.Mutex
	silent map[ashlar.HostID]bool // hosts that have failed to list their pieces, and are not asked again
	again  map[uint64]looked      // the stripes to examine again, by range
	kept   int                    // how many stripes have been put into again
	whose  int                    // lookups so far
	// keptTimedOut: a call of Config.Kept has timed out, and every further one would wait as long.
	keptTimedOut bool

	// The rest is for a share that merges rows.
	merge        *merge
	awaited      map[ashlar.GroupID]uint64 // a bit for each position
	sweeps       bool
	overflow     atomic.Bool
	failed       map[source]bool           // under mu
	lookups      map[ashlar.WriteID]lookup // under mu
	lookupFailed bool                      // under mu
}

// looked has the pieces that the last look found of each incomplete stripe: bit i is piece i.
type looked map[ashlar.StripeID]uint64

// found is what the disks hold of one stripe: bit i is piece i.
type found struct {
	wire.ListedPiece // one of them
	at               topology.Seat
	// pieces are on any disk. positioned ones are on the disk of their position, and mapped ones there or on
	// the position's previous disk.
	pieces, positioned, mapped uint64
	readOnly                   uint64           // on failed disks that serve reads, which the other three leave out
	unreliable                 uint64           // on failed disks that have lost most of what they list, which readOnly leaves out
	handedOff                  locate.HandedOff // the disks of the pieces that are not mapped
	m                          *topology.Map    // under which it was listed
	row                        *row             // nil if none refers to it, or no rows are merged
	owner                      *ashlar.Owner    // nil until it is asked for
}

// share counts the ranges that a request selects. Rows is nil if they are counted from the disks alone.
func (c *Census) share(ctx context.Context, m *topology.Map, req wire.CountRequest, rows *merge, t *tally) {
	s := &share{
		c: c, merge: rows, tally: t, cut: time.Now().Add(-c.cfg.Settle),
		silent: map[ashlar.HostID]bool{}, again: map[uint64]looked{},
	}
	if rows != nil {
		s.sweeps = c.sweeps(m)
		s.awaited = map[ashlar.GroupID]uint64{}
		s.failed = map[source]bool{}
		s.lookups = map[ashlar.WriteID]lookup{}
		for _, f := range rows.Awaited {
			s.awaited[f.Group] |= 1 << f.Position
		}
		s.whose = whoseMax - whoseMax/max(rows.OneOf, 1) // this share may use only its part of the lookups
		for i := range m.Hosts {
			if slices.Contains(rows.Silent, m.Hosts[i].Name) {
				s.skip(ctx, &m.Hosts[i])
			}
		}
	}
	var ranges []uint64
	for n := uint64(req.Part); n < 1<<req.Bits; n += uint64(req.Parts) {
		ranges = append(ranges, n)
	}
	t.add(func(c *wire.Count) { c.Ranges = len(ranges) })
	parallel.Each(rangesAtOnce, slices.All(ranges), func(_ int, n uint64) { s.first(ctx, n, req.Bits) })
	for look := 2; len(s.again) > 0 && ctx.Err() == nil; look++ {
		_ = ashlar.Sleep(ctx, c.cfg.confirm)
		last := s.again
		s.again = map[uint64]looked{}
		parallel.Each(rangesAtOnce, maps.All(last), func(n uint64, was looked) { s.next(ctx, n, req.Bits, was, look == looksMax) })
	}
	if ctx.Err() != nil {
		t.fail(errNotRunning.Error())
	} else if s.sweeps && s.complete() && rows.OneOf == 0 {
		c.mu.Lock()
		c.mu.swept = time.Now()
		c.mu.Unlock()
	}
	t.add(func(c *wire.Count) { c.Ended = time.Now().UTC() })
}

// first is the first look at a range. It counts the intact stripes, and remembers the others for the next look.
func (s *share) first(ctx context.Context, n uint64, bits uint8) {
	again := looked{}
	s.walk(ctx, n, bits, true, func(f *found) {
		s.mu.Lock()
		keep := !f.intact() && !(f.Stripe.IsJournal() && s.underway(f)) && (f.row == nil || f.live()) && s.kept < againMax
		if keep {
			again[f.Stripe] = f.pieces
			s.kept++
		}
		s.mu.Unlock()
		if !keep {
			s.count(ctx, f)
		}
	})
	s.end(ctx, n, again)
}

// next looks again at the stripes that were remembered, and counts those that have stopped changing. One
// that is gone has been deleted. One that has changed is being written, moved or deleted, and gets another
// look unless this is the end.
func (s *share) next(ctx context.Context, n uint64, bits uint8, last looked, end bool) {
	again := looked{}
	s.walk(ctx, n, bits, false, func(f *found) {
		was, ok := last[f.Stripe]
		switch {
		case !ok:
		case f.intact() || f.pieces == was && !s.underway(f):
			s.count(ctx, f)
		case end && s.underway(f) && !f.live():
			s.tally.add(func(c *wire.Count) { c.Young++ })
		case end:
			s.count(ctx, f)
		default:
			again[f.Stripe] = f.pieces
		}
	})
	s.end(ctx, n, again)
}

// underway reports whether missing pieces may still be in flight: the stripe is young, and a disk that
// should have one is online.
func (s *share) underway(f *found) bool {
	for i := range f.Code.Pieces() {
		if f.pieces&(1<<i) == 0 && f.m.Seat(f.Stripe, i).Live {
			return f.Written.After(s.cut)
		}
	}
	return false
}

// end remembers the stripes of a range that need another look. Without any, the range is done.
func (s *share) end(ctx context.Context, n uint64, again looked) {
	if len(again) == 0 && ctx.Err() == nil {
		s.tally.add(func(c *wire.Count) { c.Done++ })
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.again[n] = again
}

// bounds returns the ids between which a range lies; the last one has no end.
func bounds(n uint64, bits uint8) (from, to ashlar.StripeID) {
	if bits > 0 {
		binary.BigEndian.PutUint64(from[:8], n<<(64-bits))
		binary.BigEndian.PutUint64(to[:8], (n+1)<<(64-bits)) // overflows to zero after the last range
	}
	return from, to
}

// walk calls fn for every stripe of a range, page by page. A page ends where the first of its lists was cut
// short, so that every stripe in it is seen with all its rows and pieces.
func (s *share) walk(ctx context.Context, n uint64, bits uint8, first bool, fn func(*found)) {
	from, to := bounds(n, bits)
	var holders map[ashlar.HostID]bool
	var ahead readAhead
	for more := true; more && ctx.Err() == nil; {
		m := s.c.cfg.Maps()
		p := page{from: from}
		p.rows, p.end = s.rows(ctx, &ahead, from, to)
		if len(p.rows) > listMax && holders == nil && bits >= m.Settings.GroupBits {
			holders = s.holders(ctx, m, from, to)
		}
		req := wire.ListRequest{From: from, To: p.end, Max: listMax}
		if holders != nil {
			req.Max = holderListMax
		}
		p.lists = s.list(ctx, m, req, holders)
		more = p.end != to
		for _, l := range p.lists {
			if last := len(l.Pieces) - 1; l.More && before(l.Pieces[last].Stripe, p.end) {
				p.end, more = l.Pieces[last].Stripe, true
			}
		}
		if s.c.violated(s.tally, p.check()) {
			return
		}
		all := join(m, p.lists, p.end)
		joinRows(m, all, p.rows, p.end)
		// A read-only disk keeps the pieces of deleted stripes.
		maps.DeleteFunc(all, func(_ ashlar.StripeID, f *found) bool { return f.pieces == 0 && !f.live() })
		if first {
			s.countStored(all)
			s.orphans(ctx, all)
			s.unnamed(m, all)
		}
		s.c.steps.Add(1)
		for _, f := range all {
			fn(f)
			s.c.steps.Add(1) // it may have needed lookups
		}
		from = p.end
		if more && holders == nil && bits >= m.Settings.GroupBits {
			holders = s.holders(ctx, m, from, to)
		}
	}
}

// list asks the hosts that are up what their disks hold. Holders, if not nil, limits the hosts: see asked.
func (s *share) list(ctx context.Context, m *topology.Map, req wire.ListRequest, holders map[ashlar.HostID]bool) (all []placed) {
	wanted := asked(m, req.From, holders)
	var hosts []*topology.Host
	s.mu.Lock()
	for i := range m.Hosts {
		if h := &m.Hosts[i]; h.State == topology.HostUp && !s.silent[h.ID] && wanted(h.ID) {
			hosts = append(hosts, h)
		}
	}
	s.mu.Unlock()
	var mu sync.Mutex
	pieces := 0
	parallel.Each(hostsAtOnce, slices.All(hosts), func(_ int, h *topology.Host) {
		lists, err := s.c.list(ctx, h, req)
		if err != nil {
			s.skip(ctx, h)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, l := range lists {
			all = append(all, placed{l, h.ID})
			pieces += len(l.Pieces)
		}
	})
	_ = s.c.limit.WaitN(ctx, min(pieces, piecesPerSecond)) // whoever called looks at ctx
	return all
}

// list asks one host what its disks hold, and retries once.
func (c *Census) list(ctx context.Context, h *topology.Host, req wire.ListRequest) (lists []wire.DiskList, err error) {
	for range 2 {
		lists, err = peer.Call(ctx, c.cfg.Dial, h.ID, callMax, wire.Counter.ListPieces, req)
		if err == nil {
			break
		}
	}
	return lists, err
}

// skip notes a host that is not asked again.
func (s *share) skip(ctx context.Context, h *topology.Host) {
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	s.silent[h.ID] = true
	s.mu.Unlock()
	s.tally.add(func(c *wire.Count) { noteSilent(c, h) })
}

// noteSilent adds a host that has not listed its pieces to the count.
func noteSilent(c *wire.Count, h *topology.Host) {
	if !slices.Contains(c.Silent, h.Name) {
		c.Silent = append(c.Silent, h.Name)
	}
}

func (f *found) intact() bool { return bits.OnesCount64(f.pieces) == f.Code.Pieces() }

// usable counts the pieces. Those on read-only disks can make a stripe readable, but are no redundancy.
func (f *found) usable() int {
	return max(bits.OnesCount64(f.pieces), min(bits.OnesCount64(f.pieces|f.readOnly), int(f.Code.K)))
}

// listed counts the pieces that a repair can try, which are also those on unreliable disks.
func (f *found) listed() int { return bits.OnesCount64(f.pieces | f.readOnly | f.unreliable) }

// count adds a stripe to the tally, and queues its missing pieces for repair. A lookup is expensive, so it
// is made only for a stripe that is unreadable or has no piece to spare.
func (s *share) count(ctx context.Context, f *found) {
	has, n, k := f.usable(), f.Code.Pieces(), int(f.Code.K)
	if f.Stripe.IsJournal() { // it is repaired, but is no part of an object; its writer replaces what is lost
		if f.listed() >= k && has < n && !s.underway(f) {
			s.miss(ctx, f)
		}
		return
	}
	var object string
	refers, known := true, false // known: a lookup has confirmed refers
	switch {
	case f.intact():
	case f.row != nil && f.row.Trash:
		refers = false
	case has > k:
		refers = !s.mayBeOrphan(f)
	case f.live():
		object, refers, known = s.confirm(ctx, f)
	default: // no row was seen, so the owner is taken from a piece
		object, refers, known = s.ask(ctx, f)
		refers = refers && (known || !s.complete()) // without a lookup, complete rows decide
	}
	if has == 0 && !refers {
		return // deleted since the rows were read
	}
	if has < k && refers && known {
		s.tally.find(func(all *findings) { all.add(findings{Unreadable: 1, Objects: []string{object}}) })
	}
	if f.live() && refers {
		s.compare(ctx, f)
	}
	s.tally.add(func(c *wire.Count) {
		c.Pieces += uint64(has)
		c.Displaced += uint64(bits.OnesCount64(f.pieces &^ f.positioned))
		if !refers {
			c.Leftover++
			return
		}
		codeOf(c, f.Code.String(), n+1)[has]++
		c.Stripes++
		if f.intact() {
			return
		}
		c.Lacking++
		switch {
		case has > k:
			return
		case has == k:
			c.AtRisk++
		case known:
			c.Lost++
		default:
			c.Unknown++
		}
		c.Objects = nameIfWorse(c.Objects, wire.CountObject{
			Stripe: f.Stripe.String(), Object: object, Code: f.Code.String(), Pieces: has, Away: s.offlineDisks(f),
		})
	})
	// A stripe that only seems to be an orphan is queued too: repair looks its row up before it acts.
	if f.listed() > 0 && !f.intact() && (refers || has > k && f.row == nil || f.listed() >= k && s.lastCopy(ctx, f)) {
		s.miss(ctx, f)
	}
}

// lastCopy reports whether a stripe that no version refers to is worth repairing all the same: after a
// restore of disks, it may be the last copy of a version that has become unreadable.
func (s *share) lastCopy(ctx context.Context, f *found) bool {
	s.mu.Lock()
	timedOut := s.keptTimedOut
	s.mu.Unlock()
	if s.c.cfg.Kept == nil || timedOut || !health.KeepsReplaced(f.m) || len(s.missing(f)) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	kept, err := s.c.cfg.Kept(ctx, f.at, f.PieceID)
	if err != nil && ctx.Err() != nil {
		s.mu.Lock()
		s.keptTimedOut = true
		s.mu.Unlock()
	}
	return kept
}

// ask looks up the object of a stripe by the owner in one of its pieces. If that fails, the stripe counts
// as referred to, and known is false.
func (s *share) ask(ctx context.Context, f *found) (object string, refers, known bool) {
	s.mu.Lock()
	s.whose++
	tooMany := s.whose > whoseMax
	s.mu.Unlock()
	if s.c.cfg.Whose == nil || tooMany {
		return "", true, false
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	object, refers, err := s.c.cfg.Whose(ctx, f.at, f.PieceID)
	return object, refers || err != nil, err == nil
}

// offlineDisks names the offline disks that may have missing pieces of a stripe.
func (s *share) offlineDisks(f *found) []string {
	names := []string{}
	add := func(at topology.Seat) {
		if d, _ := f.m.DiskByID(at.Disk); d != nil && !at.Live {
			names = append(names, d.Name)
		}
	}
	for i := range f.Code.Pieces() {
		if f.pieces&(1<<i) != 0 {
			continue
		}
		add(f.m.Seat(f.Stripe, i))
		if was, ok := f.m.Before(f.Stripe, i); ok {
			add(was)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// miss queues the missing pieces for repair.
func (s *share) miss(ctx context.Context, f *found) {
	for _, i := range s.missing(f) {
		s.repair(ctx, f, i)
	}
}

// missing returns the pieces that no disk has. It leaves out those of a rebuild, which has its
// own backlog, and those that a host that does not respond may have.
func (s *share) missing(f *found) (pieces []int) {
	for i := range f.Code.Pieces() {
		previous, filling := f.m.Before(f.Stripe, i)
		at := f.m.Seat(f.Stripe, i)
		s.mu.Lock()
		known := at.Live && !s.silent[at.Host] && (!filling || previous.Live && !s.silent[previous.Host])
		s.mu.Unlock()
		if f.pieces&(1<<i) == 0 && known {
			pieces = append(pieces, i)
		}
	}
	return pieces
}
