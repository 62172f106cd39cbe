package simulation

// The bays implement ageing.Wirer.

import (
	"fmt"
	"path/filepath"

	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/probe"
	"ashlar/tools/internal/rigs/ageing"
)

// otherVolume is a device that the daemon searches, but that has never been a disk.
const otherVolume = devicePrefix + "-other"

func (b *bays) addOtherVolume(server int) error {
	if !b.wiring.SharedSerial {
		return nil
	}
	return blockdev.Create(filepath.Join(b.serverDir(server), otherVolume), ageing.DriveBytes, true)
}

// describe is daemon.Machine.Describe.
func (b *bays) describe(path string) probe.Device {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	device := probe.Device{Path: path, Serial: "CONTROLLER", SharedSerial: true}
	if b.wiring.WWNs {
		device.WWN = otherVolume
		if d := b.drives[path]; d != nil {
			device.WWN = fmt.Sprint(d.Number)
		}
	}
	return device
}

func (b *bays) PathInUse(d *ageing.Drive) string {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.inUse[d]
}

func (b *bays) Cut(path string, disappears bool) error {
	if disappears {
		return b.removePath(path)
	}
	b.w.change(func() { b.cut[path] = true })
	return nil
}

func (b *bays) Reconnect(d *ageing.Drive, path string) error {
	var stayed bool
	b.w.change(func() {
		stayed = b.cut[path]
		delete(b.cut, path)
	})
	if stayed {
		return nil
	}
	return b.addPath(d)
}
