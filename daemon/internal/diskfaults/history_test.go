package diskfaults

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/diskmgr/health"
	"ashlar/internal/diskstate"
)

var start = time.Unix(1e9, 0)

// Each fault is repeated with a restart in between, and the disk is failing from the documented count on.
func TestLimitsHoldAcrossRestarts(t *testing.T) {
	const never = 1000
	for name, c := range map[string]struct {
		fault     func(h *History, i int64)
		state     diskstate.State
		failingAt int64
	}{
		"one burst":        {func(h *History, i int64) { h.AddBadBlock(i << 12) }, diskstate.BadSectors, never},
		"scattered blocks": {func(h *History, i int64) { h.AddBadBlock(i << 30) }, diskstate.BadSectors, 10},
		"one record":       {func(h *History, _ int64) { h.AddCorruption(7, true) }, diskstate.Corrupting, never},
		"many records":     {func(h *History, i int64) { h.AddCorruption(i, true) }, diskstate.Corrupting, 10},
		"daily outages":    {func(h *History, i int64) { h.AddOutage(start.AddDate(0, 0, int(i))) }, diskstate.Healthy, never},
		"hourly outages":   {func(h *History, i int64) { h.AddOutage(start.Add(time.Duration(i) * time.Hour)) }, diskstate.Flapping, 3},
		"slow":             {func(h *History, i int64) { h.SetSlow("late", start.Add(time.Duration(i)*10*time.Minute)) }, diskstate.Slow, 7},
		"overwritten":      {func(h *History, _ int64) { h.SetOverwritten("zeros") }, diskstate.Overwritten, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path, h := filepath.Join(t.TempDir(), "faults"), &History{}
			restart := func() {
				if err := h.Save(); err != nil {
					t.Fatal(err)
				}
				h = &History{}
				if err := h.Load(path); err != nil {
					t.Fatal(err)
				}
			}
			restart()
			for i := int64(1); i <= 12; i++ {
				c.fault(h, i)
				restart()
				if got := h.Condition(); got.Failing != (i >= c.failingAt) {
					t.Fatalf("after %d: %+v", i, got)
				}
			}
			if got := h.Condition(); got.State != c.state {
				t.Errorf("%+v", got)
			}
			h.Clear(start, h.Stamps())
			restart()
			if got := h.Condition(); got != (diskstate.Condition{}) || h.Clear(start, "") || h.Clear(time.Time{}, "") {
				t.Errorf("it is not cleared exactly once: %+v", got)
			}
		})
	}
}

func TestAnUnusableFileIsWrittenAgain(t *testing.T) {
	path, h := filepath.Join(t.TempDir(), "faults"), &History{}
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	loadErr := h.Load(path)
	h.AddOtherError()
	if loadErr == nil || h.Save() == nil {
		t.Fatal("a directory is read or written without an error")
	}
	os.Remove(path)
	if err := h.Save(); err != nil {
		t.Fatal(err)
	}
	if r, err := read(path); r.OtherErrors != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestADiskIsComparedWithItsMedium(t *testing.T) {
	const ms = time.Millisecond
	ssd, slowSSD, hdd := Peer{Latency: health.Latency{ms}}, Peer{Latency: health.Latency{900 * ms}}, Peer{true, health.Latency{20 * ms}}
	for name, c := range map[string]struct {
		all         []Peer
		delay, want time.Duration
	}{
		"a hard disk among SSDs": {[]Peer{hdd, ssd, ssd}, 0, aloneLatency},
		"two hard disks":         {[]Peer{hdd, ssd, ssd, hdd}, 0, 20 * ms},
		"half are slow":          {[]Peer{slowSSD, slowSSD, slowSSD, ssd, ssd, ssd}, 0, ms},
		"closed peers":           {[]Peer{ssd, {}, {}}, 0, aloneLatency},
		"a busy machine":         {[]Peer{slowSSD, ssd, ssd}, 700 * ms, 700 * ms},
	} {
		if got := Usual(c.all, 0, c.delay)[health.Read]; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
