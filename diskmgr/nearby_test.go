package diskmgr

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

// queueDepth is how many requests the log gives a hard disk.
const queueDepth = 4

func rotatingMonitor(under blockdev.IO) *monitor {
	return newMonitor(under, "", label.Label{Rotating: true}, &OpenOptions{Limits: health.DefaultLimits(), Now: time.Now, MediaError: func(MediaError) {}})
}

// timeReads returns how long the model of a healthy hard disk takes for reads that are issued in order.
func timeReads(t *testing.T, offsets []int64, bytes int64, effort diskstate.Effort) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		m, began := rotatingMonitor(new(blockdev.HardDisk).Wrap(&scratched{})), time.Now()
		var readers sync.WaitGroup
		buf, queue := make([]byte, bytes), make(chan struct{}, queueDepth)
		for _, off := range offsets {
			queue <- struct{}{}
			readers.Go(func() {
				if _, err := m.read(buf, off, effort); err != nil {
					t.Error(err)
				}
				<-queue
			})
			time.Sleep(time.Microsecond) // so that they arrive in order
		}
		readers.Wait()
		took = time.Since(began)
	})
	return took
}

func TestAHealthyHardDiskLosesNoTimeToNearbyReads(t *testing.T) {
	random := func(n, below int64) int64 { return rand.New(rand.NewPCG(uint64(n), 2)).Int64N(below) }
	for name, place := range map[string]func(n, bytes int64) int64{
		"one stream":          func(n, bytes int64) int64 { return n * bytes },
		"two streams":         func(n, bytes int64) int64 { return n%2*100*ashlar.GiB + n/2*bytes },
		"runs of four pieces": func(n, bytes int64) int64 { return n/4*ashlar.GiB + n%4*bytes },
		"random in 16 MiB":    func(n, bytes int64) int64 { return random(n, 16*ashlar.MiB/bytes) * bytes },
		"random":              func(n, bytes int64) int64 { return random(n, 1<<39/bytes) * bytes },
	} {
		for _, bytes := range []int64{64 * ashlar.KiB, ashlar.MiB, 4 * ashlar.MiB} {
			offsets := make([]int64, 400)
			for n := range offsets {
				offsets[n] = place(int64(n), bytes)
			}
			unhindered, took := timeReads(t, offsets, bytes, diskstate.FullEffort), timeReads(t, offsets, bytes, diskstate.WithinBudget)
			t.Logf("%s, %d KiB: %v, and %v for reads that never wait", name, bytes/ashlar.KiB, took, unhindered)
			if took > unhindered+unhindered/100 {
				t.Errorf("%s, %d KiB: reads take %.2f times as long", name, bytes/ashlar.KiB, float64(took)/float64(unhindered))
			}
		}
	}
}

// failingInTurn is a hard disk on which every read within its bad area takes 7 seconds.
type failingInTurn struct {
	*scratched
	turn chan struct{}
}

func (d failingInTurn) ReadAt(p []byte, off int64) (int, error) {
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	n, err := d.scratched.ReadAt(p, off)
	if err != nil {
		time.Sleep(7 * time.Second)
	}
	return n, err
}

func TestNearbyReadsDoNotQueueBehindOneThatMayFail(t *testing.T) {
	for name, c := range map[string]struct {
		suspected [][2]int64
		pause     time.Duration // between the reads
	}{
		"a drive with a bad place": {suspected: [][2]int64{{0, 4096}}},
		"a sound one that stalls":  {pause: doubtfulFrom},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := failingInTurn{&scratched{from: ashlar.GiB, to: 2 * ashlar.GiB}, make(chan struct{}, 1)}
			m := rotatingMonitor(d)
			(&Disk{monitor: m}).Suspect(c.suspected)
			var readers sync.WaitGroup
			for n := range int64(queueDepth) {
				readers.Go(func() { m.read(make([]byte, 4096), d.from+n*4096, diskstate.WithinBudget) })
				time.Sleep(c.pause)
			}
			readers.Wait()
			if d.failures != 1 {
				t.Errorf("%s: %d reads have failed", name, d.failures)
			}
		})
	}
}

func TestAReadIsPostponedUntilAStalledOneEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := failingInTurn{&scratched{from: ashlar.GiB, to: ashlar.GiB + 4096}, make(chan struct{}, 1)}
		m, began := rotatingMonitor(d), time.Now()
		var stalled sync.WaitGroup
		defer stalled.Wait()
		stalled.Go(func() { m.read(make([]byte, 4096), d.from, diskstate.WithinBudget) })
		time.Sleep(doubtfulFrom)
		read := func() error {
			_, err := m.read(make([]byte, 4096), d.from+8*ashlar.MiB, diskstate.SkipSuspected)
			return err
		}
		postponed, ok := errors.AsType[*diskstate.Postponed](read())
		if !ok || time.Since(began) > failedBurst {
			t.Fatalf("after %v, the read is postponed: %t", time.Since(began), ok)
		}
		<-postponed.Until
		if err := read(); err != nil {
			t.Error(err)
		}
	})
}
