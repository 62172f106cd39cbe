package daemon

// A disk file that was copied while it was in use has parts of different moments. Its index and its footers can
// then list pieces that the copy lacks, so its next opening reads every record.

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"ashlar"
	"ashlar/internal/moments"
)

// copiedPrefix and a disk's id name the file that asks for that. An operator creates copied-all.
const copiedPrefix = "copied-"

// beginMoment only logs a failure, because deletes must work on a full volume.
func (h *Host) beginMoment() {
	err := h.noteCopiedDisks()
	if err == nil { // otherwise the next start still recognizes the copy
		h.moment, err = moments.Daemon.Begin(h.cfg.Dir)
	}
	if err != nil {
		h.log.Warn("a backup that is restored over the state directory may not be recognized", "error", err)
	}
}

func (h *Host) noteCopiedDisks() error {
	request := filepath.Join(h.cfg.Dir, copiedPrefix+"all")
	if _, err := os.Stat(request); err != nil && !moments.Daemon.CopiedInUse(h.cfg.Dir) {
		return nil
	}
	h.log.Warn("the store is a copy that may be incomplete: `ashlar recover` names the objects that it lacks", "dir", h.cfg.Dir)
	openings, _ := fs.Glob(os.DirFS(h.cfg.Dir), openedPrefix+"*") // the pattern is valid
	for _, name := range openings {
		if err := ashlar.WriteFile(filepath.Join(h.cfg.Dir, copiedPrefix+strings.TrimPrefix(name, openedPrefix)), nil, 0o600); err != nil {
			return err
		}
	}
	return os.RemoveAll(request)
}

func (d *disks) copiedFile(id ashlar.DiskID) string {
	return filepath.Join(d.cfg.Dir, copiedPrefix+id.String())
}
