package sitesync

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
)

// lane is the progress in one lane of the log.
type lane struct {
	writegate.Lane
	// woken starts the next pass early. It is never closed.
	woken chan struct{}
	// inline has the batches whose content may still be travelling. Only the passes use it.
	inline []*inlineBatch

	mu sync.Mutex
	// passed is the start of the last pass that saw every entry. reached is the start of the last such pass after
	// the scan had ended.
	passed, reached time.Time
	// pending has the entries that such a pass has left behind, by shard and key.
	pending map[string]*pending
	// offered has, by the same names, the entries whose content the standby has asked for.
	offered map[string]offered
	// staging has the versions whose content is being staged. Entries in several shards can name the same one.
	staging map[writegate.Object]staging
	problem error // of the last pass
}

type pending struct {
	// since is a time before which the standby has every change of the subject.
	since    time.Time
	retryAt  time.Time
	failures int
	cause    error
	seen     bool // by the present pass
	// inline says that it belongs to a running inlineBatch, and changed that a pass has skipped a newer change.
	inline, changed bool
}

type staging struct {
	shipment *shipment
	stop     context.CancelFunc
}

func newLane(name writegate.Lane) *lane {
	return &lane{Lane: name, woken: make(chan struct{}, 1),
		pending: map[string]*pending{}, offered: map[string]offered{}, staging: map[writegate.Object]staging{}}
}

func (l *lane) wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

// settle notes what has become of an entry, and starts to stage its content if that is needed. It
// reports false if the lane cannot remember any more.
func (s *sender) settle(ctx context.Context, l *lane, e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.arrived() {
		l.forgetLocked(e.name())
		return true
	}
	p := l.rememberLocked(e)
	switch _, running := l.staging[e.Object]; {
	case p == nil:
		return false
	case e.err != nil:
		s.failLocked(p, e, e.err)
	case !running:
		s.startStagingLocked(ctx, l, p, e)
	}
	return true
}

// rememberLocked makes an entry pending. It returns nil if too many are.
func (l *lane) rememberLocked(e *entry) *pending {
	name := e.name()
	switch {
	case l.pending[name] != nil:
	case len(l.pending) < pendingMax:
		l.pending[name] = &pending{since: l.reached, seen: true}
	default:
		l.forgetLocked(name)
	}
	return l.pending[name]
}

func (l *lane) forgetLocked(name string) {
	delete(l.pending, name)
	delete(l.offered, name)
}

func (s *sender) failLocked(p *pending, e *entry, cause error) {
	p.cause = fmt.Errorf("%s: %w", s.describe(e.Subject), cause)
	p.retryAt = s.now().Add(retry.Pause(p.failures))
	p.failures++
}

func (s *sender) startStagingLocked(ctx context.Context, l *lane, p *pending, e *entry) {
	ctx, stop := context.WithCancel(ctx)
	l.staging[e.Object] = staging{e.shipment, stop}
	s.running.Go(func() {
		defer stop()
		var err error
		select {
		case s.stagers <- struct{}{}:
			err = e.shipment.stage(ctx)
			<-s.stagers
		case <-ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.staging, e.Object)
		switch {
		case ctx.Err() != nil:
			s.failLocked(p, e, errReplaced)
		case err == nil:
			p.cause = nil
			l.wake()
		case e.shipment.Advanced() && !affectsOne(err): // only the link has failed
			p.failures = 0
			fallthrough
		default:
			s.failLocked(p, e, err)
		}
	})
}

var errReplaced = errors.New("it is overwritten more often than the link can carry it: write it less often, or enable versioning")

// stopIfReplaced ends the staging of a version that was overwritten or deleted meanwhile.
func (s *sender) stopIfReplaced(ctx context.Context, l *lane, e *entry) {
	l.mu.Lock()
	staged, running := l.staging[e.Object]
	last := l.offered[e.name()]
	l.mu.Unlock()
	if !running || last.version == e.Stored.Version {
		return
	}
	switch now, err := s.objects.Export(ctx, e.Object); {
	case err == nil && now.SameVersion(staged.shipment.version):
		e.shipment = staged.shipment
		l.noteOffer(e)
	case err == nil, errors.Is(err, store.ErrNoSuchBucket):
		staged.stop()
	}
}

// due reports whether an entry is to be sent now.
func (l *lane) due(e *entry, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.pending[e.name()]
	if p == nil {
		return true
	}
	p.seen = true
	if p.inline && e.Stored.Version != l.offered[e.name()].version {
		p.changed = true
	}
	_, running := l.staging[e.Object]
	return !p.inline && !running && !now.Before(p.retryAt)
}

// finish ends a pass that has seen every entry.
func (l *lane) finish(began time.Time, scanned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, p := range l.pending {
		if !p.seen {
			l.forgetLocked(name)
		}
		p.seen = false
	}
	l.passed = began
	if scanned {
		l.reached = began
	}
}

func (l *lane) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.problem = err
}

// progress returns up to when the standby has all of the lane, whether a pass has ended since the
// scan, and what fails. An object that only waits for its bucket fails once or twice.
func (l *lane) progress() (complete time.Time, reached bool, problem error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	complete, problem = l.reached, l.problem
	var first string
	failing := 0
	for name, p := range l.pending {
		if p.since.Before(complete) {
			complete = p.since
		}
		if p.cause != nil && p.failures > 2 {
			failing++
			if first == "" || name < first {
				first = name
			}
		}
	}
	if problem == nil && failing > 0 {
		problem = fmt.Errorf("%d changes cannot be sent, such as %w", failing, l.pending[first].cause)
	}
	return complete, !l.reached.IsZero(), problem
}
