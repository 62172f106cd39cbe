package rewrite

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// A gateway copies up to copiesMax small batches at once. One above largeBytes counts as
	// largeWeight of them, because it holds the memory of stripes.
	copiesMax   = 16
	largeBytes  = ashlar.MiB
	largeWeight = 4
	// statusEvery is the least time between two reads of the status. A write shows in it after two of
	// them.
	statusEvery      = 2 * time.Second
	statusPerGateway = 50 * time.Millisecond
	// Rewrites leave a tenth of a class's capacity to clients, or a twentieth if that much needs
	// no compaction.
	reserveShare, writableReserveShare = 10, 20
	// burst is how much unused budget is saved up.
	burst = 100 * time.Millisecond
	// While pieces are rebuilt or moved, transitions get this share of the budget.
	movingShare = 4
)

// waitError is a reason to stop for now that is no fault of the version at hand.
type waitError string

func (e waitError) Error() string { return string(e) }

const (
	errPaused     = waitError("moves are paused")
	errMovesFirst = waitError("rebuilds and rebalancing go first")
	errSuperseded = waitError("a storage class has changed")
	errOldMap     = waitError("the cluster map does not show yet that buckets have compression")
	errNoStatus   = waitError("the free space is not known while hosts or the placement quorum are offline")
)

// gate keeps the copies of one gateway within its share of the budget and of the free space.
type gate struct {
	c       *Cluster
	copies  *semaphore.Weighted
	looking chan struct{} // holds a token while the status is read

	mu        sync.Mutex
	status    *health.Status // nil if it could not be read
	looked    time.Time
	gateways  int
	rate      float64 // bytes per second
	overdrawn float64 // bytes that were admitted ahead of the budget, as of paid
	paid      time.Time
	// These are raw bytes that the status may not show yet.
	inFlight uint64
	recent   [2]uint64
}

func newGate(c *Cluster) *gate {
	return &gate{c: c, copies: semaphore.NewWeighted(copiesMax), looking: make(chan struct{}, 1), gateways: 1}
}

// budget is what all hosts together may read and write in a second.
func budget(m *topology.Map) float64 {
	var sum uint64
	for _, h := range m.Hosts {
		if h.State == topology.HostUp {
			sum += m.MoveBudget(h.ID)
		}
	}
	return float64(max(sum, 1))
}

// admit waits for the budget, and returns a waitError if the copy may not start. Stop says why the
// caller's work must pause.
func (g *gate) admit(ctx context.Context, to topology.Class, extents []ashlar.Extent, stop func(*topology.Map) error) (done func(), err error) {
	if len(extents) == 0 {
		return func() {}, nil
	}
	cost, weight := classPlan(to, extents), int64(1)
	if cost.Bytes > largeBytes {
		weight = largeWeight
	}
	if err := g.copies.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	for {
		var wait time.Duration
		m := g.c.Maps()
		if err = stop(m); err == nil {
			g.look(ctx, m)
			wait, err = g.charge(to, extents, cost)
		}
		if err == nil && wait > 0 {
			err = ashlar.Sleep(ctx, min(wait, time.Second))
		}
		if err != nil {
			g.copies.Release(weight)
			return nil, err
		}
		if wait == 0 {
			return func() {
				g.copies.Release(weight)
				g.mu.Lock()
				defer g.mu.Unlock()
				g.inFlight -= cost.RawBytesAfter
				g.recent[0] += cost.RawBytesAfter
			}, nil
		}
	}
}

// look reads the status again if it is old.
func (g *gate) look(ctx context.Context, m *topology.Map) {
	g.looking <- struct{}{}
	defer func() { <-g.looking }()
	g.mu.Lock()
	fresh := time.Since(g.looked) < max(statusEvery, time.Duration(g.gateways)*statusPerGateway)
	g.mu.Unlock()
	if fresh {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	st, err := g.c.Status(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.status, g.looked = nil, time.Now()
	if err == nil {
		g.status, g.gateways, g.recent = &st, max(len(st.Gateways), 1), [2]uint64{0, g.recent[0]}
	}
	g.rate = budget(m) / float64(g.gateways)
	if m.Filling() {
		g.rate /= movingShare
	}
}

// charge counts a copy against the budget. If earlier copies have used the budget up, it returns how long
// to wait instead.
func (g *gate) charge(to topology.Class, extents []ashlar.Extent, cost ClassPlan) (wait time.Duration, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.overdrawn, g.paid = max(g.overdrawn-g.rate*now.Sub(g.paid).Seconds(), -g.rate*burst.Seconds()), now
	if g.overdrawn > 0 {
		return max(time.Duration(min(g.overdrawn/g.rate, 60)*float64(time.Second)), time.Millisecond), nil
	}
	unseen := (g.inFlight + g.recent[0] + g.recent[1]) * uint64(g.gateways) // the others do as much
	for _, x := range extents {
		if err := hasSpace(g.status, to, x.Bytes <= uint64(to.SmallMax), cost.RawBytesAfter+unseen); err != nil {
			return 0, err
		}
	}
	g.overdrawn += float64(cost.diskBytes())
	g.inFlight += cost.RawBytesAfter
	return 0, nil
}

// hasSpace checks that so many raw bytes fit into the disks of a class, or of its small objects.
func hasSpace(st *health.Status, to topology.Class, small bool, raw uint64) error {
	if st == nil {
		return errNoStatus
	}
	i := slices.IndexFunc(st.Classes, func(c health.ClassStatus) bool { return c.Name == to.Name })
	if i < 0 {
		return errNoStatus
	}
	capacity, code := st.Classes[i].Room, to.Large
	if small && to.SmallTable != to.Table {
		capacity, code = st.Classes[i].SmallRoom, to.Small
	}
	if capacity == nil {
		return errNoStatus
	}
	writable, free := int64(capacity.IntactBytes()), int64(capacity.IntactBytes()+capacity.ReclaimableBytes)
	usable := free / int64(max(100-capacity.UsedPercent, 1)) * 100
	needed := int64(raw) / int64(code.Pieces()) * int64(code.K)
	if capacity.RawPerByte > 0 { // the free space is for the content that the class has
		needed = int64(float64(raw) / capacity.RawPerByte)
	}
	if needed >= max(free-usable/reserveShare, writable-usable/writableReserveShare) {
		return waitError("class " + to.Name + " needs free space; the old pieces are freed after trash-grace")
	}
	return nil
}
