package accesslog

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const lineBytes = 512

// rig runs a Log in virtual time. A delivery takes 50 ms.
type rig struct {
	*Log
	stop func()

	mu                  sync.Mutex
	failing             error // what deliveries of the bucket 0 return
	lost, tries, stored int
}

func start(t *testing.T) *rig {
	r := &rig{}
	r.Log = New(Config{Deliver: r.store, Lost: lossCounter{rig: r}, Now: time.Now, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Run(ctx) })
	r.stop = func() { cancel(); running.Wait() }
	t.Cleanup(r.stop)
	return r
}

type lossCounter struct {
	prometheus.Counter
	rig *rig
}

func (c lossCounter) Inc() { c.Add(1) }

func (c lossCounter) Add(n float64) {
	c.rig.mu.Lock()
	defer c.rig.mu.Unlock()
	c.rig.lost += int(n)
}

func (r *rig) store(ctx context.Context, bucket store.Access, _ string, lines []byte) error {
	if err := ashlar.Sleep(ctx, 50*time.Millisecond); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if bucket.ID == (ashlar.BucketID{}) && r.failing != nil {
		r.tries++
		return r.failing
	}
	r.stored += len(lines) / lineBytes
	return nil
}

func (r *rig) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failing = err
}

// request adds lines to each bucket from first to last, once a second.
func (r *rig) request(first, last, lines, seconds int) {
	line := make([]byte, lineBytes)
	for range seconds {
		for bucket := first; bucket <= last; bucket++ {
			for range lines {
				r.Add(store.Access{Name: "photos", ID: ashlar.BucketID{byte(bucket), byte(bucket >> 8)}}, line, time.Now())
			}
		}
		time.Sleep(time.Second)
	}
}

func (r *rig) want(t *testing.T, stored, lost int, problem string) {
	t.Helper()
	got := r.Problem()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stored != stored || r.lost != lost || !strings.Contains(got, problem) || (got == "") != (problem == "") {
		t.Errorf("%d stored, %d lost, problem %q; want %d, %d, %q", r.stored, r.lost, got, stored, lost, problem)
	}
}

// This bounds what a kill loses. The audit log reports a kill for a minute after the last request.
func TestALineIsStoredWithin40Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		r.request(1, 1, 1, 1)
		time.Sleep(39 * time.Second)
		r.want(t, 1, 0, "")
	})
}

// No batch is large or old before the memory is full, and one delivery at a time would outlast the stop.
func TestManyBucketsLoseNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		r.request(1, 2000, 2, 40)
		r.stop()
		r.want(t, 2000*2*40, 0, "")
	})
}

func TestAFailingDestinationCostsOnlyItsOwnLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept, sent = bytesMax / 2 / lineBytes, 1000 * 70
		r := start(t)
		r.fail(s3.E(s3.SlowDown, "the class is full"))
		r.request(0, 0, 1000, 70)
		r.request(1, 1, 1000, 10)
		time.Sleep(time.Minute)
		r.want(t, 1000*10, sent-kept, "the lines of the bucket photos cannot be written")
		r.fail(nil)
		if most := int(140 * time.Second / checkEvery); r.tries > most {
			t.Errorf("%d attempts, want at most %d", r.tries, most)
		}
		time.Sleep(time.Minute)
		r.want(t, 1000*10+kept, sent-kept, "lines were dropped")
		time.Sleep(reportFor)
		r.want(t, 1000*10+kept, sent-kept, "")
	})
}

func TestATransientRejectionLosesNothing(t *testing.T) {
	for name, err := range map[string]error{
		"an outage":    ashlar.E("test", "", ashlar.Unavailable, nil),
		"a full store": ashlar.E("test", "", ashlar.Full, nil),
		"a full queue": store.ErrQueueFull,
		"a quota":      store.ErrQuota,
		"a conflict":   store.ErrConflict,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := start(t)
				r.fail(err)
				r.request(0, 0, 50, 600)
				r.want(t, 0, 0, "cannot be written")
				r.fail(nil)
				time.Sleep(time.Minute)
				r.want(t, 50*600, 0, "")
			})
		})
	}
}

func TestALastingFailureLeavesSpaceForAShortOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = bytesMax / 2 / lineBytes
		r := start(t)
		r.fail(store.ErrQuota)
		r.request(0, 0, kept, 1)
		for range 100 { // another day has its own batch, like another bucket
			r.Add(store.Access{Name: "photos"}, make([]byte, lineBytes), time.Now().AddDate(0, 0, 1))
			time.Sleep(time.Second)
		}
		r.fail(nil)
		time.Sleep(time.Minute)
		r.want(t, kept+100, 0, "")
	})
}

func TestRejectedLines(t *testing.T) {
	for name, c := range map[string]struct {
		err     error
		seconds int
		problem string
		later   string // after a delivery has succeeded
	}{
		"a policy that stays wrong":       {s3.E(s3.AccessDenied, "no policy"), 120, "no policy", "lines were dropped"},
		"a single rejection":              {store.ErrNoSuchBucket, 1, "the bucket photos were rejected", "lines were dropped"},
		"both buckets have been deleted":  {ErrUnwanted, 1, "", ""},
		"a standby, which keeps no lines": {store.ErrStandby, 120, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := start(t)
				r.fail(c.err)
				r.request(0, 0, 1, c.seconds)
				time.Sleep(5 * time.Minute)
				r.want(t, 0, c.seconds, c.problem)
				r.fail(nil)
				r.request(0, 0, 1, 1)
				time.Sleep(time.Minute)
				r.want(t, 1, c.seconds, c.later)
				time.Sleep(reportFor)
				r.want(t, 1, c.seconds, "")
			})
		})
	}
}

func TestLinesThatDoNotFitAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t)
		r.request(1, 1, bytesMax/lineBytes+1, 1)
		r.stop()
		r.want(t, bytesMax/lineBytes, 1, "lines were dropped")
	})
}
