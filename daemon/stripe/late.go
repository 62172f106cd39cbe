package stripe

import (
	"math"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/histogram"
)

// Bounds of the hedge: how long a read may take before one more disk is asked.
const (
	hedgeMin = 5 * time.Millisecond
	hedgeMax = 500 * time.Millisecond
	// hedgeStart is used until enough reads were seen.
	hedgeStart   = 100 * time.Millisecond
	hedgeSamples = 32
	// hedgeShare is how many reads earn one hedge, hedgeSaved how many hedges
	// can be saved up: together they bound the extra load at a twentieth.
	hedgeShare = 20
	hedgeSaved = 16
	// decayAt halves the histogram, so that it follows the disks' behaviour.
	decayAt = 4096
	// smallRead separates reads that cost a seek from those that cost a transfer.
	smallRead = 128 * ashlar.KiB
	// longRead separates the pieces of full stripes from small objects.
	longRead = ashlar.MiB
)

// lateness learns from finished reads how late is late: the 95th percentile of
// the duration, by size class, in classes of a quarter of a power of two.
type lateness struct {
	mu     sync.Mutex
	class  [3]histogram.Histogram[histogram.Coarse]
	tokens int // in hedgeShare-ths of a hedge
}

func newLateness() *lateness { return &lateness{tokens: hedgeSaved * hedgeShare} }

func sizeClass(n int) int {
	switch {
	case n <= smallRead:
		return 0
	case n <= longRead:
		return 1
	}
	return 2
}

// seen records a read that succeeded.
func (l *lateness) seen(n int, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tokens = min(l.tokens+1, hedgeSaved*hedgeShare)
	h := &l.class[sizeClass(n)]
	h.Add(max(d, time.Microsecond))
	if h.Count() >= decayAt {
		h.Halve()
	}
}

// after returns how long a read of n bytes may take before it is late: twice
// the time that 95 of 100 reads needed, so that a disk under even load is not
// hedged at once.
func (l *lateness) after(n int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &l.class[sizeClass(n)]
	if h.Count() < hedgeSamples {
		return hedgeStart
	}
	return min(max(2*h.Percentile(95), hedgeMin), hedgeMax)
}

// spend takes the right to hedge once, if there is one.
func (l *lateness) spend() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tokens < hedgeShare {
		return false
	}
	l.tokens -= hedgeShare
	return true
}

// refund gives back what spend took, when there was nobody to ask.
func (l *lateness) refund() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tokens += hedgeShare
}

// Bounds of the time for which a disk that was late is asked last.
const (
	avoidMin = 500 * time.Millisecond
	avoidMax = 30 * time.Second
	// avoidAfter is the number of late reads in a row before a disk is avoided.
	avoidAfter = 2
	// A disk that is late now and then is avoided, too, once it was so often within some
	// lateHalfLife and is the cause of a third of all late reads: under load all are late.
	oftenLate    = 4.0
	lateHalfLife = 30 * time.Second
)

// slowness remembers which disks were late, so that reads rebuild their pieces
// at once instead of waiting for each to be late again. When the time is over
// the disk is tried again.
type slowness struct {
	now func() time.Time
	mu  sync.Mutex
	by  map[ashlar.DiskID]*slow
	all fading // late reads of all disks
}

type slow struct {
	inRow   int
	until   time.Time
	avoided int // times in a row
	late    fading
}

// fading is a count in which what is older counts less.
type fading struct {
	n  float64
	at time.Time
}

func (f *fading) add(n float64, now time.Time) float64 {
	f.n = f.n*math.Exp2(-now.Sub(f.at).Seconds()/lateHalfLife.Seconds()) + n
	f.at = now
	return f.n
}

func newSlowness(now func() time.Time) *slowness {
	return &slowness{now: now, by: map[ashlar.DiskID]*slow{}}
}

// avoid reports whether the disk should be asked only if others do not suffice.
func (s *slowness) avoid(disk ashlar.DiskID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.by[disk]
	return d != nil && s.now().Before(d.until)
}

// late records a read that others overtook.
func (s *slowness) late(disk ashlar.DiskID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.by[disk]
	if d == nil {
		d = &slow{}
		s.by[disk] = d
	}
	now := s.now()
	all, own := s.all.add(1, now), d.late.add(1, now)
	if d.inRow++; d.inRow >= avoidAfter || own >= oftenLate && own > all/3 {
		d.until = now.Add(ashlar.Backoff{Min: avoidMin, Max: avoidMax}.Pause(d.avoided))
		d.avoided++
	}
}

// seen records how a read ended. One that ran into its deadline counts as late; one that
// succeeded clears the disk, but that it was late now and then is not forgotten at once.
func (s *slowness) seen(disk ashlar.DiskID, ok, expired bool) {
	if !ok {
		if expired {
			s.late(disk)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d, now := s.by[disk], s.now()
	if d == nil || now.Before(d.until) {
		return
	}
	d.inRow = 0
	switch own := d.late.add(0, now); {
	case own < 0.25:
		delete(s.by, disk)
	case own < oftenLate/2:
		d.avoided = 0
	}
}
