package locate

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// askedAgainAfter is how long the result of a search is reused, found or not.
	askedAgainAfter = 5 * time.Second
	// hitsKept is how long the places that were found are asked.
	hitsKept = time.Minute
	// searchesMax bounds the stripes whose results are remembered, sweepMax those that
	// one sweep asks for.
	searchesMax = 10_000
	sweepMax    = 1000
	// callsMax bounds the disks that are asked at once. callMax bounds one call and sweepTime all of them,
	// because a host may be offline before the map says so.
	callsMax  = 256
	callMax   = time.Second
	sweepTime = 3 * time.Second
	// sweepGap is the shortest pause between two sweeps. After a longer sweep, the pause is as long as the
	// sweep.
	sweepGap = 20 * time.Millisecond
)

// Finder finds pieces that are not where the map says: they were stored on a handoff disk while their position
// was offline, or the map is older than they are. It is safe for concurrent use.
type Finder struct {
	maps   func() *topology.Map
	dial   func(ashlar.HostID) (wire.Pieces, error)
	ctx    context.Context
	cancel context.CancelFunc
	sweeps sync.WaitGroup

	mu struct {
		sync.Mutex
		closed   bool
		sweeping bool
		next     []*search // what the next sweep asks for
		known    map[ashlar.StripeID]*search
	}
}

// search is what is known about the pieces of one stripe. Found and end are written
// before done is closed.
type search struct {
	id     ashlar.StripeID
	pieces int
	done   chan struct{}
	end    time.Time
	found  map[int][]topology.DiskNum
}

// NewFinder returns a finder for the disks of a cluster. Close it to end its searches.
func NewFinder(maps func() *topology.Map, dial func(ashlar.HostID) (wire.Pieces, error)) *Finder {
	f := &Finder{maps: maps, dial: dial}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.mu.known = map[ashlar.StripeID]*search{}
	return f
}

// Close ends the searches under way and waits for them.
func (f *Finder) Close() {
	f.cancel()
	f.mu.Lock()
	f.mu.closed = true
	f.mu.Unlock()
	f.sweeps.Wait()
}

// Piece returns the places of piece i of a stripe, those included that a search has
// found lately.
func (f *Finder) Piece(m *topology.Map, s ashlar.StripeID, i int) Places {
	return places(m, s, i, f.hits(s, i), m.Live)
}

// Sources is Piece for reading. It includes the disks that are not live but serve reads.
func (f *Finder) Sources(m *topology.Map, s ashlar.StripeID, i int) Places {
	return places(m, s, i, f.hits(s, i), m.Readable)
}

func (p Places) has(disk ashlar.DiskID) bool {
	return slices.ContainsFunc(p.Live, func(at topology.Seat) bool { return at.Disk == disk })
}

func (f *Finder) hits(s ashlar.StripeID, i int) []topology.DiskNum {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.mu.known[s]
	if known == nil || !known.over() || time.Since(known.end) > hitsKept {
		return nil
	}
	return known.found[i]
}

// over reports whether the search has ended.
func (s *search) over() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// Search asks all readable disks for the pieces of a stripe, and reports whether it found one in an unexpected
// place. Sources then includes those places. A search within askedAgainAfter gets the same result.
func (f *Finder) Search(ctx context.Context, id ashlar.StripeID, pieces int) bool {
	s := f.begin(id, pieces)
	if s == nil {
		return false
	}
	select {
	case <-s.done:
		return len(s.found) > 0
	case <-ctx.Done():
		return false
	}
}

// begin returns the search for a stripe that is under way or has ended lately, or puts
// one on the next sweep.
func (f *Finder) begin(id ashlar.StripeID, pieces int) *search {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.mu.known[id]; s != nil && (!s.over() || time.Since(s.end) < askedAgainAfter) {
		return s
	}
	if f.mu.closed || len(f.mu.next) >= sweepMax {
		return nil
	}
	f.evictLocked()
	s := &search{id: id, pieces: pieces, done: make(chan struct{})}
	f.mu.known[id] = s
	f.mu.next = append(f.mu.next, s)
	if !f.mu.sweeping {
		f.mu.sweeping = true
		f.sweeps.Go(f.run)
	}
	return s
}

// evictLocked forgets old results, and some others if that is not enough.
func (f *Finder) evictLocked() {
	if len(f.mu.known) < searchesMax {
		return
	}
	maps.DeleteFunc(f.mu.known, func(_ ashlar.StripeID, s *search) bool { return s.over() && time.Since(s.end) > hitsKept })
	for id, s := range f.mu.known {
		if len(f.mu.known) < searchesMax*3/4 {
			return
		}
		if s.over() {
			delete(f.mu.known, id)
		}
	}
}

// run sweeps until nobody searches. One sweep at a time, for all who wait: so the load
// on the disks does not grow with the number of searches.
func (f *Finder) run() {
	for {
		f.mu.Lock()
		batch := f.mu.next
		f.mu.next = nil
		f.mu.sweeping = len(batch) > 0
		f.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		begin := time.Now()
		f.sweep(batch)
		for _, s := range batch {
			s.end = time.Now()
			close(s.done)
		}
		_ = ashlar.Sleep(f.ctx, max(sweepGap, time.Since(begin)))
	}
}

// sweep asks every readable disk once for all the pieces.
func (f *Finder) sweep(batch []*search) {
	m := f.maps()
	if !m.Laid() {
		return
	}
	ctx, cancel := context.WithTimeout(f.ctx, sweepTime)
	defer cancel()
	var ids []wire.PieceID
	var of []*search
	for _, s := range batch {
		s.found = map[int][]topology.DiskNum{}
		for i := range s.pieces {
			ids, of = append(ids, wire.PieceID{Stripe: s.id, Index: uint8(i)}), append(of, s)
		}
	}
	var mu sync.Mutex // guards found
	var all errgroup.Group
	all.SetLimit(callsMax)
	for n := range m.Disks {
		if !m.Readable(topology.DiskNum(n)) {
			continue
		}
		all.Go(func() error {
			d := &m.Disks[n]
			has := f.ask(ctx, d, ids)
			mu.Lock()
			defer mu.Unlock()
			for i, yes := range has {
				if at := int(ids[i].Index); yes && !places(m, of[i].id, at, nil, m.Readable).has(d.ID) {
					of[i].found[at] = append(of[i].found[at], topology.DiskNum(n))
				}
			}
			return nil
		})
	}
	_ = all.Wait() // a disk that does not respond counts as having nothing
}

func (f *Finder) ask(ctx context.Context, d *topology.Disk, ids []wire.PieceID) []bool {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	return Has(ctx, f.dial, topology.Seat{Disk: d.ID, Host: d.Host}, ids)
}

// Has asks a disk which of some pieces it has. It returns nil if the disk does not respond.
func Has(ctx context.Context, dial func(ashlar.HostID) (wire.Pieces, error), at topology.Seat, ids []wire.PieceID) []bool {
	host, err := dial(at.Host)
	if err != nil {
		return nil
	}
	has, err := host.HasPieces(ctx, at.Disk, ids)
	if err != nil || len(has) != len(ids) {
		return nil
	}
	return has
}
