package rollcall

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
)

const stateFile, stateVersion = "state.json", 1

// state is what the state file holds. An older or missing file costs comparisons, never pieces.
type state struct {
	Version int `json:"version"`
	// WatchedUntil is the time up to which this host has seen every event. After a restart or a
	// partition it checks what was written since; everything if this is zero.
	WatchedUntil time.Time `json:"quiet"`
	Created      time.Time `json:"began"`
	// When all stripes were last compared by this host, and by a complete data check.
	LastFallback  time.Time `json:"last_full"`
	LastDataCheck time.Time `json:"last_data_check,omitzero"`
	// Stored is pending as the file has it, and nil in memory.
	Stored  []diskCheck `json:"debts"`
	pending map[ashlar.DiskID]pending
}

type diskCheck struct {
	Disk ashlar.DiskID `json:"disk"`
	pending
}

func (r *Roll) load() state {
	var s state
	f, err := r.cfg.FS.Open(filepath.Join(r.cfg.Dir, stateFile))
	if err == nil {
		defer f.Close()
		err = json.NewDecoder(f).Decode(&s)
	}
	if err != nil || s.Version != stateVersion {
		if !errors.Is(err, fs.ErrNotExist) {
			r.cfg.Log.Warn("rollcall: the pending consistency checks cannot be read; every stripe will be checked",
				"dir", r.cfg.Dir, "version", s.Version, "error", err)
		}
		s = state{Version: stateVersion, Created: time.Now()}
	}
	s.pending = map[ashlar.DiskID]pending{}
	for _, c := range s.Stored {
		s.pending[c.Disk] = c.pending
	}
	s.Stored = nil
	return s
}

func (r *Roll) save() {
	r.mu.Lock()
	s := r.mu.state
	s.Stored = make([]diskCheck, 0, len(s.pending))
	for id, p := range s.pending {
		s.Stored = append(s.Stored, diskCheck{id, p})
	}
	r.mu.Unlock()
	slices.SortFunc(s.Stored, func(a, b diskCheck) int { return slices.Compare(a.Disk[:], b.Disk[:]) })
	if err := s.write(r.cfg.FS, r.cfg.Dir); err != nil {
		r.cfg.Log.Warn("rollcall: the pending consistency checks were not saved; a restart will check more",
			"dir", r.cfg.Dir, "error", err)
	}
}

// write does not use ashlar.WriteFile: the file system may be simulated, and the file needs no flush.
func (s *state) write(files vfs.FS, dir string) error {
	if err := files.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	path := filepath.Join(dir, stateFile)
	f, err := files.Create(path+".new", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(s), f.Close()); err != nil {
		return err
	}
	return files.Rename(path+".new", path)
}
