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
func IsVolumeFull(err error) bool {
	e, ok := errors.AsType[*ashlar.Error](err)
	return ok && e.Kind == ashlar.Full && (e.Op == opVolume || IsVolumeFull(e.Err))
}
