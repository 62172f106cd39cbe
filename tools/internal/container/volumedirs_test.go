package container

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/tools/internal/setup"
)

func TestCapacityThatCannotApplyKeepsTheStoreRunning(t *testing.T) {
	const size = 2 * ashlar.GiB
	var inDirectory diskmgr.Found
	inDirectory.State, inDirectory.Device.Path = diskmgr.Ours, filepath.Join(t.TempDir(), diskmgr.DiskFile)
	if err := os.WriteFile(inDirectory.Device.Path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(inDirectory.Device.Path, size); err != nil {
		t.Fatal(err)
	}
	for name, store := range map[string]struct {
		state setup.ContainerState
		found []diskmgr.Found
	}{
		"directory":    {found: []diskmgr.Found{inDirectory}},
		"preallocated": {state: setup.ContainerState{Files: 1, FileBytes: size}},
		"devices":      {},
	} {
		for _, capacity := range []int64{ashlar.GiB, 500 * ashlar.MiB} {
			var log strings.Builder
			c, state := &container{Installer: setup.Installer{Out: &log}}, store.state
			c.Record, c.env.capacity = &setup.Record{Container: &state}, capacity
			if err := c.growVolume(store.found); err != nil || !strings.HasPrefix(log.String(), "Warning: ") || !strings.Contains(log.String(), "ASHLAR_CAPACITY") {
				t.Errorf("%s with %d: %v, and the log has %q", name, capacity, err, &log)
			}
			if info, err := os.Stat(inDirectory.Device.Path); err != nil || info.Size() != size || state.FileBytes != store.state.FileBytes {
				t.Errorf("%s with %d: the size has changed (%v)", name, capacity, err)
			}
		}
	}
}

func TestDiskFileThatCannotBeAddedKeepsTheStoreRunning(t *testing.T) {
	var log strings.Builder
	c, state := &container{Installer: setup.Installer{Out: &log}}, setup.ContainerState{Files: 1, FileBytes: diskBytesMin}
	c.Record, c.env.capacity = &setup.Record{Container: &state}, diskBytesMin+ashlar.GiB
	if err := c.growVolume(nil); err != nil || !strings.HasPrefix(log.String(), "Warning: ") || !strings.Contains(log.String(), "must grow by") {
		t.Errorf("%v, and the log has %q", err, &log)
	}
	if state.Files != 1 || state.FileBytes != diskBytesMin || c.Record.Unclaimed != nil {
		t.Errorf("the record has changed: %+v, %v", state, c.Record.Unclaimed)
	}
}
