package trash

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

// Bounds of the worker.
const (
	// rowsPerPage is the number of rows that are read, freed and deleted together.
	rowsPerPage = 64
	// pagesPerPass bounds the work on a shard between two checks that it is still led.
	pagesPerPass = 16
	// stripesPerCall bounds the stripes of one call of DeleteStripes, but for a
	// single extent that has more.
	stripesPerCall = 512
	// looksMax bounds the keys that a host checks at once, and looksPerShard those of one shard.
	looksMax      = 16
	looksPerShard = looksMax / 2
	// callsPerSecond bounds the calls of DeleteStripes of one host.
	callsPerSecond = 500
	callTimeout    = time.Minute
	metaTimeout    = 15 * time.Second
	// idle is the pause after a pass that found nothing more to do.
	idle = 5 * time.Second
	// backoffMin and backoffMax bound the pause of a shard after a failed pass.
	backoffMin = time.Second
	backoffMax = 2 * time.Minute
	// keptPause is how long the entries that MayFree keeps wait for the next look.
	keptPause = 30 * time.Second
)

// errKept is the result for an entry that MayFree keeps. It is not a failure.
var errKept = errors.New("the entry is kept")

// errReferenced is logged as a failure, but makes no backlog: the space is that of live data. A recovery from a
// journal with gaps leaves such entries.
var errReferenced = errors.New("it is on the trash list and something refers to it; it is kept")

// worse returns the later of two errors, unless that would hide a backlog.
func worse(earlier, later error) error {
	if later == nil || earlier != nil && errors.Is(later, errReferenced) {
		return earlier
	}
	return later
}

// Referee knows the rows that refer to stripes.
type Referee interface {
	// Refers reports for each extent, of which Write and Part matter, whether a
	// row other than a trash row refers to it. It is linearizable.
	Refers(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error)
}

// Worker deletes the stripes of old trash. Fill in the exported fields before
// Run; do not change them after. The zero value of none of them but Referee,
// MayFree, Cleared, Clock and Log is useful.
type Worker struct {
	Store   meta.Store
	Stripes wire.Stripes
	// Led returns the shards that this host leads now. Two hosts that believe
	// to lead the same shard do no harm: every step may be repeated.
	Led func() []ashlar.ShardID
	// Referee is asked before anything is freed. Nil: the list is trusted.
	Referee Referee
	// MayFree is asked right before an entry is freed. While it fails, the entry stays, and with Busy
	// that is not counted or logged as a failure. Nil: none stays.
	MayFree func(ctx context.Context, bucket ashlar.BucketID, key string) error
	// Cleared is asked first, about entries of one key. True says that neither the Referee nor MayFree
	// has a reason to keep any of them. Otherwise, or if it is nil, those two decide.
	Cleared func(ctx context.Context, entries []Entry) bool
	// Grace is how long an entry lies before it is freed.
	Grace time.Duration
	// Clock is time.Now if nil.
	Clock func() time.Time
	// Log discards if nil.
	Log *slog.Logger

	stats struct {
		rows, bytes, errors, held atomic.Uint64
		lagNS                     atomic.Int64
	}
	limit  *rate.Limiter
	looks  chan struct{}                  // one token for each key that is being checked
	shards map[ashlar.ShardID]*shardState // touched only by Run's goroutine
	behind behind
}

// Stats is what a worker has done since it was started.
type Stats struct {
	// Rows and Bytes (of user data) that were freed.
	Rows, Bytes uint64
	// Errors counts calls that failed and will be repeated.
	Errors uint64
	// Held counts the looks at entries that something refers to: they are not
	// freed, and somebody made a mistake.
	Held uint64
	// Lag is how long after its grace the last freed row was freed.
	Lag time.Duration
}

// shardState is where the worker stands in a shard's list.
type shardState struct {
	// busy is set while a goroutine works on the shard. That one owns the fields below.
	busy atomic.Bool
	// cursor is where the next pass starts; empty is the front. It moves past
	// rows that fail, so that one dead disk does not hold up the rest.
	cursor []byte
	// untried is where the rows begin that no pass has reached. They do not wait for retryAt.
	untried  []byte
	failures int
	// retryAt is not zero while rows that failed or were kept lie before untried.
	retryAt time.Time
	// kept: a row was kept since the cursor was at the front.
	kept bool
	// failed: a pass has failed since then.
	failed bool
}

// Stats may be called at any time.
func (w *Worker) Stats() Stats {
	return Stats{
		Rows: w.stats.rows.Load(), Bytes: w.stats.bytes.Load(), Errors: w.stats.errors.Load(), Held: w.stats.held.Load(),
		Lag: time.Duration(w.stats.lagNS.Load()),
	}
}

// Run works until ctx ends and then returns its error. It may be called once.
func (w *Worker) Run(ctx context.Context) error {
	w.init()
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		for _, id := range w.follow() {
			if st := w.shards[id]; st.busy.CompareAndSwap(false, true) {
				wg.Go(func() { // a shard that is slow or has a backlog delays no other
					defer st.busy.Store(false)
					for w.turn(ctx, id, st) && slices.Contains(w.Led(), id) {
					}
				})
			}
		}
		if err := ashlar.Sleep(ctx, ashlar.PollPause(ctx, idle)); err != nil {
			return err
		}
	}
}

func (w *Worker) init() {
	if w.Clock == nil {
		w.Clock = time.Now
	}
	if w.Log == nil {
		w.Log = slog.New(slog.DiscardHandler)
	}
	w.limit = rate.NewLimiter(callsPerSecond, rowsPerPage)
	w.looks = make(chan struct{}, looksMax)
	w.shards = map[ashlar.ShardID]*shardState{}
}

// follow returns the shards that are led now. It gives each a state, and forgets the others.
func (w *Worker) follow() []ashlar.ShardID {
	led := w.Led()
	states := make(map[ashlar.ShardID]*shardState, len(led))
	for _, id := range led {
		states[id] = cmp.Or(w.shards[id], &shardState{})
	}
	w.shards = states
	w.behind.keep(states)
	return led
}

// turn gives a shard one pass and reports whether it has more to do.
func (w *Worker) turn(ctx context.Context, id ashlar.ShardID, st *shardState) (more bool) {
	if ctx.Err() != nil {
		return false
	}
	if !st.retryAt.IsZero() && st.untried != nil {
		fresh := shardState{cursor: st.untried, untried: st.untried}
		more, _, _ = w.pass(ctx, id, &fresh) // what fails is retried, and logged, below
		st.untried = fresh.untried
	}
	if w.Clock().Before(st.retryAt) {
		return more
	}
	w.behind.begin(st, id, w.Clock())
	left, failed, err := w.pass(ctx, id, st)
	w.behind.end(st, err)
	if failed == 0 && err == nil {
		st.failures = 0
		switch {
		case left:
			more = true
		case st.kept:
			st.kept, st.retryAt = false, w.Clock().Add(keptPause)
		default:
			st.retryAt = time.Time{}
		}
		return more
	}
	pause := ashlar.Backoff{Min: backoffMin, Max: backoffMax}.Pause(st.failures)
	st.failures, st.retryAt = st.failures+1, w.Clock().Add(pause)
	if ctx.Err() == nil {
		w.Log.Warn("trash: some entries could not be freed, will retry", "shard", uint32(id),
			"entries", failed, "after", pause, "error", err)
	}
	return more
}

// pass frees what is old enough on one shard, from the cursor on, within its
// bounds. It returns whether there is more, how many entries failed, and the
// last error.
func (w *Worker) pass(ctx context.Context, id ashlar.ShardID, st *shardState) (more bool, failed int, err error) {
	due, err := w.due(ctx, id)
	if err != nil {
		w.stats.errors.Add(1)
		return false, 0, err
	}
	end := before(due)
	start := st.cursor
	if len(start) == 0 {
		start = []byte{Kind}
	}
	pages := 0
	for page, e := range w.scanner(id).Pages(ctx, meta.ScanRequest{Start: start, End: end, Limit: rowsPerPage}) {
		if e != nil {
			w.stats.errors.Add(1)
			return false, failed, e
		}
		n, kept, e := w.free(ctx, id, page.Rows)
		failed += n
		st.kept = st.kept || kept
		err = worse(err, e)
		if n := len(page.Rows); n > 0 && bytes.Compare(page.Rows[n-1].Key, st.untried) >= 0 {
			st.untried = append(bytes.Clone(page.Rows[n-1].Key), 0)
		}
		if page.Next == nil || ctx.Err() != nil {
			break
		}
		if pages++; pages == pagesPerPass {
			st.cursor = page.Next
			return true, failed, err
		}
	}
	st.cursor = nil
	return false, failed, err
}

func (w *Worker) scanner(id ashlar.ShardID) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		if bytes.Compare(req.Start, req.End) >= 0 {
			return meta.ScanPage{}, nil
		}
		ctx, cancel := context.WithTimeout(ctx, metaTimeout)
		defer cancel()
		return w.Store.Scan(ctx, id, req)
	}
}

// free deletes the stripes of the rows and then, in one transaction, the rows
// whose stripes are gone. It reports whether MayFree kept any.
func (w *Worker) free(ctx context.Context, id ashlar.ShardID, rows []meta.Row) (failed int, kept bool, err error) {
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
	var done []Entry
	results := w.freeRows(ctx, rows)
	for i, row := range rows {
		e, rest, rowErr := results[i].Entry, results[i].rest, results[i].err
		if rowErr == errKept {
			kept = true
			continue
		}
		if rowErr != nil {
			w.stats.errors.Add(1)
			failed++
			err = worse(err, rowErr)
			if len(rest) == 0 || len(rest) == len(e.Extents) {
				continue
			}
			// Some of it is gone: remember that, under the same key.
			e.Extents = rest
			if put, perr := Row(e); perr == nil {
				txn.Conds = append(txn.Conds, meta.Cond{Key: row.Key, Kind: meta.CondVersion, Version: row.Version})
				txn.Puts = append(txn.Puts, meta.Put{Key: row.Key, Value: put.Value})
			}
			continue
		}
		done = append(done, e)
		txn.Deletes = append(txn.Deletes, row.Key)
	}
	if len(txn.Deletes)+len(txn.Puts) == 0 {
		return failed, kept, err
	}
	ctx, cancel := context.WithTimeout(ctx, metaTimeout)
	defer cancel()
	if cerr := w.Store.Commit(ctx, id, txn); cerr != nil {
		w.stats.errors.Add(1)
		return len(rows), kept, cerr
	}
	w.count(done)
	return failed, kept, err
}

func (w *Worker) deleteStripes(ctx context.Context, e Entry, extents []ashlar.Extent) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return w.Stripes.DeleteStripes(ctx, e.Bucket, e.Key, extents)
}

// batch returns how many of the extents go into one call.
func batch(extents []ashlar.Extent) int {
	var stripes uint64
	for i, x := range extents {
		if x.StripeBytes > 0 {
			stripes += (x.Bytes + uint64(x.StripeBytes) - 1) / uint64(x.StripeBytes)
		}
		if stripes > stripesPerCall {
			return max(i, 1)
		}
	}
	return len(extents)
}

func (w *Worker) count(done []Entry) {
	for _, e := range done {
		for _, x := range e.Extents {
			w.stats.bytes.Add(x.Bytes)
		}
		w.stats.lagNS.Store(int64(max(0, w.Clock().Sub(e.Dropped)-w.Grace)))
	}
	w.stats.rows.Add(uint64(len(done)))
}
