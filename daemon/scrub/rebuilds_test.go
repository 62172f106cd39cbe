package scrub

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
)

type rebuilding = map[ashlar.DiskID]topology.GroupSet

func TestOneWholePassFollowsARebuild(t *testing.T) {
	for _, ends := range []string{"normally", "during a restart", "while the disk is closed", "during a hurried pass"} {
		dir := segmenttest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{Dir: dir, BytesPerSecond: scriptedBytes} // a segment takes a second
			s := New(cfg)
			defer func() { s.Close() }()
			d := Disk{Log: &scripted{fail: func(string, segment.Key) error { return nil }}}
			segmentsAfter := func(pause time.Duration) uint64 {
				time.Sleep(pause)
				st, _ := s.Status(d.ID)
				return st.Bytes / scriptedBytes
			}
			s.Add(d)
			s.SetRebuilding(rebuilding{d.ID: "1/2"})
			before := segmentsAfter(time.Minute)
			if before != 1 {
				t.Errorf("%d segments were read during the rebuild", before)
			}
			switch ends {
			case "during a restart":
				s.Close()
				s = New(cfg)
				s.Add(d)
			case "while the disk is closed":
				s.Remove(d.ID)
			case "during a hurried pass":
				s.Hurry(d.ID)
				time.Sleep(1500 * time.Millisecond)
				before += scriptedSegments // that pass is completed first
			}
			s.SetRebuilding(rebuilding{})
			if ends == "while the disk is closed" {
				s.Add(d)
			}
			// The next regular pass reads its first segment, and one may have been in progress.
			if got := segmentsAfter(time.Hour) - before; got < scriptedSegments+1 || got > scriptedSegments+2 {
				t.Errorf("%d segments were read after a rebuild that ends %s", got, ends)
			}
		})
	}
}

// classLog notes the I/O class of each segment that is read.
type classLog struct {
	scripted
	classes []ashlar.IOClass
}

func (l *classLog) VerifyPaced(ctx context.Context, i int, pace func(int)) (segment.Report, error) {
	l.classes = append(l.classes, ashlar.IOClassOf(ctx))
	return l.scripted.VerifyPaced(ctx, i, pace)
}

func TestThePassAfterARebuildHasItsPriorityAndIsReported(t *testing.T) {
	dir := segmenttest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		ended := 0
		// A segment takes 1,000 seconds of the scrub's budget, and one of the rebuild's.
		cfg := Config{Dir: dir, BytesPerSecond: 1, Verified: func() { ended++ },
			Spend: func(ctx context.Context, _ int) { _ = ashlar.Sleep(ctx, time.Second) }}
		s := New(cfg)
		defer func() { s.Close() }()
		log := &classLog{scripted: scripted{fail: func(string, segment.Key) error { return nil }}}
		d := Disk{Log: log}
		want := func(when string, pause time.Duration, groups topology.GroupSet) {
			t.Helper()
			time.Sleep(pause)
			if st, _ := s.Status(d.ID); st.Verifying != (groups != "") || st.Unverified != groups {
				t.Fatalf("%s: %+v, want %q", when, st, groups)
			}
		}
		s.Add(d)
		want("at first", time.Minute, "")
		s.SetRebuilding(rebuilding{d.ID: "1/2 2/2"})
		want("at once", 0, "1/2 2/2")
		s.SetRebuilding(rebuilding{d.ID: "2/2"})
		want("when a group is rebuilt", time.Minute, "1/2 2/2")
		s.SetRebuilding(rebuilding{})
		want("during the pass", 1500*time.Millisecond, "1/2 2/2")

		s.Close()
		s = New(cfg)
		s.Add(d)
		want("after a restart", 0, "1/2 2/2")
		s.SetRebuilding(rebuilding{d.ID: "3/2"})
		want("during the next rebuild", 0, "1/2 2/2 3/2")
		want("after the first pass", scriptedSegments*time.Second, "3/2")
		s.SetRebuilding(rebuilding{})
		want("after the second, without a rest", (scriptedSegments+1)*time.Second, "")

		s.Close()
		repairs := len(slices.DeleteFunc(slices.Clone(log.classes), func(c ashlar.IOClass) bool { return c != ashlar.IORepair }))
		if ended != 2 || repairs < 2*scriptedSegments || log.classes[0] != ashlar.IOScrub || log.classes[len(log.classes)-1] != ashlar.IOScrub {
			t.Errorf("%d passes have ended, with the classes %v", ended, log.classes)
		}
	})
}

// slowLog takes a tenth of a second for each segment.
type slowLog struct{ scripted }

func (l *slowLog) VerifyPaced(ctx context.Context, i int, pace func(int)) (segment.Report, error) {
	time.Sleep(time.Second / 10)
	return l.scripted.VerifyPaced(ctx, i, pace)
}

func TestThePassAfterARebuildYieldsToClients(t *testing.T) {
	for clients, factor := range map[bool]time.Duration{false: 1, true: 4} {
		dir := segmenttest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan time.Time, 1)
			s := New(Config{Dir: dir, Spend: func(context.Context, int) {}, Yields: func() bool { return clients },
				Verified: func() { ended <- time.Now() }})
			defer s.Close()
			d := Disk{Log: &slowLog{scripted{fail: func(string, segment.Key) error { return nil }}}}
			s.Add(d)
			s.SetRebuilding(rebuilding{d.ID: "1/2"})
			time.Sleep(time.Minute)
			began := time.Now()
			s.SetRebuilding(rebuilding{})
			if took, want := (<-ended).Sub(began), factor*scriptedSegments*time.Second/10; took != want {
				t.Errorf("clients = %t: the pass took %v, want %v", clients, took, want)
			}
		})
	}
}
