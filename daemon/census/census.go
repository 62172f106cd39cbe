package census

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// runsMax bounds the counts that a host remembers, running or ended.
	runsMax = 64
	// firstAfter is the delay after a host's start before it first looks whether a check is due.
	firstAfter = 10 * time.Minute
	periodMin  = 10 * time.Second
	lookEvery  = time.Minute
)

// Config is what a count needs of its host.
type Config struct {
	// Maps returns the newest map seen. Dial returns the disks of a host, which may be this one.
	Maps func() *topology.Map
	Dial func(ashlar.HostID) (wire.Pieces, error)
	// Whose names the object that a piece on a disk belongs to, and reports whether a row refers to
	// its stripe. If it is nil, both stay unknown.
	Whose func(ctx context.Context, at topology.Seat, id wire.PieceID) (object string, refers bool, err error)
	// Kept reports whether a piece that no row refers to may be the last copy of an unreadable version.
	// Nil: none is.
	Kept func(ctx context.Context, at topology.Seat, id wire.PieceID) (bool, error)
	// Rows calls fn for every version and part on some shards. It continues past a shard that
	// fails, and returns the error at the end. Nil: stripes are counted from the disks alone,
	// and the next seven fields are not used.
	Rows func(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error
	// Partitions calls fn with an entry for each partition of each bucket, and with its shard. PartitionRows is Rows
	// for some of those entries, on any host. If they are nil, every host that sorts calls Rows, which reads all buckets.
	Partitions    func(ctx context.Context, fn func(shard ashlar.ShardID, entry []byte) error) error
	PartitionRows func(ctx context.Context, entries iter.Seq2[[]byte, error], fn func(ashlar.BucketID, string, []ashlar.Extent) error) error
	// Refers reports whether a row refers to a stripe now, and names the object.
	Refers func(context.Context, ashlar.StripeID, ashlar.Owner) (object string, refers bool, err error)
	// Self returns the id of this host.
	Self func() ashlar.HostID
	// TempDir holds temporary files for as long as TempSpace, if set, returns nil.
	TempDir   string
	TempSpace func() error
	// Orphans, if set, is given the stripes that no row refers to. It may block.
	Orphans func(context.Context, []rollcall.Held)
	// Missing queues a piece for repair, and reports false if the queue is full. It must not block.
	Missing func(stripe.Missed) bool
	// Store keeps the result. Leads reports whether this host leads shard 0, and so starts a check
	// once in a Period.
	Store meta.Store
	Leads func() bool
	// Status asks the quorum for the progress of rebuilds, whose durations are recorded.
	Status func(context.Context) (health.Status, error)
	// Settle is the age from which a stripe should have all its pieces.
	Settle, Period time.Duration
	Log            *slog.Logger

	confirm time.Duration // for tests; zero: confirmAfter
}

// Census counts for one host. It is safe for concurrent use.
type Census struct {
	cfg   Config
	limit *rate.Limiter             // of the pieces that are listed for this host
	beat  chan *health.CheckRequest // of capacity 1: a heartbeat of a leader of shard 0
	steps atomic.Uint64             // the work on checks, which shows the placement leader that they advance

	mu struct {
		sync.Mutex
		ctx    context.Context // nil unless Run runs
		runs   map[wire.CountRequest]*run
		led    *run // the last check that this host ran as the leader
		tables map[tableID]*table
		report *health.Check // the stored result; nil unless this host leads shard 0 and has read it
		swept  time.Time     // when this host last looked for orphans in its share
		// unstored has the Error and Failed of the last check, if its result could not be stored.
		unstored health.Check
		// partitions are those of the checks that this host coordinates.
		partitions map[ashlar.ID]*partitionLists
	}
	wg sync.WaitGroup // added to under mu, while ctx is set
}

// run is one count, running or ended.
type run struct {
	ended time.Time // guarded by Census.mu
	tally *tally
}

// New returns a census. It counts nothing before Run.
func New(cfg Config) *Census {
	cfg.confirm, cfg.Log = cmp.Or(cfg.confirm, confirmAfter), cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	c := &Census{cfg: cfg, beat: make(chan *health.CheckRequest, 1)}
	c.limit = rate.NewLimiter(piecesPerSecond, piecesPerSecond)
	c.steps.Store(1) // 0 is from a release that counts none
	c.mu.tables = map[tableID]*table{}
	c.mu.partitions = map[ashlar.ID]*partitionLists{}
	c.mu.runs = map[wire.CountRequest]*run{}
	return c
}

// CountStripes begins a count, or returns its progress if the request is known.
func (c *Census) CountStripes(_ context.Context, req wire.CountRequest) (wire.Count, error) {
	t, err := c.begin(req, nil, nil)
	if err != nil {
		return wire.Count{}, err
	}
	return t.count(), nil
}

var errNotRunning = errors.New("the host is starting or ending")

// begin returns the tally of a count, which it starts if the request is new. A request with Parts is a share
// of another host's count, and any other counts the entire cluster. Rows is set for a share that is compared
// with the rows, and led for a check that this host runs as the leader of shard 0.
func (c *Census) begin(req wire.CountRequest, rows *merge, led *health.CheckRequest) (*tally, error) {
	const op = "census: count"
	m := c.cfg.Maps()
	if !m.Formed() {
		return nil, ashlar.E(op, "", ashlar.Unavailable, errors.New("the cluster is not formed"))
	}
	if rows != nil && m.Epoch < rows.Epoch {
		return nil, ashlar.E(op, "", ashlar.Unavailable, errors.New("this host has an older cluster map"))
	}
	if req.Parts > 0 && (req.Part >= req.Parts || req.Bits > 32) {
		return nil, ashlar.E(op, "", ashlar.Invalid, errors.New("no such part"))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.mu.runs[req]; r != nil {
		return r.tally, nil
	}
	if c.mu.ctx == nil {
		return nil, ashlar.E(op, "", ashlar.Unavailable, errNotRunning)
	}
	if r := c.mu.led; led != nil && r != nil && r.ended.IsZero() { // two would overwrite each other's stored position
		return nil, ashlar.E(op, "", ashlar.Busy, errors.New("a data check is in progress"))
	}
	if !c.makeSpaceLocked() {
		return nil, ashlar.E(op, "", ashlar.Busy, errors.New("other counts are under way: try again when they have ended"))
	}
	r := &run{tally: newTally(req.ID)}
	c.mu.runs[req] = r
	if led != nil {
		c.mu.led = r
	}
	ctx := c.mu.ctx
	c.wg.Go(func() {
		defer close(r.tally.done)
		switch {
		case req.Parts > 0:
			c.share(ctx, m, req, rows, r.tally)
		case c.cfg.Rows != nil:
			c.check(ctx, m, req.ID, led, r.tally)
		default:
			c.cluster(ctx, m, req, r.tally)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		r.ended = time.Now()
		if ctx.Err() != nil {
			delete(c.mu.runs, req)
		}
	})
	return r.tally, nil
}

// makeSpaceLocked forgets the count that ended first if runsMax are known, and reports whether another
// may begin.
func (c *Census) makeSpaceLocked() bool {
	if len(c.mu.runs) < runsMax {
		return true
	}
	var oldest wire.CountRequest
	var ended time.Time
	for req, r := range c.mu.runs {
		if !r.ended.IsZero() && (ended.IsZero() || r.ended.Before(ended)) {
			oldest, ended = req, r.ended
		}
	}
	delete(c.mu.runs, oldest)
	return !ended.IsZero()
}

// Run serves the requests of other hosts until ctx ends. While this host leads shard 0, it also starts a
// check once in a Period.
func (c *Census) Run(ctx context.Context) {
	c.mu.Lock()
	c.mu.ctx = ctx
	c.wg.Go(func() { c.followRepairs(ctx) })
	c.wg.Go(func() { c.lead(ctx) })
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.mu.ctx = nil
		c.mu.Unlock()
		c.wg.Wait()
	}()
	period := max(c.cfg.Period, periodMin)
	due := time.Now().Add(min(period, firstAfter))
	for now := range loop.Ticks(ctx, min(lookEvery, period/4)) {
		if now.Before(due) || !c.cfg.Maps().Formed() || !c.cfg.Leads() {
			continue
		}
		last, err := Last(ctx, c.cfg.Store)
		if err != nil {
			continue // the next tick asks again
		}
		if last != nil && time.Since(last.Ended).Abs() < period { // the clock of its host may have been ahead
			due = last.Ended.Add(period)
			continue
		}
		if _, err := c.begin(wire.CountRequest{ID: ashlar.NewID()}, nil, &health.CheckRequest{}); err == nil {
			due = time.Now().Add(period)
		}
	}
}
