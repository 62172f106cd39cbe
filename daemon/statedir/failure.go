package statedir

// Pebble cannot continue after a failed write: it panics if the file is a log or its manifest, and otherwise
// retries without a pause. And the kernel may drop the data of a failed flush, so a second one proves nothing.
// Therefore the call never returns, and the process ends. For the stores that is a crash, which they survive.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"ashlar"
	"ashlar/internal/volumefault"
)

const probeName = "write-test"

// HaltOnFailure makes the failed writes of guarded stores block forever. Each of them first calls report,
// which may block too. The caller must then end the process, without closing the stores.
func (d *Dir) HaltOnFailure(report func(error)) { d.report.Store(&report) }

// checkWrite returns the result of a write or flush of an open file, or halts.
func (d *Dir) checkWrite(err error) error {
	if _, ok := errors.AsType[syscall.Errno](err); ok {
		d.halt(err)
	}
	return err
}

// checkVolume is checkWrite for other calls. Their callers handle errors such as a missing file or a held lock.
func (d *Dir) checkVolume(err error) error {
	if volumefault.Is(err) {
		d.halt(err)
	}
	return err
}

// halt returns only if nobody would end the process.
func (d *Dir) halt(cause error) {
	report := d.report.Load()
	if report == nil {
		return
	}
	(*report)(d.failure(cause))
	select {}
}

// failure explains to the operator why the daemon ends.
func (d *Dir) failure(cause error) error {
	kind, remedy := ashlar.Unavailable, "Check the kernel log, then repair the file system or replace the drive"
	if isFull(cause) {
		kind, remedy = ashlar.Full, "Free some space on the volume"
	}
	return ashlar.E(op, d.path, kind, fmt.Errorf("the daemon stops, because a write has failed: %w. %s, and start the daemon again", cause, remedy))
}

// probe writes a file. Without it, a daemon with a faulty volume would join the cluster at each restart,
// and its host would never be marked out.
func (d *Dir) probe() error {
	path := filepath.Join(d.path, probeName)
	err := ashlar.WriteFile(path, []byte{0}, 0o600)
	if err == nil {
		err = os.Remove(path)
	}
	if !volumefault.Is(err) { // a daemon starts on a full volume too
		return nil
	}
	return err
}
