package stripe

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

func TestEachSizeOfReadLearnsItsOwnLateness(t *testing.T) {
	for _, sizes := range [][2]int{{1, smallRead}, {smallRead + 1, longRead}, {longRead + 1, 1 << 30}} {
		l := newLateness()
		for range hedgeSamples {
			if got := l.after(sizes[0]); got != hedgeStart {
				t.Fatalf("%v with few samples", got)
			}
			l.seen(sizes[0], time.Microsecond)
		}
		for size, want := range map[int]time.Duration{sizes[0]: hedgeMin, sizes[1]: hedgeMin, sizes[1]%(1<<30) + 1: hedgeStart} {
			if got := l.after(size); got != want {
				t.Errorf("after reads of %d bytes, one of %d is late after %v", sizes[0], size, got)
			}
		}
	}
}

func TestLatenessFollowsTheDisks(t *testing.T) {
	l := newLateness()
	for range 10 * decayAt {
		l.seen(1, time.Second)
	}
	if got := l.after(1); got != hedgeMax {
		t.Errorf("%v with slow disks", got)
	}
	for range 3 * decayAt { // too few to outweigh the others, unless those fade
		l.seen(1, 20*time.Millisecond)
	}
	if got := l.after(1); got < 40*time.Millisecond || got > 60*time.Millisecond {
		t.Errorf("%v, want about twice the time of a read", got)
	}
}

func TestHedgesAreEarnedByReads(t *testing.T) {
	l := newLateness()
	want := func(when string, reads, want int) {
		t.Helper()
		for range reads {
			l.seen(1, time.Millisecond)
		}
		got := 0
		for got <= hedgeSaved && l.spend() {
			got++
		}
		if got != want {
			t.Errorf("%s: %d hedges, want %d", when, got, want)
		}
	}
	want("at the start", 0, hedgeSaved)
	want("after too few reads", hedgeShare-1, 0)
	want("after one more", 1, 1)
	l.refund()
	want("after a refund", 0, 1)
	want("after many reads", 100*hedgeShare, hedgeSaved)
}

func TestALateDiskIsAvoidedForLongerEachTime(t *testing.T) {
	now, disk := time.Unix(1e9, 0), ashlar.DiskID{1}
	s := newSlowness(func() time.Time { return now })
	want := func(when string, want time.Duration) {
		t.Helper()
		began := now
		for s.avoid(disk) {
			s.seen(disk, true, false) // a read that had begun before
			now = now.Add(avoidMin / 2)
		}
		if now.Sub(began) != want {
			t.Errorf("%s: avoided for %v, want %v", when, now.Sub(began), want)
		}
	}
	s.seen(disk, false, false)
	s.seen(disk, false, true)
	want("after an error and a timeout", 0)
	s.seen(disk, false, true)
	want("after two timeouts", avoidMin)
	s.late(disk)
	want("late again", 2*avoidMin)

	now = now.Add(lateHalfLife) // it still counts as late 1.5 times
	s.seen(disk, true, false)
	s.late(disk)
	want("late once after a good read", 0)
	s.late(disk)
	want("late twice after it", avoidMin)

	now = now.Add(5 * lateHalfLife)
	s.seen(disk, true, false)
	if len(s.by) != 0 {
		t.Error("a disk that has long been punctual is remembered")
	}
}

func TestADiskIsAvoidedIfItCausesOverAThirdOfTheLateReads(t *testing.T) {
	for others, avoided := range map[int]bool{0: true, 2*oftenLate - 1: true, 2 * oftenLate: false} {
		s, disk := newSlowness(func() time.Time { return time.Unix(1e9, 0) }), ashlar.DiskID{}
		for n := range others {
			s.late(ashlar.DiskID{byte(n + 1)})
		}
		for n := range int(oftenLate) {
			s.seen(disk, true, false)
			if s.avoid(disk) {
				t.Errorf("avoided after %d late reads", n)
			}
			s.late(disk)
		}
		if s.avoid(disk) != avoided {
			t.Errorf("beside %d late reads of others, avoided: %t", others, !avoided)
		}
	}
}

func TestABodyCrawlsOnlyWhileItHoldsMemory(t *testing.T) {
	const took = 2 * crawlAfter
	enough, began := int64(took.Seconds()*crawlBytesPerSecond), time.Unix(1e9, 0)
	var r receiving
	want := func(when string, after time.Duration, crawls bool) {
		t.Helper()
		if r.crawls(began.Add(after)) != crawls {
			t.Errorf("%s: crawls is %t", when, !crawls)
		}
	}
	r.bytes.Store(enough) // of an earlier stripe
	r.begin(began)
	want("at first", crawlAfter, false)
	want("without a byte", crawlAfter+1, true)
	r.bytes.Add(enough - 1)
	want("too slow", took, true)
	r.bytes.Add(1)
	want("just fast enough", took, false)
	r.end()
	want("between stripes", time.Hour, false)
}

func TestOnlyAsManyIdleStreamsAsNeededLoseTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12)
		data := randomBytes(2*wire.BriefBytesMax, 1)
		ext := k.write(t, "k", data)
		synctest.Wait()
		var all []io.ReadCloser
		for range 5 {
			r, err := k.c.ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{ext}, Length: ext.Bytes})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			all = append(all, r)
			time.Sleep(time.Second)
		}
		each := k.mem.Read.Used() / int64(len(all))
		want := func(when string, stalls uint64) {
			t.Helper()
			if got := k.c.streams.stalls.Load(); got != stalls || k.mem.Read.Used() != int64(len(all)-int(stalls))*each {
				t.Errorf("%s: %d streams have lost their memory, and %d bytes are in use", when, got, k.mem.Read.Used())
			}
		}
		k.c.reclaim(each)
		want("for one more stream", 1)
		if _, err := all[0].Read(data); err != errReclaimed {
			t.Errorf("the stream that was idle longest: %v", err)
		}
		k.c.reclaim(100 * each)
		want("for many", 3) // the fourth has been idle for exactly consumerAway
		for _, r := range all {
			r.Close()
		}
		if _, reads := k.c.UnderWay(); reads != 0 {
			t.Errorf("%d streams are under way after their end", reads)
		}
	})
}
