package drives

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ashlar/diskmgr"
	"ashlar/diskmgr/probe"
)

func TestADriveWithTwoPathsIsConfiguredWithBoth(t *testing.T) {
	dir := t.TempDir()
	var devices []probe.Device
	for i, name := range []string{"a", "b", "c"} {
		path := filepath.Join(dir, name)
		devices = append(devices, probe.Device{Path: path, WWN: []string{"1", "1", "2"}[i]})
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.MkdirAll(dir+"/by-path", 0o700), os.Symlink(path, dir+"/by-path/phy-"+name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Mkdir(dir+"/by-id", 0o700), os.Symlink(dir+"/b", dir+"/by-id/one"), os.Symlink(dir+"/c", dir+"/by-id/two")); err != nil {
		t.Fatal(err)
	}
	both := []string{dir + "/by-id/one", dir + "/by-path/phy-[a]", dir + "/by-path/phy-[b]"}
	for name, want := range map[string][]string{"a": both, "b": both, "by-id/one": both, "c": {dir + "/by-id/two"}, "none": {dir + "/none"}} {
		if got := Entries(dir+"/by-id", pathsAmong(devices, filepath.Join(dir, name))); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	blank := []diskmgr.Found{{Device: devices[0]}, {Device: devices[1]}, {Device: devices[2]}}
	if all := candidates(nil, 0, blank); len(all) != 2 {
		t.Errorf("two drives are %d candidates for a replacement", len(all))
	}
}
