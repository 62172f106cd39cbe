package smart

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
)

// gapMax is the most that the time between two readings counts. So neither a step of the clock
// nor weeks without power end a warning that nobody could see.
const gapMax = 24 * time.Hour

// history is what is kept of a disk across reboots: the last word of each source.
type history struct {
	Taken         time.Time   `json:"taken"`
	HardDisk      bool        `json:"hard_disk,omitempty"`
	Findings      findings    `json:"findings,omitempty"`
	Reallocated   trends      `json:"reallocated_by_source,omitempty"`
	Pending       trends      `json:"pending_by_source,omitempty"`
	Uncorrectable trends      `json:"uncorrectable_by_source,omitempty"`
	Wear          wearHistory `json:"wear,omitzero"`
	Last          Facts       `json:"last,omitzero"`
	version6Trends
}

// version6Trends are only inherited, and never updated.
type version6Trends struct {
	OldReallocated         trend `json:"reallocated,omitzero"`
	OldPending             trend `json:"pending,omitzero"`
	OldUncorrectable       trend `json:"uncorrectable,omitzero"`
	OldLesserUncorrectable trend `json:"lesser_uncorrectable,omitzero"`
}

func newHistory(taken time.Time) history {
	return history{Taken: taken, Findings: findings{}, Reallocated: trends{}, Pending: trends{}, Uncorrectable: trends{}}
}

func historyDir(stateDir string) string { return filepath.Join(stateDir, "history") }

func readHistory(name string) (h history, found bool) {
	h = newHistory(time.Time{})
	text, err := os.ReadFile(name)
	found = err == nil && json.Unmarshal(text, &h) == nil &&
		h.Findings != nil && h.Reallocated != nil && h.Pending != nil && h.Uncorrectable != nil
	return h, found
}

// RenameHistory gives a disk the history that version 6 kept under its serial number, if there is one.
func RenameHistory(stateDir, serial, disk string) {
	source, target := path(historyDir(stateDir), serial), path(historyDir(stateDir), disk)
	if _, found := readHistory(target); !found {
		_ = ashlar.RenameFile(source, target) // without it, the counts are new
	}
}

// Track completes f, which must come from Parse, from the history of the disk with that id, and adds f to that
// history. If the history is missing, damaged or of another drive, all counts are new. An error means only that
// f could not be added.
func (f *Facts) Track(stateDir, disk string) error {
	name := path(historyDir(stateDir), disk)
	h, found := readHistory(name)
	if cloned := h.Last.Serial != "" && f.Serial != "" && h.Last.Serial != f.Serial; !found || cloned {
		h = newHistory(f.Taken)
	}
	h.observe(f)
	if err := h.write(name); err != nil {
		return ashlar.E("smart: write the history", disk, ashlar.Unavailable, err)
	}
	return nil
}

// observe lets each source that was not read keep its last word, so that its absence neither ends a warning nor
// starts one.
func (h *history) observe(f *Facts) {
	r, elapsed := f.reading, min(max(f.Taken.Sub(h.Taken), 0), gapMax)
	maps.Copy(h.Findings, r.findings)
	f.setFindings(h.Findings)

	h.HardDisk = h.HardDisk || !r.ssd // the rotation rate can be missing too
	h.Reallocated.inherit(r.reallocated, h.OldReallocated, trend{})
	h.Pending.inherit(r.pending, h.OldPending, trend{})
	h.Uncorrectable.inherit(r.uncorrectable, h.OldUncorrectable, h.OldLesserUncorrectable)
	f.Reallocated, f.Stable.Reallocated = h.Reallocated.observe(r.reallocated, !h.HardDisk, elapsed)
	f.Pending, f.Stable.Pending = h.Pending.observe(r.pending, !h.HardDisk, elapsed)
	f.Uncorrectable, f.Stable.Uncorrectable = h.Uncorrectable.observe(r.uncorrectable, !h.HardDisk, elapsed)

	f.Wear = h.Wear.observe(r.wear, h.Last.Wear)
	if f.Temperature == Unknown && h.Last.Temperature >= temperatureMax {
		f.Temperature = h.Last.Temperature
	}
	h.Taken, h.Last = f.Taken, *f
}

// RepeatWarnings writes to dir the last facts of each disk that had a concern. Call it before the disks are
// asked, so that the warning of one that does not respond neither expires nor ends with a reboot.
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
	if err := ashlar.MakeDir(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return ashlar.WriteFile(name, append(text, '\n'), 0o644)
}
