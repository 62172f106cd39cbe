package sitesync

import (
	"bytes"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
)

// shareLine makes all requests take turns on a line with a round trip of 80 ms. TCP holds back the third one
// with content for three seconds.
func (w *world) shareLine(bytesPerSecond int) {
	var mu sync.Mutex
	var free time.Time
	var contents atomic.Int64
	w.tap.Store(new(func(operation string, body []byte) error {
		if hasContent(operation) && contents.Add(1) == 3 {
			time.Sleep(3 * time.Second)
		}
		for left, turn := len(body), bytesPerSecond/100; left > 0; left -= turn {
			mu.Lock()
			free = later(free, time.Now()).Add(time.Duration(min(left, turn)) * time.Second / time.Duration(bytesPerSecond))
			wait := time.Until(free)
			mu.Unlock()
			time.Sleep(wait)
		}
		time.Sleep(60 * time.Millisecond) // link.Call adds the rest
		return nil
	}))
}

// cross writes objects of some sizes in turn, twice as fast as the line carries them. It returns the
// traffic as a multiple of their size, and the share of the line that it has used.
func (w *world) cross(bytesPerSecond, seconds int, sizes ...int) (traffic, used float64) {
	east, west := w.sites[0], w.sites[1]
	w.shareLine(bytesPerSecond)
	began, before, total := time.Now(), w.bytes.Load(), 0
	for i := 0; total < bytesPerSecond*seconds; i++ {
		size := sizes[i%len(sizes)]
		east.put("b", fmt.Sprint(bytesPerSecond, "/", i), noise()[:size])
		time.Sleep(time.Duration(size) * time.Second / time.Duration(2*bytesPerSecond))
		total += size
	}
	objects := func(s *site) int64 {
		u, err := s.any().store.BucketUsage(w.t.Context(), "b")
		w.must(err)
		return u.Objects
	}
	for want := objects(east); objects(west) < want && time.Since(began) < time.Hour; {
		time.Sleep(100 * time.Millisecond)
	}
	sent := float64(w.bytes.Load() - before)
	return sent / float64(total), sent / float64(bytesPerSecond) / time.Since(began).Seconds()
}

func TestTheLinkStaysBusy(t *testing.T) {
	mixes := [][]int{{50_000}, {20_000, 300_000, 20_000, 3 * ashlar.MiB}}
	for _, sizes := range mixes[:racetest.Scaled(2, 1)] {
		inWorld(t, func(t *testing.T, w *world, east, _ *site) {
			w.must(east.createBucket("b", ""))
			w.pair(0)
			if traffic, used := w.cross(slowRate, 25, sizes...); traffic > 1.1 || used < 0.85 {
				t.Errorf("%v: the traffic is %.2f times the size, and uses %.2f of the line", sizes, traffic, used)
			}
		})
	}
}

// logInShardZero logs all versions where a scan does.
func (s *site) logInShardZero() {
	g := s.any()
	st, err := g.read(g.ctx)
	s.w.must(err)
	page, _, err := g.compare(g.ctx, st, sectionsOf[writegate.Objects])
	s.w.must(err)
	s.w.must(g.logAll(g.ctx, page))
}

// keyOutsideShardZero writes keys until the log of shard 1 names one.
func (s *site) keyOutsideShardZero() (key string) {
	prefix := writegate.Key(writegate.SortLog, byte(writegate.Objects))
	for i := 0; key == ""; i++ {
		s.put("b", fmt.Sprint("k", i), "")
		s.w.must(s.any().entries(s.w.t.Context(), 1, prefix, writegate.Key(writegate.SortLog+1), func(e *entry) error {
			key = e.Object.Key
			return nil
		}))
	}
	s.w.sync()
	return key
}

func TestAVersionWithTwoEntriesTravelsOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, _ *site) {
		w.must(east.createBucket("b", ""))
		w.pair(0)
		key := east.keyOutsideShardZero()
		for _, size := range []int64{100_000, 3 * ashlar.MiB} {
			link := w.slowDown()
			east.put("b", key, noise()[:size])
			east.logInShardZero()
			w.sync()
			if sent := link.carried.Load(); sent > size*11/10 {
				t.Errorf("%d bytes have travelled for %d", sent, size)
			}
		}
	})
}

func TestASlowRequestDelaysOnlyItsVersion(t *testing.T) {
	for _, versioning := range []store.Versioning{"", store.VersioningEnabled} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("b", versioning))
			w.pair(0)
			var offersFail atomic.Bool
			w.tap.Store(new(func(operation string, body []byte) error {
				if operation == opContent && bytes.Contains(body, []byte("slow content")) {
					time.Sleep(10 * time.Second)
					offersFail.Store(true)
				}
				if operation == opPut && offersFail.Load() {
					return errLink
				}
				return nil
			}))
			slow := east.put("b", "k", "slow content"+noise()[:10_000])
			time.Sleep(3 * time.Second)
			east.remove("b", "k", slow.Version)
			removed := time.Now()
			east.put("b", "other", "quick")
			time.Sleep(3 * time.Second)
			west.has("b", "other", "quick")
			time.Sleep(10 * time.Second)
			if west.status().CompleteUpTo.After(removed) {
				t.Error("the standby is complete without the deletion")
			}
			w.tap.Store(nil)
			w.sync()
			w.agree()
		})
	}
}

func TestAStandbyNeedsSpaceForContentOnlyOnce(t *testing.T) {
	const size = 2600 * ashlar.KiB
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("b", ""))
		w.pair(0)
		west.stripes.leave(size * 5 / 2)
		for times := int64(1); times <= int64(racetest.Scaled(2, 1)); times++ { // the second object does not fit beside its chunks
			link := w.slowDown()
			east.put("b", fmt.Sprint(times), noise()[:size])
			time.Sleep(time.Duration(times-1) * time.Minute)
			w.sync()
			if sent := link.carried.Load(); sent/size != times {
				t.Errorf("%d bytes have travelled, want %d times %d", sent, times, size)
			}
		}
		w.agree()
	})
}
