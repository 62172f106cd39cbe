package scrub

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/segment"
	"ashlar/segment/segmenttest"
)

// Among restarts, damage and rebuilds, no segment is begun in a pause, and all are read soon after a start, once.
func TestCommandsAmongOtherEvents(t *testing.T) {
	for seed := range uint64(racetest.Scaled(40, 6)) {
		cfg := Config{Dir: segmenttest.MemoryDir(t), BytesPerSecond: scriptedBytes, AtOnce: seed%2 == 0} // a segment takes a second
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			log := &scripted{fail: func(string, segment.Key) error { return nil }}
			s, d := New(cfg), Disk{Log: log}
			defer func() { s.Close() }()
			var command Command
			send := func() { s.SetCommands(map[ashlar.DiskID]Command{d.ID: command}) }
			restart := func() {
				s.Close()
				s = New(cfg)
				send()
				s.Add(d)
			}
			readAfter := func(pause time.Duration) int {
				time.Sleep(pause)
				synctest.Wait()
				return len(log.verifiedSoFar())
			}
			restart()
			started := 0
			for step := range 10 {
				before := readAfter(0)
				switch event := r.IntN(6); {
				case event == 0, step == 0:
					command, started = Command{Requested: time.Now()}, before
				case event == 1:
					command.PausedUntil = time.Now().Add(time.Hour)
				case event == 2:
					command.PausedUntil = time.Time{}
				case event == 3:
					restart()
				case event == 4:
					s.Hurry(d.ID)
				default:
					s.SetRebuilding([]rebuilding{{d.ID: "1/2"}, {}}[r.IntN(2)])
				}
				send()
				if readAfter(time.Duration(1+r.IntN(3000))*time.Millisecond) > before && !command.PausedUntil.IsZero() {
					t.Fatalf("seed %d: a segment was read in a pause", seed)
				}
			}
			end := readAfter(max(time.Until(command.PausedUntil), 0) + 3*scriptedSegments*time.Second)
			for i := range scriptedSegments {
				if !slices.Contains(log.verifiedSoFar()[started:end], i) {
					t.Fatalf("seed %d: the segments since the start are %v", seed, log.verifiedSoFar()[started:end])
				}
			}
			end = readAfter(time.Hour)
			restart()
			if readAfter(time.Hour) > end {
				t.Errorf("seed %d: a restart has repeated the pass", seed)
			}
		})
	}
}

func TestProgressOfAStartedPass(t *testing.T) {
	_, d := newScripted(t, 0)
	finishPass(t, d)
	d.hurry.setCommand(Command{Requested: noon})
	for _, want := range []uint32{25, 50, 75, 99, 0} {
		d.step(t.Context())
		if st := d.status.Load(); st.Percent != want || st.Hurried != (want > 0) {
			t.Fatalf("got %+v, want %d %%", st, want)
		}
	}
}
