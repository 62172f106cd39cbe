package container

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/internal/memorytest"
	"ashlar/placement"
	"ashlar/tools/internal/setup"
)

// recoverAfter damages a volume, and expects files with which all services can start.
func recoverAfter(t *testing.T, damage func(volume string), variables ...string) (keptMetadata bool) {
	t.Helper()
	keptMetadata, err := tryRecoveryAfter(t, damage, variables...)
	check(t, err)
	return keptMetadata
}

func tryRecoveryAfter(t *testing.T, damage func(volume string), variables ...string) (keptMetadata bool, err error) {
	t.Helper()
	v := testVolume(memorytest.Dir(t))
	ring, disk, metadata := v.run(t, variables...), string(v)+"/disk", string(v)+"/state/daemon/metadata"
	copied := filepath.Join(memorytest.Dir(t), "keyring")
	for path, content := range map[string]string{disk: "", metadata: "the only copy of a row", copied: ring} {
		check(t, os.WriteFile(path, []byte(content), 0o600))
	}
	var c *container
	_, err = v.startWith(t, func(started *container) { c = started }, variables...)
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
	checkFiles := func(host daemon.Config, _ placement.Config) error {
		if hadMetadata && host.Dir != filepath.Dir(metadata) {
			t.Errorf("the check for a copy of a running store gets the directory %q", host.Dir)
		}
		return nil
	}
	if _, err = c.prepareRecovery(t.Context(), RecoverSteps{KeyringFile: copied, Problem: func(string) {}, CheckFiles: checkFiles}, false); err != nil {
		return setup.Exists(metadata), err
	}
	_, _, lost, err := c.readConfigs()
	if !c.hasCertificates() || lost != nil || err != nil || v.run(t, variables...) != ring {
		t.Error("the volume lacks certificates, its configuration or its keyring")
	}
	if hadMetadata && len(v.filesWith(t, "the only copy of a row")) != 1 {
		t.Error("the daemon's metadata is gone")
	}
	return setup.Exists(metadata), nil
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

func TestAFaultInAServiceFileKeepsTheMetadata(t *testing.T) {
	edit := func(change func(string) string) func(string) error {
		return func(path string) error {
			text, err := os.ReadFile(path)
			check(t, err)
			return os.WriteFile(path, []byte(change(string(text))), 0o600)
		}
	}
	for name, fault := range map[string]struct {
		cause    func(path string) error
		rejected bool
	}{
		"missing":       {os.Remove, false},
		"empty":         {edit(func(string) string { return "" }), false},
		"cut in a line": {edit(func(text string) string { return text[:strings.Index(text, "\ndir =")+9] }), false},
		"cut at a line": {edit(func(text string) string { return text[:strings.Index(text, "\ntls-dir =")+1] }), false},
		"misspelt key":  {edit(func(text string) string { return strings.Replace(text, "\ndir =", "\ndri =", 1) }), true},
		"unknown key":   {edit(func(text string) string { return text + "colour = 1" }), true},
		"unreadable":    {func(path string) error { check(t, os.Remove(path)); return os.Mkdir(path, 0o700) }, true},
	} {
		for _, file := range []string{"daemon.toml", "placement.toml"} {
			for _, metrics := range []string{"ASHLAR_METRICS=false", "ASHLAR_METRICS=true"} { // the container then writes daemon.toml
				t.Run(fmt.Sprint(name, " ", file, " ", metrics), func(t *testing.T) {
					kept, err := tryRecoveryAfter(t, func(volume string) { check(t, fault.cause(volume+"/config/"+file)) }, metrics)
					if !kept || (err != nil) != fault.rejected || err != nil && !strings.Contains(err.Error(), file) {
						t.Errorf("the metadata stays in use: %v, with the error %v", kept, err)
					}
				})
			}
		}
	}
}
