package meta

import (
	"errors"

	"ashlar"
)

// opVolume is the Op by which IsVolumeFull recognizes the error. No other mark reaches the caller from every
// release.
const opVolume = "metadata"

// VolumeFull returns the error, of kind Full, of a host whose state directory dir has no space for new rows.
func VolumeFull(dir string, cause error) error { return ashlar.E(opVolume, dir, ashlar.Full, cause) }

// IsVolumeFull reports whether err is caused by a full state volume, and not by full data disks.
func IsVolumeFull(err error) bool { return isFullAt(opVolume, err) }

// opUnsaved is the Op by which IsUnsaved recognizes the error.
const opUnsaved = "meta: save access"

// Unsaved returns the error of a change of access that was applied, although the full disks have not saved it. No
// other commit with an error of kind Full was applied.
func Unsaved(subject string) error {
	return ashlar.E(opUnsaved, subject, ashlar.Full,
		errors.New("the change is in effect, but the disks are full, and a recovery could undo it: delete objects or add disks"))
}

// IsUnsaved reports whether err is caused by a result of Unsaved.
func IsUnsaved(err error) bool { return isFullAt(opUnsaved, err) }

// IgnoreUnsaved is for a step of a change of access that must not hold up later steps. A later one returns no error
// only if both are saved.
func IgnoreUnsaved(err error) error {
	if IsUnsaved(err) {
		return nil
	}
	return err
}

func isFullAt(op string, err error) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && e.Kind == ashlar.Full && (e.Op == op || isFullAt(op, e.Err))
}
