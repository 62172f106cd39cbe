package journaling

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// checkpointsMax bounds the checkpoints that one host writes at once.
	checkpointsMax = 2
	// memoryBytes bounds the pieces in flight, of changes and of checkpoints each.
	memoryBytes = 32 * ashlar.MiB
	callMax     = 10 * time.Second
	pauseMax    = time.Second
)

// callBackoff is the pause after a call that failed.
var callBackoff = ashlar.Backoff{Min: 20 * time.Millisecond, Max: callMax}

// Stripes is what the journal needs of the host's coordinator.
type Stripes interface {
	WriteJournal(ctx context.Context, s ashlar.Stripe, owner ashlar.Owner, data []byte, memory *buffer.Share) error
	DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error
}

// Config is what a Writer needs of its host.
type Config struct {
	Self ashlar.HostID
	// Maps returns the newest map. The channel of MapChanged is closed when there is a newer one.
	Maps       func() *topology.Map
	MapChanged func() <-chan struct{}
	// RefreshMap, if set, asks the placement quorum for its map.
	RefreshMap func(context.Context) error
	// Store reaches all shards, Dial the disks of all hosts. What Counters returns can also list them.
	Store    meta.Store
	Dial     func(ashlar.HostID) (wire.Pieces, error)
	Counters func(ashlar.HostID) (wire.Pieces, error)
	Stripes  Stripes
	// Replicas returns those of the host, from Run on.
	Replicas func() *replica.Host
	// Changed is called when a shard begins or ceases to be held back. It must not block.
	Changed func()
	// HasSpace reports whether the cluster is known to have no full placement group.
	HasSpace func(context.Context) bool
	// Copied says that the host has started from files that were copied while it ran, so that its disks may be
	// older than its rows.
	Copied bool
	// Missing queues a piece for repair.
	Missing func(stripe.Missed)
	Pool    *buffer.Pool
	Log     *slog.Logger
}

// Writer writes the journals of the shards that one host leads. It is safe for concurrent use.
type Writer struct {
	cfg           Config
	changes, bulk *buffer.Share
	checkpoints   chan struct{} // one token for each that is being written
	begun         chan struct{} // of capacity 1: there is a new leader
	survey        *survey
	inspected     sync.Map // the onlinePeriod in which each disk of this host was last listed (inspect.go)
	compared      sync.Map // and the one in which it was last compared with the shards
	keepBefore    atomic.Pointer[time.Time]

	inspecting atomic.Pointer[stall.Watch] // nil before Run

	mu sync.Mutex
	// A shard can have two: a restored quorum names an old replica again, while its successor still leads.
	leaders []*leader
}

// leader is the journal of one shard for one term of its leader, which can have several sessions.
type leader struct {
	*replica.Tenure
	started bool // belongs to Run

	mu     sync.Mutex
	status health.Journal // without the lag, which Writer.Status adds
	cause  string         // why changes are not written
	since  time.Time      // of the oldest change that the journal lacks; zero if there is none
	// unusable: the journal needs a checkpoint. noSpace: the disks are too full for that.
	unusable, noSpace bool
	// blocked is since when the trash has waited for a journal that has no space.
	blocked time.Time
	// claimed: a session has begun.
	claimed  bool
	savedMap savedMap
}

func (l *leader) update(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// New returns a Writer, which writes while Run runs.
func New(cfg Config) *Writer {
	return &Writer{
		cfg: cfg, changes: cfg.Pool.Share(memoryBytes), bulk: cfg.Pool.Share(memoryBytes),
		survey:      newSurvey(&cfg),
		checkpoints: make(chan struct{}, checkpointsMax), begun: make(chan struct{}, 1),
	}
}

// Lead starts the journal of a replica that has become the leader. It is for replica.Config.Journal.
func (w *Writer) Lead(t *replica.Tenure) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := &leader{Tenure: t, since: time.Now(), status: health.Journal{State: health.JournalStarting}}
	if !t.Confirmed() {
		l.status.State = health.JournalComparing
	}
	w.leaders = append(w.leaders, l)
	loop.Wake(w.begun)
}

// led returns the current leaders in the order of their shards.
func (w *Writer) led() []*leader {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leaders = slices.DeleteFunc(w.leaders, func(l *leader) bool { return l.Context().Err() != nil })
	return slices.SortedStableFunc(slices.Values(w.leaders), func(a, b *leader) int { return cmp.Compare(a.Shard(), b.Shard()) })
}

// listed returns those leaders whose replicas the map names.
func (w *Writer) listed() []*leader {
	return slices.DeleteFunc(w.led(), func(l *leader) bool { return !l.Listed() })
}

// Run writes until ctx ends. Local is the host's own replicas.
func (w *Writer) Run(ctx context.Context, local meta.Store) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { w.inspect(ctx) })
	for range loop.Receive(ctx, w.begun) {
		for _, l := range w.led() {
			if !l.started {
				l.started = true
				wg.Go(func() { w.lead(ctx, local, l) })
				if l.Shard() == 0 {
					wg.Go(func() { w.removeGuard(ctx, l) })
				}
			}
		}
	}
}

// lead runs one session after another until the leader's term ends.
func (w *Writer) lead(ctx context.Context, local meta.Store, l *leader) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	for failures := 0; ctx.Err() == nil; failures++ {
		changed := w.cfg.MapChanged()
		if m := w.cfg.Maps(); !m.Formed() || int(l.Shard()) >= len(m.Shards) || m.Shards[l.Shard()].Starting {
			l.update(func() { l.status.State = health.JournalStarting }) // the quorum waits for its leader
			select {
			case <-changed:
			case <-ctx.Done():
			}
			l.update(func() {
				l.since = time.Now()
				if !l.Confirmed() {
					l.status.State = health.JournalComparing
				}
			})
			continue
		}
		s := &session{w: w, local: local, l: l, log: w.cfg.Log.With("shard", l.Shard()), done: make(chan func())}
		err := s.run(ctx)
		if s.next > 0 && time.Since(s.began) > time.Minute {
			failures = 0
		}
		if ctx.Err() == nil && !errors.Is(err, errOutdated) && !errors.Is(err, errForked) {
			s.failed(err)
			w.awaitRetry(ctx, l, changed, failures)
		}
	}
}

// awaitRetry pauses before another attempt. A new map ends the pause at once, and a waiting response
// limits it to pauseMax.
func (w *Writer) awaitRetry(ctx context.Context, l *leader, mapChanged <-chan struct{}, failures int) {
	least := min(callBackoff.Pause(failures), pauseMax)
	_ = ashlar.SleepUnless(ctx, least, mapChanged) // the caller looks at ctx
	if least == pauseMax {
		select {
		case <-time.After(ashlar.PollPause(ctx, 2*pauseMax) - pauseMax):
		case <-l.Waiters():
		case <-mapChanged:
		case <-ctx.Done():
		}
	}
}

// Status returns the state of the journals that this host writes.
func (w *Writer) Status() map[ashlar.ShardID]health.Journal {
	all := map[ashlar.ShardID]health.Journal{}
	for _, l := range w.listed() {
		l.update(func() {
			st := l.status
			if !l.since.IsZero() {
				st.Lag = time.Since(l.since)
			}
			if st.Lag > health.JournalLagMax {
				st.Error = cmp.Or(l.cause, st.Error)
				if st.State == health.JournalComplete {
					st.State = health.JournalUnconfirmed // a session that cannot write checks nothing
				}
			}
			if l.Forked() {
				st = health.Journal{State: health.JournalNewer}
			}
			l.savedMap.describe(&st, w.cfg.Maps())
			all[l.Shard()] = st
		})
	}
	return all
}

// Flush waits until the journals have every change so far, or ctx ends.
func (w *Writer) Flush(ctx context.Context) {
	var wg sync.WaitGroup
	for _, l := range w.led() {
		wg.Go(func() { _ = l.Await(ctx, l.Changed()) }) // the next leader writes what is left
	}
	wg.Wait()
}

// writes reports whether a session has begun.
func (l *leader) writes() (yes bool) {
	l.update(func() { yes = l.claimed })
	return yes
}
