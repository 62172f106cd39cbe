package smart

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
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
	// saturatedCount is where a counter of 16 bits stops, however many errors follow.
	saturatedCount = 1<<16 - 1
)

// history is what is kept of a disk across reboots.
type history struct {
	Taken               time.Time `json:"taken"`
	Reallocated         trend     `json:"reallocated"`
	Pending             trend     `json:"pending"`
	Uncorrectable       trend     `json:"uncorrectable"`
	LesserUncorrectable trend     `json:"lesser_uncorrectable"`
	Last                Facts     `json:"last,omitzero"`
}

// trend is the last known value of a count, and for how long it has not grown.
type trend struct {
	Count int64         `json:"count"`
	Quiet time.Duration `json:"quiet_ns"`
}

func (t *trend) observe(count int64, elapsed time.Duration) {
	switch {
	case count == Unknown:
	case count > t.Count, count == saturatedCount:
		*t = trend{Count: count}
	default:
		*t = trend{Count: count, Quiet: min(t.Quiet+elapsed, stableAfter)}
	}
}

func (t *trend) stable() bool { return t.Quiet >= stableAfter }

func historyDir(stateDir string) string { return filepath.Join(stateDir, "history") }

func readHistory(name string) (h history, found bool) {
	text, err := os.ReadFile(name)
	found = err == nil && json.Unmarshal(text, &h) == nil
	return h, found
}

// RenameHistory gives a disk the history that version 6 kept under its serial number, if there is one.
func RenameHistory(stateDir, serial, disk string) {
	source, target := path(historyDir(stateDir), serial), path(historyDir(stateDir), disk)
	if _, found := readHistory(target); !found {
		_ = ashlar.RenameFile(source, target) // without it, the counts are new
	}
}

// Track completes f from the history of the disk with that id, and adds f to that history. If the history
// is missing, damaged or of another drive, all counts are new. An error means only that f could not be added.
func (f *Facts) Track(stateDir, disk string) error {
	name := path(historyDir(stateDir), disk)
	h, found := readHistory(name)
	if cloned := h.Last.Serial != "" && f.Serial != "" && h.Last.Serial != f.Serial; !found || cloned {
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
	f.keepWarnings(&h.Last)
	h.Last = *f
	if err := h.write(name); err != nil {
		return ashlar.E("smart: write the history", disk, ashlar.Unavailable, err)
	}
	return nil
}

// keepWarnings takes from the last facts what a disk that got worse may no longer report.
func (f *Facts) keepWarnings(last *Facts) {
	keep := func(count *int64, lastCount int64, stable bool) {
		if *count == Unknown && lastCount > 0 && !stable {
			*count = lastCount
		}
	}
	keep(&f.Reallocated, last.Reallocated, f.Stable.Reallocated)
	keep(&f.Pending, last.Pending, f.Stable.Pending)
	keep(&f.Uncorrectable, last.Uncorrectable, f.Stable.Uncorrectable)
	if last.Wear >= wearMax { // wear does not heal: its counter has wrapped around, or is saturated
		f.Wear = max(f.Wear, last.Wear)
	}
	if last.Failing && !f.Failing && f.Unassessed {
		f.Failing, f.Verdict = true, last.Verdict
	}
}

// RepeatWarnings writes to dir the last facts of each disk that had a concern. Call it before the disks are
// asked, so that the warning of one that no longer responds neither expires nor ends with a reboot.
func RepeatWarnings(stateDir, dir string, now time.Time) error {
	entries, err := os.ReadDir(historyDir(stateDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		disk, isHistory := strings.CutSuffix(entry.Name(), ".json")
		if h, found := readHistory(path(historyDir(stateDir), disk)); isHistory && found && len(h.Last.Concerns()) > 0 {
			h.Last.Repeated = now.UTC()
			err = errors.Join(err, Write(dir, disk, h.Last))
		}
	}
	return err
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
