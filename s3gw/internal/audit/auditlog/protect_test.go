package auditlog

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// buckets implements Marks, for one goroutine.
type buckets struct {
	fuse *fuse
	// withObjects have objects that look like the log's.
	withObjects []string
	// unreadable cannot be examined, and nothing can be marked while full is set.
	unreadable string
	full       bool
	// marked and examined have an entry for each call.
	marked, examined []string
}

func (b *buckets) Mark(_ context.Context, bucket string) error {
	if b.full {
		return errInjected
	}
	err := b.fuse.next()
	if err == nil {
		b.marked = append(b.marked, bucket)
	}
	return err
}

func (b *buckets) Candidates(context.Context) ([]string, error) {
	if err := b.fuse.next(); err != nil {
		return nil, err
	}
	return append([]string{"ordinary"}, b.withObjects...), nil
}

func (b *buckets) Recognize(_ context.Context, bucket string) (bool, error) {
	if bucket == b.unreadable {
		return false, errInjected
	}
	b.examined = append(b.examined, bucket)
	err := b.fuse.next()
	return err == nil && slices.Contains(b.withObjects, bucket), err
}

// auditBuckets are known by their objects, by the settings, and by the rows of objects.
var auditBuckets = []string{"ancient", "current", "former"}

// upgraded leaves what version 4 does, which marked no bucket.
func (w *world) upgraded() *buckets {
	w.logWith(audit.Settings{Bucket: "current", Days: 1})
	w.store(put(seqKey(sortObject, 7), object{Batch: audit.Batch{Bucket: "former"}}))
	return &buckets{fuse: &fuse{}, withObjects: []string{"ancient"}}
}

func (w *world) protecting(b *buckets) *Log {
	l, _ := w.idleLog()
	l.Marks = b
	intercept(l, func(*meta.Txn) error { return b.fuse.next() })
	return l
}

// search runs what a gateway does at its start, for a minute at most.
func (w *world) search(l *Log) *Log {
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	l.protectExisting(ctx)
	return l
}

// expectAwaited compares which of the buckets of these tests are protected by their names.
func (w *world) expectAwaited(l *Log, want ...string) {
	w.Helper()
	for _, name := range append([]string{"ordinary", "forged"}, auditBuckets...) {
		if got, err := l.AwaitsMark(w.Context(), name); err != nil || got != slices.Contains(want, name) {
			w.Errorf("%s awaits the mark: %v, %v", name, got, err)
		}
	}
}

func (w *world) expectListed(l *Log, want ...string) {
	w.Helper()
	if got, err := l.Buckets(w.Context()); err != nil || !slices.Equal(got, want) {
		w.Errorf("the audit buckets are %q, want %q: %v", got, want, err)
	}
}

func (w *world) expectMarked(b *buckets, want ...string) {
	w.Helper()
	if got := slices.Compact(slices.Sorted(slices.Values(b.marked))); !slices.Equal(got, want) {
		w.Errorf("%q are marked, want %q", got, want)
	}
}

// Whichever call fails, the first start marks all audit buckets. From then on, objects that look
// like the log's protect no bucket.
func TestAllAuditBucketsAreMarkedAfterAnUpgrade(t *testing.T) {
	sweep(t, func(w *world, f *fuse) bool {
		b := w.upgraded()
		b.fuse = f
		l := w.search(w.protecting(b))
		failed := f.disarm()
		w.expectMarked(b, auditBuckets...)
		w.expectListed(w.protecting(b), auditBuckets...)
		b.withObjects = append(b.withObjects, "forged")
		w.expectAwaited(l)
		w.expectAwaited(w.search(w.protecting(b)))
		w.expectMarked(b, auditBuckets...)
		return failed
	})
}

func TestALaterStartChecksOnlyTheCurrentBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		w.search(w.protecting(w.upgraded()))
		w.commits.Store(0)
		b := &buckets{fuse: &fuse{}}
		l := w.search(w.protecting(b))
		w.expectMarked(b, "current")
		if b.examined != nil || w.commits.Load() != 0 || b.fuse.calls != 4 { // two scans, the mark and the list
			w.Errorf("it examines %q, with %d commits in %d calls", b.examined, w.commits.Load(), b.fuse.calls)
		}
		b.fuse.calls = 0
		w.must(l.protect(w.Context(), "current"))
		if b.fuse.calls != 1 {
			w.Errorf("a turn makes %d calls, want only that for the mark", b.fuse.calls)
		}
	})
}

func TestBucketsOfAFullStoreAreProtectedByName(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.upgraded()
		b.full = true
		l := w.search(w.protecting(b))
		b.examined = nil
		w.expectAwaited(l, auditBuckets...)
		w.expectAwaited(l, auditBuckets...)
		if !slices.Equal(b.examined, []string{"forged"}) {
			w.Errorf("requests examine %q, want only the new bucket, once", b.examined)
		}
		w.expectListed(l, auditBuckets...)

		b.full = false
		l = w.search(w.protecting(b))
		w.expectMarked(b, auditBuckets...)
		b.full = true
		if err := l.protect(w.Context(), "current"); !errors.Is(err, errInjected) {
			w.Errorf("got %v", err)
		}
		w.expectAwaited(l, "current")
		w.expectListed(l, auditBuckets...)
	})
}

func TestAnUnreadableBucketHoldsUpNoOther(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.upgraded()
		b.withObjects, b.unreadable = []string{"away", "ancient"}, "away"
		l := w.search(w.protecting(b))
		w.expectMarked(b, auditBuckets...)
		if _, err := l.AwaitsMark(w.Context(), "away"); !errors.Is(err, errInjected) {
			w.Errorf("while it cannot be read: %v", err)
		}
		b.unreadable = ""
		if awaits, err := l.AwaitsMark(w.Context(), "away"); !awaits || err != nil {
			w.Errorf("when it is back, it awaits the mark: %v, %v", awaits, err)
		}
	})
}

func TestDamagedRowsDoNotStopTheSearch(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.upgraded()
		for _, key := range [][]byte{row.AuditKey(sortBuckets, nil), row.AuditKey(sortSearched, nil), row.AuditKey(sortSettings, nil), seqKey(sortObject, 3)} {
			w.store(meta.Put{Key: key, Value: []byte("{")})
		}
		l := w.search(w.protecting(b))
		w.expectMarked(b, "ancient", "former")
		w.expectListed(l, "ancient", "former")
	})
}

func TestRequestsWaitForTheSearch(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.upgraded()
		b.full = true
		l := w.protecting(b)
		formed := l.Map
		l.Map = func() *topology.Map { return nil }
		w.search(l)
		if _, err := l.AwaitsMark(w.Context(), "former"); !ashlar.Is(err, ashlar.Unavailable) {
			w.Errorf("before there is a cluster: %v", err)
		}
		gone, cancel := context.WithCancel(w.Context())
		cancel()
		if _, err := l.AwaitsMark(gone, "former"); !errors.Is(err, context.Canceled) {
			w.Errorf("for a client that has left: %v", err)
		}
		l.Map = formed
		w.search(l)
		if awaits, err := l.AwaitsMark(gone, "former"); !awaits || err != nil {
			w.Errorf("after the search: %v, %v", awaits, err)
		}
	})
}

func setBucket(name string) func(*audit.Settings) error {
	return func(s *audit.Settings) error { s.Bucket, s.Days = name, 1; return nil }
}

func TestABucketIsMarkedBeforeItIsUsed(t *testing.T) {
	sweep(t, func(w *world, f *fuse) bool {
		b := &buckets{fuse: f}
		l := w.protecting(b)
		err := l.ChangeSettings(w.Context(), nil, setBucket("current"))
		failed := f.disarm()
		if failed {
			if settings, _ := l.Settings(w.Context()); !errors.Is(err, errInjected) || settings.Bucket != "" {
				w.Errorf("the bucket is %q after %v", settings.Bucket, err)
			}
			err = l.ChangeSettings(w.Context(), nil, setBucket("current"))
		}
		w.must(err)
		w.expectMarked(b, "current")
		w.expectListed(w.protecting(b), "current")
		return failed
	})
}

func TestTwoGatewaysListTheirBuckets(t *testing.T) {
	inWorld(t, func(w *world) {
		b := &buckets{fuse: &fuse{}}
		l := w.protecting(b)
		beforeFirstCommit(l, func() { w.must(w.protecting(b).ChangeSettings(w.Context(), nil, setBucket("former"))) })
		w.must(l.ChangeSettings(w.Context(), nil, setBucket("current")))
		w.expectListed(w.protecting(b), "current", "former")
	})
}

func TestMarked(t *testing.T) {
	for setting, want := range map[string]bool{MarkSetting: true, "policy": false} {
		if a := store.NewAccess(store.Bucket{}, 1, map[string][]byte{setting: []byte(MarkValue)}); Marked(&a) != want {
			t.Errorf("a bucket with the setting %s is marked: %v", setting, !want)
		}
	}
}

func TestStep9ProtectsAllAuditBucketsAfterAKill(t *testing.T) {
	inWorld(t, func(w *world) {
		b := w.upgraded()
		b.unreadable = "ancient" // the first gateway ends before it has examined this one
		w.search(w.protecting(b))
		w.expectMarked(b, "current", "former")
		b.unreadable = ""
		w.search(w.protecting(b))
		w.expectMarked(b, auditBuckets...)
	})
}
