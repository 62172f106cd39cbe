package simulation

// Lifecycle expiry. The checker lists a key's versions before each commit of the lifecycle job, as a
// client would, and evaluates the rule itself. It uses nothing of package lifecycle for that.

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// expiringPrefix is the filter of the rule.
const expiringPrefix = "tmp/"

// expiryRule has Expiration's Days and ExpiredObjectDeleteMarker, and NoncurrentVersionExpiration's
// NoncurrentDays and NewerNoncurrentVersions.
type expiryRule struct {
	days           int
	loneMarkers    bool
	noncurrentDays int
	keep           int
}

func (w *world) someExpiryRule(r *rand.Rand) *expiryRule {
	rule := &expiryRule{days: 1 + r.IntN(2), noncurrentDays: 1 + r.IntN(2), keep: oneOf(r, 0, 0, 1, 2)}
	if w.shape.Versioned && r.IntN(3) == 0 { // S3 rejects a rule with both
		rule.days, rule.loneMarkers = 0, r.IntN(3) > 0
	}
	return rule
}

// due returns when the rule applies to one of a key's versions, which are sorted from the newest, and
// whether it ever does. It follows the Amazon S3 User Guide, "Elements to describe lifecycle actions":
//   - A noncurrent version expires NoncurrentDays after the creation of its successor, provided that
//     NewerNoncurrentVersions newer ones are noncurrent too.
//   - A current version expires Days after its creation. With versioning that only adds a delete marker.
//   - A current delete marker stays while the key has other versions. Then ExpiredObjectDeleteMarker
//     removes it at once, and Days when it is that old.
func (r *expiryRule) due(versions []store.Object, i int) (at time.Time, ever bool) {
	after := func(t time.Time, days int) time.Time { return t.Add(time.Duration(days) * lifecycleDay) }
	switch v := versions[i]; {
	case r == nil || !strings.HasPrefix(v.Key, expiringPrefix):
		return time.Time{}, false
	case i > 0:
		return after(versions[i-1].Modified, r.noncurrentDays), i-1 >= r.keep
	case v.DeleteMarker && len(versions) > 1:
		return time.Time{}, false
	case v.DeleteMarker && r.loneMarkers:
		return v.Modified, true
	default:
		return after(v.Modified, r.days), r.days > 0
	}
}

// expiry gives the bucket the rule, and has clients write keys that it applies to.
func (w *world) expiry(c choice) string {
	w.runRewrites(c)
	if w.rewrites.expiry == nil {
		rule := w.someExpiryRule(c.Rand)
		w.change(func() { w.rewrites.expiry = rule })
	}
	for range 2 {
		r := rand.New(rand.NewPCG(c.Uint64(), 0))
		w.clients.Go(func() { w.writeExpiring(r) })
	}
	return fmt.Sprintf("the rule %+v is set: %t", *w.rewrites.expiry, w.setLifecycle(c.IntN(2)) == nil)
}

// writeExpiring writes a new key, and may lock it. With versioning it adds versions and delete markers over some seconds.
func (w *world) writeExpiring(r *rand.Rand) {
	w.mu.Lock()
	key := expiringPrefix + w.newKey()
	w.mu.Unlock()
	if w.putKey(r, write{key: key}) != nil {
		return
	}
	for _, o := range w.acquireKey(w.ctx, key) {
		w.mark(oneOf(r, w.gateways...), r, o)
		w.release(o)
	}
	for n := r.IntN(4); w.shape.Versioned && n >= 0; n-- {
		_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(int64(eventPace))))
		if r.IntN(4) > 0 && (n > 0 || r.IntN(2) == 0) {
			_ = w.putKey(r, write{key: key}) // the model keeps both outcomes
			continue
		}
		ctx, cancel := w.requestContext()
		_, _ = oneOf(r, w.gateways...).DeleteObject(ctx, bucket, key, "", account, store.Conditions{}) // a marker changes no version
		cancel()
	}
}

// expiringKey returns the key of which a transaction removes a version or puts a delete marker on top, or "".
func expiringKey(txn *meta.Txn) string {
	keys := userKeys(txn)
	ofSplit := slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindGuard }) // the job helps with a switch
	if len(keys) == 0 || ofSplit {
		return ""
	}
	if deletes := slices.ContainsFunc(txn.Deletes, func(key []byte) bool { return key[0] == row.KindObject }); !deletes && !newCurrent(txn, keys[0]).GetDeleteMarker() {
		return ""
	}
	return keys[0]
}

// sameRow compares the keys of two rows, whatever their partitions are.
func sameRow(a, b []byte) bool {
	return a[0] == b[0] && bytes.Equal(a[row.HeaderBytes:], b[row.HeaderBytes:])
}

// newCurrent returns the current version that a transaction gives a key, or nil.
func newCurrent(txn *meta.Txn, key string) *row.Object {
	for _, put := range txn.Puts {
		if m := new(row.Object); sameRow(put.Key, row.Slot{}.Object(key)) && row.Decode(put.Key, put.Value, m) == nil {
			return m
		}
	}
	return nil
}

// expiryResult is what the checker thinks of a transaction, if that is applied.
type expiryResult struct {
	paths []string
	wrong string
}

// evaluateExpiry compares a transaction with the rule. If the versions are not those that the job has
// read, the shard must reject it.
func (w *world) evaluateExpiry(txn *meta.Txn, key string) (result expiryResult, err error) {
	versions, err := w.versionsOf(w.gateways[0], key, store.ListMax)
	versions = slices.DeleteFunc(versions, func(v store.Object) bool { return v.Key != key })
	w.mu.Lock()
	rule := w.rewrites.expiry
	w.mu.Unlock()
	deletes := func(name []byte) bool {
		return slices.ContainsFunc(txn.Deletes, func(deleted []byte) bool { return sameRow(deleted, name) })
	}
	current := newCurrent(txn, key)
	for i, v := range versions {
		var path string
		switch {
		case i > 0 && deletes(row.Slot{}.OldObject(key, v.Replication.ID)):
			path = pathNoncurrent
		case i > 0:
			continue
		case current.GetDeleteMarker() && !bytes.Equal(current.Version, v.Replication.ID[:]):
			path = pathExpiry
		case current != nil || !deletes(row.Slot{}.Object(key)):
			continue
		case v.DeleteMarker:
			path = pathLoneMarker
		case w.shape.Versioned:
			result.wrong = fmt.Sprintf("the current version of %s is deleted", key)
		default:
			path = pathExpiry
		}
		if at, ever := rule.due(versions, i); !ever || at.After(time.Now()) {
			result.wrong = fmt.Sprintf("version %d of the %d of %s expires at the age of %v under the rule %+v", i+1, len(versions), key, time.Since(v.Modified), rule)
		} else {
			result.paths = append(result.paths, path)
			if i > 0 && rule.keep > 0 {
				result.paths = append(result.paths, pathNoncurrentKept)
			}
		}
	}
	return result, err
}

// expired enters a commit by the lifecycle job, which was sent while the versions of the key were held.
func (w *world) expired(held []*object, dropped []trash.Entry, result expiryResult, sent time.Time, recoveries int, err error) {
	sure := err == nil && w.model.undisturbed(recoveries)
	if sure && result.wrong != "" {
		w.failLocked(SafeDelete, "%s", result.wrong)
	} else if sure {
		for _, path := range result.paths {
			w.count(path, nil)
		}
	}
	if len(dropped) == 0 || !strings.HasPrefix(dropped[0].Key, expiringPrefix) {
		return // if no rule allows it, the checker finds the loss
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
		if sure && o.marks.locked(sent) {
			w.failLocked(SafeDelete, "%v expires in spite of its lock %+v", o, o.marks)
		}
		w.model.doubt(o, nil)
		if err == nil {
			w.model.settle(o, recoveries, nil)
		}
	}
}

// unexpired names a version of a listing to which the rule has yet to apply.
func (w *world) unexpired(all []store.Object) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range all {
		versions := slices.DeleteFunc(slices.Clone(all), func(other store.Object) bool { return other.Key != v.Key })
		i := slices.IndexFunc(versions, func(other store.Object) bool { return other.Version == v.Version })
		waits := i > 0 || w.sites != nil // in the bucket of an audit log, no marker hides a locked version
		locked := waits && slices.ContainsFunc(w.model.objects, func(o *object) bool { return o.version == v.Version && o.mayBeLocked(time.Now()) })
		if _, ever := w.rewrites.expiry.due(versions, i); ever && !locked {
			return fmt.Errorf("version %d of the %d of %s (marker: %t) has not expired under the rule %+v", i+1, len(versions), v.Key, v.DeleteMarker, *w.rewrites.expiry)
		}
	}
	return nil
}
