package scrub

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
)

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
			s.SetRebuilding(map[ashlar.DiskID]bool{d.ID: true})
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
			s.SetRebuilding(map[ashlar.DiskID]bool{})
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
