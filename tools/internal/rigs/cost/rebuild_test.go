//go:build integration && scale

package cost

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	rebuildLarge = flag.Int("rebuild.large", 128, "objects of 32 MB in TestRebuildSpeed")
	rebuildSmall = flag.Int("rebuild.small", 24_000, "objects of 64 KiB in TestRebuildSpeed")
)

const rebuiltDisk = "a1/d02"

// The pauses between two scrapes, which compete with the clients for the CPU.
const pollIdle, pollBusy = 100 * time.Millisecond, 500 * time.Millisecond

// reportLagMax is how long the status may take to learn of work: one heartbeat, and half of one to spare. A
// tenth of a rebuild can take less time than that.
const reportLagMax = 1500 * time.Millisecond

// TestRebuildSpeed replaces a disk of one server with default settings, six modelled hard disks and 4+2. It
// needs an idle machine, and files that are faster than the model.
func TestRebuildSpeed(t *testing.T) {
	t.Run("empty", func(t *testing.T) {
		if r := newServer(t).replace(pollIdle, nil); r.healthy > 10*time.Second {
			t.Error("want HEALTHY within 10 s")
		}
	})
	t.Run("large", func(t *testing.T) {
		h, body := newServer(t), clustertest.Content(1, "large", 1, 32*megabyte)
		h.count("PUT", *rebuildLarge, 4, func(i int) error { return h.put("large", i, body) })
		h.wantIdle(120)
		h.wantBesideClients(85, func() error { // some take four reads, or two pieces
			at := h.random.IntN(len(body) - 4096)
			return h.get("large", h.random.IntN(*rebuildLarge), fmt.Sprintf("bytes=%d-%d", at, at+4095))
		})
	})
	t.Run("small", func(t *testing.T) {
		h, body := newServer(t), clustertest.Content(1, "small", 1, 64*ashlar.KiB)
		h.count("PUT", *rebuildSmall, 64, func(i int) error { return h.put("small", i, body) })
		r := h.wantIdle(25)
		flushes := 1000 * r.work.flushes / (r.work.used / float64(len(body)))
		t.Logf("%.1f flushes for 1,000 pieces", flushes)
		if flushes > 30 {
			t.Error("want 30 or fewer")
		}
		h.wantBesideClients(200, func() error { return h.get("small", h.random.IntN(*rebuildSmall), "") })
	})
}

func newServer(t *testing.T) *hardDisks {
	h := &hardDisks{T: t, cfg: clustertest.Config(t), random: seedtest.Rand(t)}
	c := &h.cfg
	c.Zones, c.Hosts, c.Disks, c.Members, c.DiskBytes, c.Profile = 1, 1, 6, 1, 64*ashlar.GiB, ashlar.Code{K: 4, M: 2}
	c.HardDisks, c.SetupDefaults, c.MissingAfter, c.OutAfter = true, true, 0, 0
	h.cluster = clustertest.StartOne(t, h.cfg)
	h.client = clustertest.S3Client(t, h.cluster.S3(), h.cfg)
	clustertest.MakeBucket(t, h.client)
	devtest.AwaitHealthy(t, time.Minute, h.cluster.Status)
	return h
}

// rebuilt is what was seen at the new disk.
type rebuilt struct {
	work        diskCounts // between first and last
	first, last time.Time  // before it first grew, and after it last did
	healthy     time.Duration
	// estimate is the time left by the status after a tenth of the work, and left the true one.
	estimate, left time.Duration
}

func (r rebuilt) rate() float64 { return r.work.used / megabyte / r.last.Sub(r.first).Seconds() }

// replace fails the disk, calls whileFailed if that is set, and follows the rebuild on a blank one.
func (h *hardDisks) replace(poll time.Duration, whileFailed func()) (r rebuilt) {
	lost := h.countsOf(rebuiltDisk).used
	clustertest.Apply(h, h.cluster, dev.KillDisk, rebuiltDisk)
	if whileFailed != nil {
		whileFailed()
	}
	began := time.Now()
	clustertest.Apply(h, h.cluster, dev.ReplaceDisk, rebuiltDisk)
	blank := h.countsOf(rebuiltDisk)
	var written, tenth time.Time // when a tenth was on the disk, and when the estimate was taken
	for previous := time.Now(); time.Since(began) < 5*time.Minute; time.Sleep(poll) {
		// The written bytes are current, and the used ones are those of the last heartbeat.
		now, at := h.countsOf(rebuiltDisk).minus(blank), time.Now()
		grew := now.bytesWritten > r.work.bytesWritten+megabyte
		if r.first.IsZero() && grew {
			r.first = previous
		}
		if grew {
			r.work, r.last = now, at
		}
		previous = at
		atTenth := tenth.IsZero() && now.bytesWritten >= lost/10
		mayBeDone := !grew && now.bytesWritten+megabyte > lost/2
		if !atTenth && !mayBeDone {
			continue // the status would take CPU time from the server
		}
		st, err := h.cluster.Status(h.Context())
		if err != nil {
			h.Fatal(err)
		}
		if atTenth && written.IsZero() {
			written = at
		}
		moves := cmp.Or(st.Moves, &health.Progress{})
		if atTenth && (float64(moves.BytesDone) >= lost/10 || at.Sub(written) >= reportLagMax) {
			tenth, r.estimate = at, time.Duration(moves.SecondsLeft)*time.Second
		}
		if r.left == 0 && st.Moves == nil && (st.Verdict == health.Healthy || st.Verifying != nil) {
			r.left = time.Since(tenth) // the estimate is for the rebuild, without its verification
		}
		if st.Verdict == health.Healthy && st.Moves == nil {
			r.healthy = time.Since(began)
			r.work.used = min(now.used, r.work.bytesWritten)
			h.Logf("%.0f MB: HEALTHY after %.1f s", lost/megabyte, r.healthy.Seconds())
			return r
		}
	}
	h.Fatal("the rebuild has not ended")
	return r
}

func (h *hardDisks) wantIdle(rateMin float64) rebuilt {
	r := h.replace(pollIdle, func() { time.Sleep(3 * time.Second) }) // the last PUTs end
	h.Logf("idle: %.0f MB/s; after a tenth, %v were estimated for %.1f s", r.rate(), r.estimate, r.left.Seconds())
	if r.rate() < rateMin || r.estimate > 2*r.left || r.estimate < r.left/2 {
		h.Errorf("want %v MB/s or more, and an estimate within a factor of 2", rateMin)
	}
	return r
}

// wantBesideClients compares the clients' latency during rebuilds with that just before them. In one rebuild, a
// single burst of ten requests decides the 99th percentile, so the percentile is taken from several.
func (h *hardDisks) wantBesideClients(perSecond float64, get func() error) {
	const rebuilds = 3
	var allBefore, allDuring []time.Duration
	for range rebuilds {
		r, before, during := h.replaceBesideClients(perSecond, get)
		h.Logf("beside clients: %.0f MB/s; their 99th percentile is %.1f ms instead of %.1f", r.rate(), p99Millis(during), p99Millis(before))
		if r.rate() < 30 {
			h.Error("want 30 MB/s or more")
		}
		allBefore, allDuring = append(allBefore, before...), append(allDuring, during...)
	}
	without, with := p99Millis(allBefore), p99Millis(allDuring)
	h.Logf("in all %d rebuilds, the 99th percentile is %.1f ms instead of %.1f", rebuilds, with, without)
	if with > 2*without {
		h.Error("want at most twice the time")
	}
}

// replaceBesideClients also returns the times of the requests before the rebuild, and during it.
func (h *hardDisks) replaceBesideClients(perSecond float64, get func() error) (r rebuilt, before, during []time.Duration) {
	const pause = 10 * time.Second
	ctx, stop := context.WithCancel(h.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var took map[time.Time]time.Duration
	var paused time.Time
	r = h.replace(pollBusy, func() {
		counts := h.counts()
		paused = time.Now()
		clients.Go(func() { took = h.timeRequests(ctx, perSecond, get) })
		time.Sleep(pause)
		h.Logf("clients use %.0f %% of five disks", 100*h.counts().minus(counts).seconds()/5/pause.Seconds())
	})
	stop()
	clients.Wait()
	for began, d := range took {
		switch {
		case began.Before(paused.Add(pause)):
			before = append(before, d)
		case began.After(r.first) && began.Before(r.last):
			during = append(during, d)
		}
	}
	return r, before, during
}

func p99Millis(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)*99/100].Seconds() * 1000
}
