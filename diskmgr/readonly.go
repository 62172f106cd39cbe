package diskmgr

import (
	"errors"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
)

// openOrProtected opens a device. With OpenOptions.ReadOnlyToo it opens one for reading that the kernel
// protects against writes, such as a worn-out SSD or a file system that was remounted after an error.
func openOrProtected(path string, o OpenOptions) (held, error) {
	device, err := openDevice(path, o.Engine)
	if !o.ReadOnlyToo || !errors.Is(err, unix.EROFS) {
		return device, err
	}
	protected, err := blockdev.OpenReadOnly(path)
	return held{Device: protected, protected: true}, err
}

// WorksAgain reports whether a fenced disk would serve writes after a new opening. It writes only to
// unused space beside the label, so the caller must know that the disk is still its own.
func (d *Disk) WorksAgain() bool {
	if d.device.protected {
		device, err := blockdev.Open(d.path)
		return err == nil && device.Close() == nil
	}
	if s := d.Space(); s != nil && s.deleted() {
		return false
	}
	m := d.monitor
	d.device.Unfence() // the monitor still rejects the log's writes
	if !m.surfaceReadable() || !m.acceptsWrites() {
		return false
	}
	ticket := m.begin(health.Flush)
	defer m.endProbe(ticket)
	return m.IO.Flush() == nil
}
