package smart

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"ashlar"
)

const (
	// stableAfter is the default period of the scrub. A count that has not grown for that long has
	// outlasted a read of all data.
	stableAfter = 14 * 24 * time.Hour
	// gapMax is the most that the time between two readings counts. So neither a step of the clock
	// nor weeks without power end a warning that nobody could see.
	gapMax = 24 * time.Hour
)

// history is what is kept of a disk across reboots.
type history struct {
	Taken               time.Time `json:"taken"`
	Reallocated         trend     `json:"reallocated"`
	Pending             trend     `json:"pending"`
	Uncorrectable       trend     `json:"uncorrectable"`
	LesserUncorrectable trend     `json:"lesser_uncorrectable"`
}

// trend is the last known value of a count, and for how long it has not grown.
type trend struct {
	Count int64         `json:"count"`
	Quiet time.Duration `json:"quiet_ns"`
}

func (t *trend) observe(count int64, elapsed time.Duration) {
	switch {
	case count == Unknown:
	case count > t.Count:
		*t = trend{Count: count}
	default:
		*t = trend{Count: count, Quiet: min(t.Quiet+elapsed, stableAfter)}
	}
}

func (t *trend) stable() bool { return t.Quiet >= stableAfter }

// Track sets f.Stable from the disk's history below dir, and adds f to that history. If the history
// is missing or damaged, all counts are new. An error means only that f could not be added.
func (f *Facts) Track(dir, serial string) error {
	name := path(filepath.Join(dir, "history"), serial)
	var h history
	if text, err := os.ReadFile(name); err != nil || json.Unmarshal(text, &h) != nil {
		h = history{Taken: f.Taken}
	}
	elapsed := min(max(f.Taken.Sub(h.Taken), 0), gapMax)
	h.Taken = f.Taken
	h.Reallocated.observe(f.Reallocated, elapsed)
	h.Pending.observe(f.Pending, elapsed)
	h.Uncorrectable.observe(f.Uncorrectable, elapsed)
	if f.Uncorrectable != Unknown {
		h.LesserUncorrectable.observe(f.LesserUncorrectable, elapsed)
	}
	f.Stable.Reallocated = h.Reallocated.stable()
	f.Stable.Pending = h.Pending.stable()
	f.Stable.Uncorrectable = h.Uncorrectable.stable() && h.LesserUncorrectable.stable()
	if err := h.write(name); err != nil {
		return ashlar.E("smart: write the history", serial, ashlar.Unavailable, err)
	}
	return nil
}

func (h *history) write(name string) error {
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return ashlar.WriteFile(name, append(text, '\n'), 0o644)
}
