package simulation

// Tags and Object Lock. The rules are those of the Amazon S3 User Guide, "Locking objects with Object Lock":
//   - A retention protects a version until its date, and a legal hold until it is removed. Neither affects the other.
//   - Anybody may extend a retention in its mode.
//   - In governance mode, deleting the version and every other change of the retention need the bypass.
//   - In compliance mode, nobody may delete the version, shorten the retention or change its mode.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"ashlar/s3gw/store"
)

// Locked is the property of Object Lock.
const Locked Property = "(p) a lock rejects what S3 rejects, and nothing else"

const tagName = "t"

// retention is that of a version. The zero value is none.
type retention struct {
	mode  store.LockMode
	until time.Time
}

func (r retention) String() string {
	if r.mode == "" {
		return "none"
	}
	return fmt.Sprint(r.mode, " until ", r.until.UTC().Format(time.TimeOnly))
}

func (r retention) protects(at time.Time, bypass bool) bool {
	return r.until.After(at) && (r.mode == store.Compliance || !bypass)
}

func (r retention) extendedBy(next retention) bool {
	return next.mode == r.mode && !next.until.Before(r.until)
}

func (r retention) allows(next retention, at time.Time, bypass bool) bool {
	return r.extendedBy(next) || !r.protects(at, bypass)
}

// path is the hard path of a request that the retention rejects.
func (r retention) path() string {
	if r.mode == store.Compliance {
		return pathCompliance
	}
	return pathGovernance
}

// marks are the tag and the locks that a version certainly has.
type marks struct {
	tag  string
	hold bool
	retention
	// holdKnown and retentionKnown: it certainly has no other either.
	holdKnown, retentionKnown bool
	changed                   time.Time
}

func (m marks) String() string {
	return fmt.Sprintf("(tag %q, hold %t, retention %v)", m.tag, m.hold, m.retention)
}

func (m marks) locked(at time.Time) bool { return m.hold || m.protects(at, false) }

// mayBeLocked is false only if the version certainly has no lock.
func (o *object) mayBeLocked(at time.Time) bool {
	return o.lockable && (!o.marks.holdKnown || !o.marks.retentionKnown || o.marks.locked(at))
}

// someRetention is short in compliance mode: the operator must be able to delete what is lost.
func someRetention(r *rand.Rand) retention {
	mode, span := oneOf(r, store.Governance, store.Compliance), time.Duration(5+r.IntN(55))*time.Second
	switch n := r.IntN(8); {
	case n == 0:
		return retention{}
	case n < 3 && mode == store.Governance:
		span = time.Hour
	}
	return retention{mode, time.Now().Add(span).Truncate(time.Second)}
}

// lockSome has clients change the locks of a few versions again and again, and try to delete them.
func (w *world) lockSome(c choice) string {
	if !w.shape.Locked {
		return ""
	}
	for range 3 {
		r := rand.New(rand.NewPCG(c.Uint64(), 0))
		w.clients.Go(func() {
			o := w.acquire(r.Uint32())
			if o == nil {
				return
			}
			defer w.release(o)
			for range 5 {
				w.mark(oneOf(r, w.gateways...), r, o)
				w.deleteLocked(oneOf(r, w.gateways...), r, o)
			}
			_ = w.get(o) // it may fail; what it must not do, get checks
			if r.IntN(2) == 0 {
				_ = w.deleteVia(oneOf(r, w.gateways...), o) // the model keeps both outcomes
			}
		})
	}
	return "three versions"
}

// mark tags or locks an object.
func (w *world) mark(g *gateway, r *rand.Rand, o *object) {
	ctx, cancel := w.requestContext()
	defer cancel()
	ctx = w.inSession(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if !o.live() {
		return
	}
	n := r.IntN(6)
	if n == 0 || !w.shape.Locked {
		next := o.marks
		o.marks.tag, next.tag = "", fmt.Sprint(r.Uint32())
		_ = w.sendMarks(o, next, func() error { // the model has the outcome
			_, err := g.SetTags(ctx, bucket, o.key, o.version, map[string]string{tagName: next.tag})
			return err
		})
		return
	}
	if !o.lockable {
		o.lockable, o.marks.holdKnown, o.marks.retentionKnown = true, true, true
	}
	if n > 1 {
		w.retain(ctx, g, o, someRetention(r), r.IntN(2) == 0)
		return
	}
	next := o.marks
	o.marks.hold, o.marks.holdKnown, next.hold, next.holdKnown = false, false, !next.hold, true
	if err := w.sendMarks(o, next, func() error { return g.SetLegalHold(ctx, bucket, o.key, o.version, next.hold) }); errors.Is(err, store.ErrLocked) {
		w.failLocked(Locked, "a lock keeps the legal hold of %v from changing", o)
	}
}

// sendMarks gives an object the marks if the request succeeds. The caller holds mu, and has removed
// those that the request may change.
func (w *world) sendMarks(o *object, next marks, send func() error) error {
	recoveries := w.model.recoveries
	w.mu.Unlock()
	err := send()
	w.mu.Lock()
	switch {
	case errors.Is(err, store.ErrLocked) && o.lockable:
		return err
	case err != nil:
		w.checkExisting("tagging or locking", o, err)
	case w.model.undisturbed(recoveries):
		next.changed = time.Now()
		o.marks = next
	}
	w.count("tag or lock", err)
	return err
}

// retain asks for a retention. The gateway evaluates that between the request and the response, and a
// retention only gets weaker with time. The caller holds mu.
func (w *world) retain(ctx context.Context, g *gateway, o *object, wanted retention, bypass bool) {
	was, next, sent, recoveries := o.marks, o.marks, time.Now(), w.model.recoveries
	o.marks.retention, o.marks.retentionKnown, next.retention, next.retentionKnown = retention{}, false, wanted, true
	err := w.sendMarks(o, next, func() error { return g.SetRetention(ctx, bucket, o.key, o.version, wanted.mode, wanted.until, bypass) })
	if !was.retentionKnown || !w.model.undisturbed(recoveries) {
		return
	}
	forbidden, rejected := !was.allows(wanted, time.Now(), bypass), errors.Is(err, store.ErrLocked)
	switch {
	case err == nil && forbidden, rejected && was.allows(wanted, sent, bypass):
		w.failLocked(Locked, "%v has the retention %v, and the response to %v (bypass: %t) is: %v", o, was.retention, wanted, bypass, err)
	case rejected:
		w.count(was.path(), nil)
		o.marks = was
	case forbidden:
		o.marks = was
	case err != nil || !was.until.After(time.Now()):
	case was.extendedBy(wanted):
		w.count(pathExtended, nil)
	default:
		w.count(pathBypassed, nil)
	}
}

// checkMarks requires that a version has kept its tag and its locks, and has got no other lock.
func (w *world) checkMarks(o *object, found store.Object) {
	m, lock := o.marks, found.Lock
	if m.tag != "" && found.Tags[tagName] != m.tag ||
		(m.holdKnown || !o.lockable) && m.hold != (lock.Hold == store.HoldOn) ||
		(m.retentionKnown || !o.lockable) && (lock.Mode != m.mode || m.mode != "" && !lock.Until.Equal(m.until)) {
		w.failLocked(Consistent, "%v has tags %v and lock %+v, but %+v was acknowledged", o, found.Tags, lock, m)
	}
}

// deleteLocked tries to delete a version if that must fail. Its stripes stay under the checker's protection.
func (w *world) deleteLocked(g *gateway, r *rand.Rand, o *object) (locked bool) {
	w.mu.Lock()
	bypass := o.lockable && r.IntN(2) == 0
	protected := func(at time.Time) bool { return o.marks.hold || o.marks.protects(at, bypass) }
	locked, recoveries := o.live() && protected(time.Now().Add(requestTimeout)), w.model.recoveries
	w.mu.Unlock()
	if !locked {
		return false
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	_, err := g.DeleteObject(ctx, bucket, o.key, o.version, account, store.Conditions{Bypass: bypass})
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.model.undisturbed(recoveries) && !protected(time.Now()):
		w.model.doubt(o, nil)
	case err == nil:
		w.failLocked(Locked, "%v is deleted in spite of its lock %+v (bypass: %t)", o, o.marks, bypass)
	case !errors.Is(err, store.ErrLocked):
		w.checkError("DELETE", o, err)
	case o.marks.hold:
		w.count(pathLegalHold, nil)
	default:
		w.count(o.marks.path(), nil)
	}
	return true
}

// unlockAndDelete removes a version's legal hold, and deletes it with the bypass if it may need that.
// Was are its marks before the request.
func (w *world) unlockAndDelete(ctx context.Context, g *gateway, o *object, was marks, recoveries int) error {
	unheld := g.SetLegalHold(ctx, bucket, o.key, o.version, false) == nil
	sent := time.Now()
	bypass := !was.retentionKnown || was.until.After(sent)
	_, err := g.DeleteObject(ctx, bucket, o.key, o.version, account, store.Conditions{Bypass: bypass})
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !was.retentionKnown || !w.model.undisturbed(recoveries):
	case err == nil && was.protects(time.Now(), bypass), errors.Is(err, store.ErrLocked) && unheld && !was.protects(sent, bypass):
		w.failLocked(Locked, "%v has the retention %v, and the response to a DELETE (bypass: %t) is: %v", o, was.retention, bypass, err)
	case err == nil && was.until.After(time.Now()):
		w.count(pathBypassed, nil)
	}
	return err
}
