package daemon

// A disk file that was copied while it was in use has parts of different moments. Its index and its footers can
// then list pieces that the copy lacks, so its next opening reads every record.

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/moments"
)

// copiedPrefix and a disk's id name the file that asks for that.
const copiedPrefix = "copied-"

const copyCheckEvery = time.Minute

// beginMoment only logs a failure, because deletes must work on a full volume.
func (h *Host) beginMoment() {
	err := h.noteCopiedDisks()
	if err == nil { // otherwise the next start still recognizes the copy
		h.moment, err = moments.Daemon.Begin(h.cfg.Dir)
	}
	if err == nil {
		err = os.RemoveAll(filepath.Join(h.cfg.Dir, moments.Declaration))
	}
	if err != nil {
		h.log.Warn("a backup that is restored over the state directory may not be recognized", "error", err)
	}
}

func (h *Host) noteCopiedDisks() error {
	if !moments.Daemon.CopiedInUse(h.cfg.Dir) {
		return nil
	}
	h.log.Warn("the store is a copy that may be incomplete: `ashlar recover` names the objects that it lacks", "dir", h.cfg.Dir)
	openings, _ := fs.Glob(os.DirFS(h.cfg.Dir), openedPrefix+"*") // the pattern is valid
	for _, name := range openings {
		if err := ashlar.WriteFile(filepath.Join(h.cfg.Dir, copiedPrefix+strings.TrimPrefix(name, openedPrefix)), nil, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// awaitCopyCheck makes a copy an ordinary store once its rows have passed through a complete data check.
// From then on the status names what it lacks.
func (h *Host) awaitCopyCheck(ctx context.Context) {
	if h.moment == nil {
		return
	}
	began := time.Now()
	for moments.Daemon.UncheckedCopy(h.cfg.Dir) && ashlar.Sleep(ctx, copyCheckEvery) == nil {
		if h.census.LastComplete(ctx).After(began) {
			_ = moments.Daemon.CopyChecked(h.cfg.Dir) // the next turn tries again
		}
	}
}

func (d *disks) copiedFile(id ashlar.DiskID) string {
	return filepath.Join(d.cfg.Dir, copiedPrefix+id.String())
}
