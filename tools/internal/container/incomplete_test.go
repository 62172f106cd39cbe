package container

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/memorytest"
	"ashlar/tools/internal/setup"
)

// recoverAfter damages a volume, and expects files with which all services can start.
func recoverAfter(t *testing.T, damage func(volume string), variables ...string) (keptMetadata bool) {
	t.Helper()
	v := testVolume(memorytest.Dir(t))
	ring, disk, metadata := v.run(t, variables...), string(v)+"/disk", string(v)+"/state/daemon/metadata"
	copied := filepath.Join(memorytest.Dir(t), "keyring")
	for path, content := range map[string]string{disk: "", metadata: "the only copy of a row", copied: ring} {
		check(t, os.WriteFile(path, []byte(content), 0o600))
	}
	var c *container
	_, err := v.startWith(t, func(started *container) { c = started }, variables...)
	check(t, err)
	damage(string(v))
	hadMetadata := setup.Exists(metadata)
	check(t, os.MkdirAll(c.ConfigDir, 0o700))
	check(t, os.MkdirAll(c.StateDir, 0o700))
	c.recovers = true
	c.Devices = func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) {
		found := diskmgr.Found{State: diskmgr.Ours}
		found.Device.Path = disk
		return []diskmgr.Found{found}, nil
	}
	check(t, c.openRecord())
	_, err = c.prepareRecovery(t.Context(), RecoverSteps{KeyringFile: copied, Problem: func(string) {}, CheckFiles: func() error { return nil }}, false)
	check(t, err)
	if !c.hasCertificates() || c.damagedConfig() != "" || v.run(t, variables...) != ring {
		t.Error("the volume lacks certificates, its configuration or its keyring")
	}
	if hadMetadata && len(v.filesWith(t, "the only copy of a row")) != 1 {
		t.Error("the daemon's metadata is gone")
	}
	return setup.Exists(metadata)
}

func TestRecoveryOfEverySubsetOfFolders(t *testing.T) {
	folders := []string{"config", "state/daemon", "config/" + setup.OperatorDir, "state/placement", "state/gateway"}
	for subset := range 1 << len(folders) {
		var lost []string
		for i, folder := range folders {
			if subset>>i&1 == 1 {
				lost = append(lost, folder)
			}
		}
		t.Run(fmt.Sprint(lost), func(t *testing.T) {
			kept := recoverAfter(t, func(volume string) {
				for _, folder := range lost {
					check(t, os.RemoveAll(filepath.Join(volume, folder)))
				}
			})
			if want := subset&0b11 == 0; kept != want {
				t.Errorf("the daemon's metadata stays in use: %v", kept)
			}
		})
	}
}

func TestRecoveryOfEveryFileThatIsCutOff(t *testing.T) {
	sample := testVolume(memorytest.Dir(t))
	sample.run(t)
	for path, content := range sample.files(t) {
		name := strings.TrimPrefix(path, string(sample))
		if name == "/config/"+setup.KeyringFile || name == "/config/gateway.toml" {
			// These may have an operator's changes, so their errors only say to remove them.
			t.Run(name+" removed", func(t *testing.T) { recoverAfter(t, func(volume string) { check(t, os.Remove(volume+name)) }) })
			continue
		}
		for _, length := range []int{0, len(content) / 2} {
			t.Run(fmt.Sprint(name, " at ", length), func(t *testing.T) {
				recoverAfter(t, func(volume string) { check(t, os.Truncate(volume+name, int64(length))) })
			})
		}
	}
}
