package local

// State directories that were copied while their daemon ran.

import (
	"fmt"
	"os"
	"slices"

	"ashlar/diskmgr"
	"ashlar/internal/moments"
	"ashlar/tools/internal/recovery"
)

// onlyDevices reports whether no disk is a file, so that a backup program has copied none.
func onlyDevices(disks []string) bool {
	paths, _ := diskmgr.Places(disks) // the daemon reports a bad pattern
	return len(paths) > 0 && !slices.ContainsFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Mode().IsRegular()
	})
}

// findCopies rejects a copy that is mixed with other files, because it can do better without them. Only the
// backup shows whether they were in the destination or in the backup itself.
func (r *Recovery) findCopies(dirs []string, mixtures []moments.Mixture) error {
	r.copies = slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return !moments.Daemon.UncheckedCopy(dir) })
	if len(r.copies) == 0 || r.onDevices {
		return nil
	}
	r.Copied = true
	r.Problem("These files were copied while the store ran or after it was killed, so changes from the time of the copy may be missing.")
	if !slices.ContainsFunc(mixtures, func(m moments.Mixture) bool { return !m.Exact && slices.Contains(r.copies, m.Dir) }) {
		return nil
	}
	return r.RejectCopy("its metadata store is mixed with other files",
		"count the files daemon.moment-* in the backup's daemon directory. If it has one, restore the backup to an empty volume or to empty directories, and run `"+r.Command+"` there. "+
			"If it has more, it was written over an earlier backup: copy the store or its snapshot again with `rsync -a --delete`, and restore that in the same way")
}

// markCopiesChecked lets later recoveries trust the journal again.
func (r *Recovery) markCopiesChecked(outcome recovery.Outcome) {
	ended := outcome == recovery.Intact || outcome == recovery.Recovered || outcome == recovery.ObjectsUnreadable
	if r.DryRun || !ended {
		return
	}
	for _, dir := range r.copies {
		if err := moments.Daemon.CopyChecked(dir); err != nil {
			fmt.Fprintf(r.Out, "Warning: %s still counts as a copy: %v\n", dir, err)
		}
	}
}
