package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/store"
)

// Tags, object locks and lifecycle expiry.

const (
	// What is below expiringPrefix expires after expiryDays, once an event has set that rule.
	expiringPrefix = "tmp/"
	expiryDays     = 2
	tagName        = "t"
)

// marks are the tag and the locks that a version certainly has.
type marks struct {
	tag     string
	hold    bool
	until   time.Time // of a retention in governance mode
	changed time.Time
}

func (m marks) locked(at time.Time) bool { return m.hold || m.until.After(at) }

// mark tags or locks an object.
func (w *world) mark(g *gateway, r *rand.Rand, o *object) {
	ctx, cancel := w.requestContext()
	defer cancel()
	ctx = w.inSession(ctx)
	w.mu.Lock()
	live, recoveries, next := o.live(), w.model.recoveries, o.marks
	var send func() error
	switch n := r.IntN(3); {
	case !live:
		w.mu.Unlock()
		return
	case n == 0 || !w.shape.Locked:
		o.marks.tag, next.tag = "", fmt.Sprint(r.Uint32())
		send = func() error {
			_, err := g.SetTags(ctx, bucket, o.key, o.version, map[string]string{tagName: next.tag})
			return err
		}
	case n == 1:
		o.lockable, o.marks.hold, next.hold = true, false, !next.hold
		send = func() error { return g.SetLegalHold(ctx, bucket, o.key, o.version, next.hold) }
	default:
		o.lockable, o.marks.until, next.until = true, time.Time{}, time.Now().Add(oneOf(r, time.Minute, time.Hour)).Truncate(time.Second)
		send = func() error { return g.SetRetention(ctx, bucket, o.key, o.version, store.Governance, next.until, true) }
	}
	w.mu.Unlock()
	err := send()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("tag or lock", err)
	if err != nil {
		w.checkExisting("tagging or locking", o, err)
	} else if w.model.undisturbed(recoveries) {
		next.changed = time.Now()
		o.marks = next
	}
}

// checkMarks requires that a version has kept its tag and its locks.
func (w *world) checkMarks(o *object, found store.Object) {
	m := o.marks
	if m.tag != "" && found.Tags[tagName] != m.tag || m.hold && found.Lock.Hold != store.HoldOn || found.Lock.Until.Before(m.until) {
		w.failLocked(Consistent, "%v has tags %v and lock %+v, but %+v was acknowledged", o, found.Tags, found.Lock, m)
	}
}

// deleteLocked tries to delete a version if it is locked. Its stripes stay under the checker's protection.
func (w *world) deleteLocked(g *gateway, o *object) (locked bool) {
	w.mu.Lock()
	locked, recoveries := o.live() && o.marks.locked(time.Now().Add(requestTimeout)), w.model.recoveries
	w.mu.Unlock()
	if !locked {
		return false
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	_, err := g.DeleteObject(ctx, bucket, o.key, o.version, account, store.Conditions{})
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.model.undisturbed(recoveries) && !o.marks.locked(time.Now()):
		w.model.doubt(o, nil)
	case err == nil:
		w.failLocked(Consistent, "%v is deleted in spite of its lock %+v", o, o.marks)
	case errors.Is(err, store.ErrLocked):
		w.count("DELETE of a locked version", nil)
	default:
		w.checkError("DELETE", o, err)
	}
	return true
}

// expiry gives the bucket the rule that deletes old objects. Some are written and locked just before.
func (w *world) expiry(c choice) string {
	w.runRewrites(c)
	w.rewrites.expiry = true
	for range 2 {
		r := rand.New(rand.NewPCG(c.Uint64(), 0))
		w.mu.Lock()
		key := expiringPrefix + w.newKey()
		w.mu.Unlock()
		w.clients.Go(func() {
			if w.putKey(r, write{key: key}) != nil {
				return
			}
			for _, o := range w.acquireKey(w.ctx, key) {
				w.mark(oneOf(r, w.gateways...), r, o)
				w.release(o)
			}
		})
	}
	return fmt.Sprint("the rule is set: ", w.setLifecycle(c.IntN(2)) == nil)
}

// succession is what the model knows of the writes that can make a version noncurrent.
type succession struct {
	// ordered: every earlier write of the key was acknowledged before this one was sent.
	ordered bool
	// next is when the next write of the key was sent; zero if none was.
	next       time.Time
	recoveries int // when this one was sent
}

// noteWrite is called before the request that creates an object is sent.
func (m *model) noteWrite(o *object) {
	o.succession = succession{ordered: true, recoveries: m.recoveries}
	for _, earlier := range m.writes[o.key] {
		if earlier.modified.IsZero() {
			o.succession.ordered = false
		}
		if earlier.succession.next.IsZero() {
			earlier.succession.next = time.Now()
		}
	}
	m.writes[o.key] = append(m.writes[o.key], o)
}

// deletableFrom is the earliest time at which the rule may delete an object's data. It follows
// Amazon S3's description of lifecycle actions, and uses nothing of package lifecycle:
//   - Expiration counts its days from the creation. With versioning it only adds a delete marker.
//   - NoncurrentVersionExpiration counts its days from the creation of the successor, which is
//     that marker or the next write.
func (w *world) deletableFrom(o *object) time.Time {
	const days = expiryDays * lifecycleDay
	s, expires := o.succession, o.modified.Add(days)
	_, imported := w.model.imported[o.key] // its versions have the times of their source
	switch {
	case !w.shape.Versioned:
		return expires
	case !s.ordered || imported || !w.model.undisturbed(s.recoveries): // it may have been noncurrent from the start
		return expires
	case s.next.IsZero() || s.next.After(expires):
		return expires.Add(days)
	case s.next.After(o.modified):
		return s.next.Add(days)
	}
	return expires
}

// expired enters a commit by the lifecycle worker, which was sent while the versions of the key were held.
func (w *world) expired(held []*object, dropped []trash.Entry, sent time.Time, recoveries int, err error) {
	if !strings.HasPrefix(dropped[0].Key, expiringPrefix) {
		return // no rule allows it, so the checker finds the loss
	}
	for _, o := range held {
		if len(o.contents) > 1 {
			w.model.doubt(o, nil)
		}
	}
	for _, e := range dropped {
		o := w.model.owner(e)
		if o == nil {
			continue
		}
		if err == nil && w.model.undisturbed(recoveries) && (o.marks.locked(sent) || sent.Before(w.deletableFrom(o))) {
			w.failLocked(SafeDelete, "%v expires at the age of %v and is due at %v, with the locks %+v", o, sent.Sub(o.modified), w.deletableFrom(o).Sub(o.modified), o.marks)
		}
		if w.model.doubt(o, nil); err == nil {
			w.model.settle(o, recoveries, nil)
		}
	}
}

// unexpired names a version that the rule has yet to delete.
func (w *world) unexpired() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.model.objects {
		if w.rewrites.expiry && o.live() && !o.lockable && strings.HasPrefix(o.key, expiringPrefix) {
			return fmt.Errorf("%v has not expired", o)
		}
	}
	return nil
}
