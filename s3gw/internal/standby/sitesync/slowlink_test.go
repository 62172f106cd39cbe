package sitesync

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

const slowRate = 250_000 // bytes a second

// slowLink lets content cross at slowRate, one request after the other.
type slowLink struct {
	mu      sync.Mutex
	free    time.Time
	carried atomic.Int64
	// failing is an operation that does not arrive.
	failing atomic.Value
}

func (w *world) slowDown() *slowLink {
	l := &slowLink{}
	w.tap.Store(new(func(operation string, body []byte) error {
		if l.failing.Load() == operation {
			return errLink
		}
		if hasContent(operation) && !w.cut.Load() {
			l.mu.Lock()
			l.free = later(l.free, time.Now()).Add(time.Duration(len(body)) * time.Second / slowRate)
			wait := time.Until(l.free)
			l.mu.Unlock()
			time.Sleep(wait)
			l.carried.Add(int64(len(body)))
		}
		return nil
	}))
	return l
}

var noise = sync.OnceValue(func() string {
	b := make([]byte, 12*ashlar.MiB)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
})

// staged returns the uploads in all buckets, and their bytes.
func (s *site) staged() (uploads, bytes int64) {
	for _, name := range s.buckets() {
		u, _ := s.any().store.BucketUsage(s.w.t.Context(), name)
		uploads, bytes = uploads+u.Uploads, bytes+u.PartBytes
	}
	return uploads, bytes
}

func (s *site) awaitStaged(atLeast int64) {
	s.w.await("content is staged", func() bool {
		_, bytes := s.staged()
		return bytes >= atLeast
	})
}

func TestAnInterruptedObjectContinues(t *testing.T) {
	for _, event := range []string{"cut", "restarts", "newer version"} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("b", store.VersioningEnabled))
			w.pair(0)
			link := w.slowDown()
			o, err := east.any().put(t.Context(), store.PutRequest{Bucket: "b", Key: "k", Encryption: &store.Encryption{Mode: store.SSES3}}, noise())
			w.must(err)
			west.awaitStaged(5 * ashlar.MiB)
			for _, s := range w.sites {
				if b := s.status().Backlog; b == nil || b.Changes != 1 || b.SecondsLeft < 10 || b.SecondsLeft > 45 || b.Stalled != "" {
					t.Errorf("%s, with about 30 s left: %+v", s.name, b)
				}
			}
			lost := int64(3 * ashlar.MiB) // two chunks
			switch event {
			case "cut":
				w.cut.Store(true)
				time.Sleep(2 * unexpectedFor)
				w.cut.Store(false)
			case "restarts":
				for _, s := range w.sites {
					s.halt()
					s.start()
				}
			default:
				_, err := east.any().store.SetTags(t.Context(), "b", "k", "", map[string]string{"a": "b"})
				w.must(err)
				east.put("b", "k", "newer")
				lost = 64 * ashlar.KiB
			}
			w.sync()
			if got, err := west.get("b", "k", o.Version); got != noise() || link.carried.Load() > int64(o.Bytes)+lost {
				t.Errorf("%s: %d bytes have travelled for %d: %v", event, link.carried.Load(), len(got), err)
			}
			time.Sleep(3 * tickEvery)
			if uploads, bytes := west.staged(); uploads+bytes != 0 || east.status().Backlog != nil || west.status().Backlog != nil {
				t.Errorf("%s: %d uploads and the backlog %+v are left", event, uploads, west.status().Backlog)
			}
		})
	}
}

func TestAbandonedContentIsDropped(t *testing.T) {
	for _, event := range []string{"overwrite", "restart", "older primary", "deleted bucket", "promotion", "removal"} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("b", ""))
			east.put("b", "other", "keeps the bucket's copy")
			w.pair(time.Hour)
			link, within := w.slowDown(), 3*abandonedEvery
			east.put("b", "k", noise()[:8*ashlar.MiB])
			west.awaitStaged(1)
			switch event {
			case "restart":
				east.halt()
				east.start()
				east.remove("b", "k", "")
			case "older primary":
				link.failing.Store(opAbandoned)
				within += unexpectedFor
				fallthrough
			case "overwrite":
				east.put("b", "k", "new")
			case "deleted bucket":
				east.remove("b", "k", "")
				east.remove("b", "other", "")
				w.must(east.any().store.DeleteBucket(t.Context(), "b"))
			case "promotion":
				east.halt()
				west.promote(true)
				within = 0
			case "removal":
				w.must(west.any().Remove(t.Context(), true))
				within = 0
			}
			time.Sleep(within)
			if uploads, bytes := west.staged(); uploads+bytes != 0 || link.carried.Load() > 6*ashlar.MiB {
				t.Errorf("%s: %d uploads with %d bytes are left, and %d have travelled", event, uploads, bytes, link.carried.Load())
			}
		})
	}
}

func TestChunksThatArriveTogetherAreAllKept(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("b", ""))
		w.pair(0)
		west.rows.hold.Store(new(func(ashlar.ShardID, *meta.Txn) { time.Sleep(100 * time.Millisecond) }))
		east.put("b", "k", noise()[:3*ashlar.MiB])
		w.sync()
		if sent := w.bytes.Load(); sent > 4*ashlar.MiB {
			t.Errorf("%d bytes have travelled", sent)
		}
	})
}

func TestTheStatusNamesAStalledTransferAndEstimatesAFirstCopy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, _ *site) {
		const objects, size = 40, 1000
		w.must(east.createBucket("b", ""))
		for i := range objects {
			east.put("b", fmt.Sprint("key", i), noise()[:size])
		}
		link := w.slowDown()
		link.failing.Store(opList)
		link.free = time.Now().Add(time.Minute)
		w.must(east.any().Add(t.Context(), "west", 0))
		time.Sleep(15 * time.Second)
		if b := east.status().Backlog; b == nil || b.Changes != objects || b.Bytes != objects*size || !b.Estimated {
			t.Errorf("before the scan: %+v", b)
		}
		link.failing.Store("")
		time.Sleep(44 * time.Second)
		for _, s := range w.sites {
			if b := s.status().Backlog; b == nil || b.Changes != objects || b.Estimated || !strings.Contains(b.Stalled, `bucket b, key "key`) {
				t.Errorf("%s: %+v", s.name, b)
			}
		}
		w.sync()
	})
}

func TestAFullStandbyGetsOnlyProbes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, _ *site) {
		w.must(east.createBucket("b", ""))
		w.pair(0)
		var requests atomic.Int64
		w.tap.Store(new(func(operation string, _ []byte) error {
			if !hasContent(operation) {
				return nil
			}
			requests.Add(1)
			return outcomeOf(ashlar.E("test", "", ashlar.Full, errors.New("no free space"))).err()
		}))
		for i := range 10 {
			east.put("b", fmt.Sprint(i), "content")
		}
		time.Sleep(5 * time.Second)
		requests.Store(0)
		time.Sleep(time.Minute)
		if n, problem := requests.Load(), east.status().Problem; n < 1 || n > 5 || !strings.Contains(problem, "no free space") {
			t.Errorf("%d requests with content in a minute; the problem is %q", n, problem)
		}
		w.tap.Store(nil)
		w.sync()
		w.agree()
	})
}
