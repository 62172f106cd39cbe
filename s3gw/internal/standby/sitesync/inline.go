package sitesync

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
)

// Small content travels in the request that stores its version. Those requests run in the background, so
// the link stays busy while the lane offers the next batch, or while one request is slow.

// queuedMax bounds the small versions that wait for the link, or are crossing it.
const queuedMax = 2 * pageRows

// errPostponed keeps an entry in the log for the next pass. It does not count as a failure of that entry.
var errPostponed = errors.New("it is offered again")

// inlineBatch is the small versions of one batch whose content the standby lacks.
type inlineBatch struct {
	entries []*entry
	session uint64
	// began is a time before their states were read.
	began time.Time
	done  chan struct{} // closed when all are settled
}

func (b *inlineBatch) ended() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

// overlaps reports whether the batch may store the version that an entry is about. The null version can be any.
func (b *inlineBatch) overlaps(e *entry) bool {
	var null store.VersionID
	return slices.ContainsFunc(b.entries, func(own *entry) bool {
		x, y := &own.Object, &e.Object
		return x.Key == y.Key && x.BucketID == y.BucketID && (x.Version == y.Version || x.Version == null || y.Version == null)
	})
}

// inFlight reports whether a running batch may store the version that an entry is about.
func (l *lane) inFlight(e *entry) bool {
	return slices.ContainsFunc(l.inline, func(b *inlineBatch) bool { return !b.ended() && b.overlaps(e) })
}

// postpone leaves an entry for the next pass. It reports false if the lane cannot remember any more.
func (l *lane) postpone(e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rememberLocked(e) != nil
}

// awaitInline waits for the requests in flight that could arrive after a newer state in the batch. If the batch
// needs a new session, it waits for all requests, because the standby would then reject them.
func (s *sender) awaitInline(l *lane, batch []*entry) {
	for _, b := range l.inline {
		if slices.ContainsFunc(batch, b.overlaps) {
			<-b.done
		}
	}
	for _, b := range l.inline {
		if s.hasEnded(b.session) {
			<-b.done
		}
	}
	l.inline = slices.DeleteFunc(l.inline, (*inlineBatch).ended)
}

// startInline returns when all requests of a batch are queued.
func (s *sender) startInline(ctx context.Context, st *state, l *lane, b *inlineBatch) {
	b.done = make(chan struct{})
	l.inline = append(l.inline, b)
	failedBefore := s.routeOf(st).failedCalls.Load()
	open, stop := context.WithCancel(ctx)
	var requests sync.WaitGroup
	sent := map[writegate.Object]*entry{} // a scan and a write may both have logged a version
	for _, e := range b.entries {
		if sent[e.Object] != nil {
			continue
		}
		sent[e.Object] = e
		s.queued <- struct{}{}
		requests.Go(func() {
			e.err = s.putInline(ctx, open, b.session, e.shipment)
			if e.err != nil && e.err != errPostponed && !affectsOne(e.err) {
				s.abandon(b.session)
				stop() // the others would fail too
			}
			<-s.queued
		})
	}
	s.running.Go(func() {
		requests.Wait()
		stop()
		for _, e := range b.entries {
			e.err, e.lacks = sent[e.Object].err, nil
		}
		if slices.ContainsFunc(b.entries, (*entry).unsure) {
			s.end(b.session)
		}
		confirmed := s.confirmInline(ctx, st, b, failedBefore)
		s.settleInline(l, b, confirmed)
		close(b.done)
		if confirmed {
			l.wake()
		}
	})
}

// putInline sends a version with its content, unless the context open ends while it waits for the link.
func (s *sender) putInline(ctx, open context.Context, session uint64, sh *shipment) error {
	s.turns <- struct{}{}
	defer func() { <-s.turns }()
	result := errPostponed
	if !s.isNewest(session) || !s.inline(sh.st, sh.version) { // the link may have become slower
		return result
	}
	_ = sh.Once(open, sh.bytes, func(pace transfer.Pace) error { // any other error is that of open
		if s.isNewest(session) {
			_, result = sh.send(ctx, opContent, request{Session: session, Version: sh.version}, 0, pace)
		}
		return result
	})
	return result
}

// confirmInline removes the entries that have arrived, and reports whether it could. After any call
// without a reply the standby may have gone back in time, to the same token but without those versions.
func (s *sender) confirmInline(ctx context.Context, st *state, b *inlineBatch, failedBefore int64) bool {
	arrived := arrivedOf(b.entries)
	if len(arrived) == 0 || s.advance(ctx) != nil || s.routeOf(st).failedCalls.Load() != failedBefore {
		return false
	}
	return s.remove(ctx, writegate.Pass{Writer: writegate.Recovery}, arrived) == nil // the next pass reports a lasting error
}

// holdInline keeps later passes from sending an entry. It reports false if the lane cannot remember any more.
func (l *lane) holdInline(e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.rememberLocked(e)
	if p != nil {
		p.inline, p.changed = true, false
	}
	return p != nil
}

func (s *sender) settleInline(l *lane, b *inlineBatch, confirmed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range b.entries {
		p := l.pending[e.name()]
		if p == nil {
			continue
		}
		p.inline = false
		switch {
		case e.err == errPostponed, e.err == nil && !confirmed:
		case e.err != nil:
			s.failLocked(p, e, e.err)
		case p.changed:
			*p = pending{since: b.began, seen: p.seen}
		default:
			l.forgetLocked(e.name())
		}
	}
}
