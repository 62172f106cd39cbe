package auditlog

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/peer"
)

const (
	backlogBytesMax = 8 << 20
	// Losses are written every lossEvery, with up to causesMax causes.
	lossEvery, causesMax = time.Minute, 16
	// The log records a burst of failuresBurst failures for each client, and then one a minute. For all
	// unauthenticated clients together it records anonymousBurst, and then one in ten seconds.
	failuresBurst, anonymousBurst = 200, 1000
	// An unauthenticated failure counts once more for each failureBytes.
	failureBytes = 512
)

// backlog has the records without a transaction of their own that are not written yet, and counts lost ones.
type backlog struct {
	failures  peer.Attempts
	anonymous *rate.Limiter
	wake      chan struct{}
	writing   *semaphore.Weighted
	stuck     atomic.Bool // the last attempt to write it failed

	mu        sync.Mutex
	txns      []*meta.Txn // each keeps its id, so that a repetition adds no second record
	bytes     int
	lost      map[string]int64 // by cause
	lostSince time.Time
	txnsSince time.Time
}

func (b *backlog) init() {
	b.failures.PerSecond, b.failures.Burst = 1.0/60, failuresBurst
	b.anonymous, b.lost = rate.NewLimiter(0.1, anonymousBurst), map[string]int64{}
	b.wake, b.writing = make(chan struct{}, 1), semaphore.NewWeighted(1)
}

func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Finish ends a change, and writes its record unless its transaction did. Call it before responding.
// It does not fail: users must be able to sign in to a store that is full or unavailable.
func (l *Log) Finish(ctx context.Context, c *audit.Change, result string) {
	r, begun := c.End(result)
	request, committed, admitted := c.Usage()
	l.charge(&request, purposeOf(&request), committed)
	if r == nil {
		l.worker.Wake(0)
		return
	}
	txn, signIn, failure := r.Txn(), isSignIn(r), r.Failed() && !begun
	size := len(txn.Puts[0].Value)
	if failure && !l.admitFailure(r, size) || !l.admitRecord(r, size, admitted || begun) {
		return
	}
	if failure && (!signIn || l.backlog.stuck.Load()) { // strangers must not occupy a gateway during an outage
		l.postpone(txn)
		return
	}
	err := l.write(context.WithoutCancel(ctx), txn)
	if err == nil {
		return
	}
	l.postpone(txn)
	if signIn { // during an outage, nothing else survives a crash
		l.Log.Warn("a sign-in is not in the audit log yet", "action", r.Action, "actor", r.Actor, "address", r.Source, "result", r.Result, "error", err)
	}
	if ashlar.Is(err, ashlar.Full) { // the marker can still be written
		l.Prepare(l.Now())
	}
}

func (l *Log) admitFailure(r *audit.Record, size int) bool {
	b, now, client := &l.backlog, l.Now(), r.Actor
	if r.Account == "" {
		client = r.Source
	} else if r.Action == audit.Authenticate { // whoever has a revoked key must not use up its user's records
		client = "rejected credentials of " + r.Actor
	}
	if !b.failures.May(client, now) || r.Account == "" && !b.anonymous.AllowN(now, 1+size/failureBytes) {
		l.lose("failures of "+client, 1)
		return false
	}
	b.failures.Failed(client, now)
	return true
}

func (l *Log) write(ctx context.Context, txn *meta.Txn) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer l.worker.Wake(0)
	return l.Meta.Commit(ctx, 0, txn)
}

func (l *Log) postpone(txn *meta.Txn) {
	b := &l.backlog
	b.mu.Lock()
	full := b.bytes >= backlogBytesMax
	if !full {
		b.addLocked(txn, l.Now())
	}
	b.mu.Unlock()
	signal(b.wake)
	if full {
		l.lose("metadata not writable", 1)
	}
}

func (b *backlog) addLocked(txn *meta.Txn, at time.Time) {
	if len(b.txns) == 0 {
		b.txnsSince = at
	}
	b.txns, b.bytes = append(b.txns, txn), b.bytes+len(txn.Puts[0].Value)
}

// describe adds what a crash would lose to a marker.
func (b *backlog) describe(m *marker) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m.add(int64(len(b.txns)), b.txnsSince)
	for _, n := range b.lost {
		m.add(n, b.lostSince)
	}
}

func (l *Log) lose(cause string, records int) {
	b := &l.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.lost) == 0 {
		b.lostSince = l.Now()
		signal(b.wake)
	}
	if b.lost[cause] == 0 && len(b.lost) >= causesMax {
		cause = "others"
	}
	b.lost[cause] += int64(records)
}

// next returns the transaction to write: the oldest, or else the losses if they are at least so old.
func (l *Log) next(lossAge time.Duration) (txn *meta.Txn, idle bool) {
	b := &l.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.txns) == 0 && len(b.lost) > 0 && l.Now().Sub(b.lostSince).Abs() >= lossAge {
		r := l.notice(audit.ActionLost, "Since", b.lostSince.UTC().Format(time.RFC3339))
		for cause, n := range b.lost {
			r.Details[cause], r.Lost = strconv.FormatInt(n, 10), r.Lost+n
		}
		clear(b.lost)
		b.addLocked(r.Txn(), b.lostSince)
	}
	if len(b.txns) == 0 {
		return nil, len(b.lost) == 0
	}
	return b.txns[0], false
}

// drain writes the backlog, and reports whether nothing is left.
func (l *Log) drain(ctx context.Context, lossAge time.Duration) (idle bool, err error) {
	b := &l.backlog
	if err := b.writing.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer b.writing.Release(1)
	for {
		txn, idle := l.next(lossAge)
		if txn == nil {
			return idle, nil
		}
		if err := l.write(ctx, txn); err != nil {
			return false, err
		}
		b.mu.Lock()
		b.txns[0] = nil
		b.txns, b.bytes = b.txns[1:], b.bytes-len(txn.Puts[0].Value)
		b.mu.Unlock()
	}
}

func (l *Log) runBacklog(ctx context.Context) {
	warn := rate.Sometimes{Interval: time.Minute}
	whileBusy(ctx, l.backlog.wake, func(bool) bool {
		idle, err := l.drain(ctx, lossEvery)
		l.backlog.stuck.Store(err != nil)
		if !idle {
			l.requests.active(l.Now())
		}
		if err != nil && ashlar.Sleep(ctx, time.Second) == nil {
			warn.Do(func() { l.Log.Warn("audit records wait in memory", "error", err) })
		}
		return idle
	})
}

// whileBusy calls work when it is woken, and then every pollEvery until it is idle.
func whileBusy(ctx context.Context, wake <-chan struct{}, work func(due bool) (idle bool)) {
	var tick <-chan time.Time
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-tick:
			due, tick = true, nil
		}
		if !work(due) && tick == nil {
			tick = time.After(ashlar.PollPause(ctx, pollEvery))
		}
	}
}
