package diskmgr

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

// scratched is a drive of a terabyte with one bad area and a clock of its own, for one goroutine.
type scratched struct {
	blockdev.IO
	from, to int64
	retry    time.Duration
	now      time.Time
	failures int
	reported []MediaError
}

func (*scratched) Bytes() int64                           { return 1 << 40 }
func (*scratched) BlockBytes() int                        { return 4096 }
func (*scratched) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

func (s *scratched) ReadAt(p []byte, off int64) (int, error) {
	if off >= s.to || off+int64(len(p)) <= s.from {
		return len(p), nil
	}
	s.failures++
	s.now = s.now.Add(s.retry)
	return 0, unix.EIO
}

func scratchedMonitor(bytes int64, retry time.Duration) (*monitor, *scratched) {
	s := &scratched{from: ashlar.GiB, to: ashlar.GiB + bytes, retry: retry, now: time.Unix(1e9, 0)}
	return newMonitor(s, "", label.Label{}, &OpenOptions{
		Limits: health.DefaultLimits(), Now: func() time.Time { return s.now },
		MediaError: func(e MediaError) { s.reported = append(s.reported, e) },
	}), s
}

func TestAScanPassesABadAreaInFewSteps(t *testing.T) {
	for _, c := range []struct {
		bytes       int64
		failuresMax int
		contiguous  bool
	}{{4096, 1, false}, {256 * ashlar.KiB, 1, false}, {8 * ashlar.MiB, 3, true}, {ashlar.GiB, 7, true}} {
		t.Run(fmt.Sprint(c.bytes), func(t *testing.T) {
			m, s := scratchedMonitor(c.bytes, 7*time.Second)
			buf, skipped := make([]byte, 64*ashlar.KiB), int64(0)
			for off := int64(0); off < 4*ashlar.GiB; off += int64(len(buf)) {
				if _, err := m.read(buf, off, diskstate.SkipSuspected); err != nil {
					skipped += int64(len(buf))
				}
			}
			if s.failures > c.failuresMax || skipped < c.bytes || skipped > 3*c.bytes+3*marginFirst {
				t.Errorf("%d reads have failed, and %d bytes were not read", s.failures, skipped)
			}
			if last := s.reported[len(s.reported)-1]; !last.BadBlock || (last.Since < last.Offset) != c.contiguous {
				t.Errorf("the monitor has reported %+v", s.reported)
			}
		})
	}
}

func TestFailedReadsKeepToTheirShare(t *testing.T) {
	for _, retry := range []time.Duration{20 * time.Millisecond, time.Second, 7 * time.Second, 30 * time.Second} {
		m, s := scratchedMonitor(ashlar.GiB, retry)
		random, buf, began := rand.New(rand.NewPCG(1, 2)), make([]byte, 4096), s.now
		for range 50_000 {
			m.read(buf, random.Int64N(4*ashlar.GiB/4096)*4096, diskstate.WithinBudget)
			s.now = s.now.Add(10 * time.Millisecond)
			if spent := time.Duration(s.failures) * retry; spent > s.now.Sub(began)/failedShare+failedBurst+2*retry {
				t.Fatalf("failures of %v have taken %v of %v", retry, spent, s.now.Sub(began))
			}
		}
		if s.failures == 0 {
			t.Errorf("no read of %v has failed", retry)
		}
	}
}

func TestEffortDecidesWhatIsTried(t *testing.T) {
	m, s := scratchedMonitor(4096, 7*time.Second)
	buf, near, far := make([]byte, 4096), s.to+4096, int64(0)
	want := func(when string, off int64, byEffort ...error) {
		t.Helper()
		for effort, cause := range byEffort {
			if _, err := m.read(buf, off, diskstate.Effort(effort)); !errors.Is(err, cause) {
				t.Errorf("%s, a read at %#x with effort %d returns %v, want %v", when, off, effort, err, cause)
			}
		}
	}
	bad, declined := diskstate.ErrBadBlock, diskstate.ErrDeclined
	want("at first", near, nil, nil, nil, nil)
	m.read(buf, s.from, diskstate.WithinBudget)
	want("after a failure", near, nil, bad, bad, bad)
	want("after a failure", far, nil, nil, declined, declined)
	s.now = s.now.Add(failedShare * s.retry)
	want("after the rest", near, nil, bad, bad, bad)
	want("after the rest", far, nil, nil, nil, declined)
	if _, err := m.WriteAt(buf, near); err != nil {
		t.Fatal(err)
	}
	want("after a write", near, nil, nil, nil, declined)
	want("beside a write", near+4096, nil, bad, bad, bad)
	if s.failures != 1 {
		t.Errorf("%d reads have failed", s.failures)
	}
}

// resetting is a healthy drive whose link fails every read that it gets before some time, at that time.
type resetting struct {
	*scratched
	until time.Time
}

func (r resetting) ReadAt(p []byte, _ int64) (int, error) {
	if wait := time.Until(r.until); wait > 0 {
		time.Sleep(wait)
		return 0, unix.EIO
	}
	return len(p), nil
}

func TestAResetOfTheLinkCountsAsOneBadBlock(t *testing.T) {
	for _, effort := range []diskstate.Effort{diskstate.SkipSuspected, diskstate.WithinBudget} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			badBlocks, skipped := 0, 0
			m := newMonitor(resetting{until: time.Now().Add(7 * time.Second)}, "", label.Label{}, &OpenOptions{
				Limits: health.DefaultLimits(), Now: time.Now,
				MediaError: func(e MediaError) {
					mu.Lock()
					defer mu.Unlock()
					if e.BadBlock {
						badBlocks++
					}
				},
			})
			var readers sync.WaitGroup
			for i := range int64(32) {
				readers.Go(func() {
					_, err := m.read(make([]byte, 4096), i*ashlar.GiB, effort)
					mu.Lock()
					defer mu.Unlock()
					if err != nil && (effort == diskstate.SkipSuspected || !errors.Is(err, diskstate.ErrDeclined)) {
						skipped++
					}
				})
			}
			readers.Wait()
			if badBlocks != 1 || skipped != 1 || len(m.mu.suspected) != 1 {
				t.Errorf("effort %d: %d bad blocks, %d failed reads, %d suspected areas", effort, badBlocks, skipped, len(m.mu.suspected))
			}
		})
	}
}

func TestAWriteToASuspectedAreaIsReadBackAfterARestart(t *testing.T) {
	before, s := scratchedMonitor(4096, 7*time.Second)
	buf := make([]byte, 64*ashlar.KiB)
	before.read(buf, s.from-8192, diskstate.SkipSuspected)
	m, s := scratchedMonitor(4096, 7*time.Second)
	disk := &Disk{monitor: m}
	disk.Suspect((&Disk{monitor: before}).Suspected())
	if _, err := m.WriteAt(buf, s.from); !errors.Is(err, diskstate.ErrBadBlock) || len(s.reported) != 1 {
		t.Errorf("a write to a sector that stays bad returns %v, and reports %v", err, s.reported)
	}
	s.to = s.from - ashlar.GiB
	if _, err := m.WriteAt(buf, s.from); err != nil || m.admit(s.from, len(buf), diskstate.SkipSuspected) != nil {
		t.Errorf("a write to a replaced sector returns %v, and leaves %v suspected", err, disk.Suspected())
	}
}

func TestARestingDriveTriesASingleBlockOnce(t *testing.T) {
	m, s := scratchedMonitor(ashlar.GiB, 30*time.Second)
	for n, want := range []int{2, 3, 4} {
		_, err := m.ReadAt(make([]byte, 4096), s.from+int64(n)*256*ashlar.MiB)
		if !errors.Is(err, diskstate.ErrBadBlock) || s.failures != want || len(m.mu.bad) != n+1 {
			t.Errorf("read %d returns %v, after %d failures and with the bad blocks %v", n, err, s.failures, m.mu.bad)
		}
	}
}

// knownBadBlocks returns a monitor that has found 16 bad blocks, 8 KiB apart.
func knownBadBlocks(t *testing.T) (*monitor, *scratched) {
	m, s := scratchedMonitor(128*ashlar.KiB, 30*time.Second)
	for off := s.from; off < s.to; off += 8192 {
		m.ReadAt(make([]byte, 4096), off)
	}
	if len(m.mu.bad) != 16 {
		t.Fatalf("the bad blocks are %v", m.mu.bad)
	}
	s.failures = 0
	return m, s
}

func TestAScanSkipsAheadAfterAKnownBadBlockFailsAgain(t *testing.T) {
	before, _ := knownBadBlocks(t)
	m, s := scratchedMonitor(128*ashlar.KiB, 30*time.Second)
	(&Disk{monitor: m}).SetBadBlocks((&Disk{monitor: before}).BadBlocks())
	for off := s.from; off < s.to; off += 8192 {
		m.read(make([]byte, 4096), off, diskstate.SkipSuspected)
		s.now = s.now.Add(restMax) // as the scrub waits for the budget
	}
	if s.failures != 1 {
		t.Errorf("%d reads have failed", s.failures)
	}
}

func TestAClearedAreaIsNotSearchedAgain(t *testing.T) {
	m, s := scratchedMonitor(64*ashlar.MiB, 30*time.Second)
	scan := func() {
		s.failures = 0
		for off := s.from; off < s.to; off += 64 * ashlar.KiB {
			m.read(make([]byte, 4096), off, diskstate.SkipSuspected)
		}
	}
	scan()
	first := s.failures
	(&Disk{monitor: m}).RetryBadPlaces()
	var reports []MediaError
	m.mediaError = func(e MediaError) { reports = append(reports, e) }
	scan()
	if first < 3 || s.failures != 1 {
		t.Errorf("%d reads have failed in the first scan, and %d in the second", first, s.failures)
	}
	if len(reports) != 1 || !reports[0].Cleared {
		t.Errorf("want one report of known damage: %+v", reports)
	}
	(&Disk{monitor: m}).RetryBadPlaces()
	s.now = s.now.Add(clearedFor)
	(&Disk{monitor: m}).RetryBadPlaces() // for another fault
	scan()
	if len(reports) != 2 || reports[1].Cleared {
		t.Errorf("a day after the clear, want a report of new damage: %+v", reports)
	}
}

func TestABadBlockInAClearedAreaIsNoNewDamage(t *testing.T) {
	m, s := scratchedMonitor(64*ashlar.MiB, 30*time.Second)
	for off := s.from; off < s.to; off += ashlar.MiB {
		m.read(make([]byte, 4096), off, diskstate.SkipSuspected)
	}
	(&Disk{monitor: m}).RetryBadPlaces()
	var reports []MediaError
	m.mediaError = func(e MediaError) { reports = append(reports, e) }
	m.remember(s.from + 4096)
	if len(reports) != 1 || !reports[0].Cleared {
		t.Errorf("want one report of known damage: %+v", reports)
	}
}

// The operator has accepted these faults. A report would undo each clear of a disk with a block that stays bad.
func TestClearedAreasAreSuspectedAgainUnlessRewritten(t *testing.T) {
	for want, rewritten := range map[int]bool{2: false, 1: true} {
		m, s := knownBadBlocks(t)
		other := s.to + ashlar.GiB
		(&Disk{monitor: m}).Suspect([][2]int64{{other, other + 4096}})
		(&Disk{monitor: m}).RetryBadPlaces()
		if rewritten {
			m.checkWrite(other, 4096, nil)
		}
		m.mediaError = func(e MediaError) { t.Errorf("%+v is reported", e) }
		m.ReadAt(make([]byte, 4096), s.from)
		if len(m.mu.suspected) != want {
			t.Errorf("rewritten: %t: %v is suspected", rewritten, m.mu.suspected)
		}
	}
}

func TestRetriesOfBadPlacesKeepToTheBudget(t *testing.T) {
	for _, c := range []struct {
		repaired            bool
		failures, badBlocks int
	}{{false, 1, 16}, {true, 0, 0}} {
		m, s := knownBadBlocks(t)
		disk := &Disk{monitor: m}
		if c.repaired {
			s.to = s.from
		}
		disk.RetryBadPlaces()
		for _, off := range disk.BadBlocks() {
			m.ReadAt(make([]byte, 4096), off)
		}
		if s.failures != c.failures || len(m.mu.bad) != c.badBlocks || c.repaired != m.sound() {
			t.Errorf("%+v: %d reads have failed, %d blocks are bad, and %v is suspected", c, s.failures, len(m.mu.bad), disk.Suspected())
		}
	}
}

func TestAReadThatFailsBehindAKnownBadBlockIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := failingInTurn{&scratched{from: ashlar.GiB, to: 8 * ashlar.GiB}, make(chan struct{}, 1)}
		m := rotatingMonitor(d)
		var reports atomic.Int32
		m.mediaError = func(MediaError) { reports.Add(1) }
		(&Disk{monitor: m}).SetBadBlocks([]int64{d.from})
		var readers sync.WaitGroup
		for n := range int64(queueDepth) {
			readers.Go(func() { m.read(make([]byte, 4096), d.from+n*ashlar.GiB, diskstate.WithinBudget) })
			time.Sleep(time.Millisecond)
		}
		readers.Wait()
		if d.failures != queueDepth || reports.Load() != 1 {
			t.Errorf("%d reads have failed, and %d were reported", d.failures, reports.Load())
		}
	})
}

// sluggish takes that long for each read.
type sluggish struct {
	*scratched
	each time.Duration
}

func (s sluggish) ReadAt(p []byte, off int64) (int, error) {
	s.now = s.now.Add(s.each)
	return s.scratched.ReadAt(p, off)
}

func TestASlowDriveServesASuspectedCellInTime(t *testing.T) {
	const cell = 9 * 4096
	for each, failures := range map[time.Duration]int{10 * time.Millisecond: 1, time.Second: 2} {
		m, s := scratchedMonitor(4096, 7*time.Second)
		m.IO = sluggish{s, each}
		(&Disk{monitor: m}).Suspect([][2]int64{{s.from - ashlar.MiB, s.to + ashlar.MiB}})
		began := s.now
		if _, err := m.ReadAt(make([]byte, cell), s.to); err != nil || s.now.Sub(began) > 2*time.Second {
			t.Errorf("%v for each read: an intact cell takes %v: %v", each, s.now.Sub(began), err)
		}
		n, err := m.ReadAt(make([]byte, cell), s.from-4*4096)
		if n != 4*4096 || !errors.Is(err, diskstate.ErrBadBlock) || s.failures != failures {
			t.Errorf("%v for each read: a damaged cell has %d good bytes, after %d failures: %v", each, n, s.failures, err)
		}
	}
}
