package census

// The coordinator hands out one range at a time, and repeats those that a failure has touched.

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// rangeStripes is about the size of a range, unless one placement group has more.
	rangeStripes = 32 * listMax
	// A range is tried attemptsMin times, and until the entire check has made no progress for as long
	// as it has worked, within these bounds. A restarting host is back or offline after patienceMin.
	attemptsMin = 3
	patienceMin = 4 * time.Second
	patienceMax = 5 * time.Minute
)

// coordinator is one host's run of a check.
type coordinator struct {
	c       *Census
	m       *topology.Map
	id      ashlar.ID
	hosts   []ashlar.HostID
	awaited []health.Filled
	tally   *tally
	sources *sources

	mu         sync.Mutex
	position   *position
	failed     wire.Count // the sum of the ranges that have failed permanently
	incomplete bool       // a range has failed permanently, so no other is repeated any more
	progress   time.Time  // when the last range was completed
}

// run compares the ranges that the position lacks.
func (k *coordinator) run(ctx context.Context) {
	held, release := context.WithCancel(ctx)
	k.sources = k.c.newSources(held, k.id, k.hosts, len(k.m.Shards))
	defer k.sources.wg.Wait()
	defer release()
	_, rows := k.sources.await(ctx)
	merging := time.Now()
	k.tally.sorting = rows.Worked
	todo := k.plan(rows)
	planned := len(todo)
	var wg sync.WaitGroup
	for i := range min(planned, rangesAtOnce*len(k.hosts)) {
		wg.Go(func() {
			for n := range todo {
				k.compare(ctx, i, n)
			}
		})
	}
	wg.Wait()
	p := k.position
	k.tally.find(func(f *findings) { f.add(p.Found) })
	if planned > 0 {
		completed := planned - (1<<p.Bits - p.Count.Done)
		k.tally.kept = time.Since(merging) / time.Duration(planned) * time.Duration(completed)
	}
	if k.tally.findings().Error != "" || ctx.Err() != nil {
		return
	}
	// A share without ranges tells a host that the search for orphans has covered everything.
	none := merge{CountRequest: wire.CountRequest{ID: k.id, Part: 1, Parts: 2}, Complete: true}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	parallel.Each(hostsAtOnce, slices.All(k.hosts), func(_ int, h ashlar.HostID) {
		_, _ = k.c.call(ctx, h, request{Merge: &none}) // the stored result says so too
	})
}

// plan returns the ranges to compare, in a closed channel.
func (k *coordinator) plan(rows sorted) <-chan uint32 {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.position
	if p.Count.Done == 0 {
		size := max(rows.Stripes/rangeStripes, len(k.hosts)-1)
		if rows.Error != "" { // the size is not known
			size = max(size, 4*rangesAtOnce*len(k.hosts))
		}
		p.Bits = min(p.GroupBits, uint8(bits.Len(uint(size))))
		p.Done = make([]byte, 1<<p.Bits/8+1)
	}
	k.progress = time.Now()
	k.tally.share(2) // part 0 is the complete ranges, and part 1 the failed ones
	k.tally.tell(0, p.Count)
	k.tally.add(func(c *wire.Count) { c.Began, c.Ranges = p.Began, 1<<p.Bits })
	todo := make(chan uint32, 1<<p.Bits)
	defer close(todo)
	for n := range uint32(1) << p.Bits {
		if p.Done[n/8]&(1<<(n%8)) == 0 {
			todo <- n
		}
	}
	return todo
}

// compare has range n compared until its result is final. It starts with the host at an index of k.hosts,
// and takes the next one for each further attempt.
func (k *coordinator) compare(ctx context.Context, host int, n uint32) {
	for attempt := 0; ctx.Err() == nil; attempt++ {
		sources, rows := k.sources.await(ctx)
		req := k.request(n, attempt)
		req.Sources, req.Complete = sources, rows.Error == ""
		count, found := k.attempt(ctx, host+attempt, req)
		found.Error = cmp.Or(rows.Error, found.Error)
		// If every piece of every row was seen, a silent host matters only if it has a position in the range.
		if count.Lacking+count.Young == 0 {
			count.Silent = slices.DeleteFunc(count.Silent, func(name string) bool { return !k.holds(name, n) })
		}
		if found.Error != "" {
			k.sources.doubt() // a lost list may be the cause
		}
		pause, again := k.record(n, count, found, attempt+1 >= attemptsMin, !req.Complete)
		if !again || ashlar.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// request returns the request for range n. Hosts remember results by the CountRequest, so each attempt needs
// another one. It varies Parts: a host counts the ranges Part, Part+Parts and so on, so any value that is at
// least the number of ranges selects only range n.
func (k *coordinator) request(n uint32, attempt int) *merge {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.position
	req := &merge{
		CountRequest: wire.CountRequest{ID: k.id, Part: n, Parts: 1<<p.Bits + uint32(attempt), Bits: p.Bits},
		Epoch:        k.m.Epoch, GroupBits: p.GroupBits, OneOf: max(1, 1<<p.Bits/len(k.hosts)), Silent: k.failed.Silent,
	}
	for _, f := range k.awaited {
		if uint32(f.Group)%(1<<p.GroupBits)>>(p.GroupBits-p.Bits) == n {
			req.Awaited = append(req.Awaited, f)
		}
	}
	return req
}

// attempt asks the first online host from an index on. If that fails, this one takes over.
func (k *coordinator) attempt(ctx context.Context, first int, req *merge) (wire.Count, findings) {
	for !k.c.online(k.hosts[first%len(k.hosts)]) { // the loop ends, because this host counts as online
		first++
	}
	ended := func(r reply) bool { return r.Found != nil && r.Count != nil }
	r, err := k.c.await(ctx, k.hosts[first%len(k.hosts)], request{Merge: req}, ended)
	if err != nil && ctx.Err() == nil {
		r, err = k.c.await(ctx, k.c.cfg.Self(), request{Merge: req}, ended)
	}
	if err != nil {
		return wire.Count{}, findings{Error: err.Error()}
	}
	r.Count.Ranges = 0 // the tally has them all
	return *r.Count, *r.Found
}

// holds reports whether a host has a position in a placement group of a range.
func (k *coordinator) holds(name string, n uint32) bool {
	m := k.c.cfg.Maps()
	width := max(1, m.TableLen()>>k.position.Bits)
	for first := int(n) * width; first < len(m.Groups); first += m.TableLen() {
		for g := first; g < first+width; g++ {
			for _, disk := range m.Groups[g].Holders() {
				if h := m.Host(m.Disks[disk].Host); h != nil && h.Name == name {
					return true
				}
			}
		}
	}
	return false
}

// record adds the result of a range, or says that it is to be repeated after a pause. Tried says that it has
// had attemptsMin attempts, and hopeless that rows are missing, which no repetition changes.
func (k *coordinator) record(n uint32, count wire.Count, found findings, tried, hopeless bool) (pause time.Duration, again bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.position
	if found.Error == "" && len(count.Silent) == 0 {
		p.Done[n/8] |= 1 << (n % 8)
		p.Count, k.progress = sum(p.Count, count), time.Now()
		p.Found.add(found)
		k.tally.tell(0, p.Count)
		return 0, false
	}
	patience := min(max(k.progress.Sub(k.tally.began), patienceMin), patienceMax)
	k.incomplete = k.incomplete || hopeless || tried && time.Since(k.progress) >= patience
	if !k.incomplete {
		return min(patience/8, patienceMin), true
	}
	k.failed = sum(k.failed, count)
	k.tally.tell(1, k.failed)
	k.tally.find(func(f *findings) { f.add(found) })
	return 0, false
}

// sum adds two counts.
func sum(a, b wire.Count) wire.Count { return (&tally{own: a, parts: []wire.Count{b}}).count() }
