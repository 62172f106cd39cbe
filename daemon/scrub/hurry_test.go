package scrub

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
)

func TestHurryCausesOnePassAtOnce(t *testing.T) {
	dir := segmenttest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Dir: dir, BytesPerSecond: scriptedBytes}) // a segment takes a second
		defer s.Close()
		var id ashlar.DiskID
		log := &scripted{fail: func(string, segment.Key) error {
			s.Hurry(id) // as the damage that a pass finds does
			return nil
		}}
		want := func(when string, after time.Duration, segments uint64) {
			t.Helper()
			time.Sleep(after)
			if st, _ := s.Status(id); st.Bytes != segments*scriptedBytes {
				t.Fatalf("%s: %d segments were read, want %d", when, st.Bytes/scriptedBytes, segments)
			}
		}
		const pass = scriptedSegments + 1 // with the first segment of the regular pass that follows
		s.Hurry(id)
		s.Add(Disk{Log: log})
		want("at first", time.Hour, 1)
		s.Hurry(id)
		s.Hurry(id)
		want("after two calls", 10*time.Second, 1+pass)
		s.Hurry(id)
		want("soon after a hurried pass", 10*time.Second, 1+pass)
		s.Add(Disk{Log: log})
		want("after a restart", 24*time.Hour, 1+2*pass)
	})
}
