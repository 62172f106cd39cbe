package drives

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/probe"
	"ashlar/placement/topology"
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

func TestADriveInUseIsNotWrittenThroughItsOtherPath(t *testing.T) {
	t.Parallel() // each rejection waits for the lock
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m, dir := &topology.Map{Cluster: ashlar.ClusterID{1}}, t.TempDir()
	used, second, unrelated := dir+"/a", dir+"/b", dir+"/c"
	check(errors.Join(blockdev.Create(used, diskmgr.DeviceBytesMin, true), blockdev.Create(unrelated, diskmgr.DeviceBytesMin, true)))
	disk, err := diskmgr.Claim(t.Context(), used, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}})
	check(err)
	defer disk.Close()
	content, err := os.ReadFile(used)
	check(errors.Join(err, os.WriteFile(second, content, 0o600)))
	c := Claim{Host: Host{paths: func(path string) []string { return []string{used, path} }}, Erase: "b"}
	if _, err := c.writeLabel(t.Context(), m, second, "h/d02"); !ashlar.Is(err, ashlar.Busy) {
		t.Errorf("a claim: %v", err)
	}
	if _, err := c.hold(second); !ashlar.Is(err, ashlar.Busy) {
		t.Errorf("a release: %v", err)
	}
	dev, err := c.hold(unrelated) // it only has the same WWN
	check(err)
	check(errors.Join(dev.Close(), disk.Close()))
	for range 2 {
		dev, err = c.hold(second)
		check(err)
		check(dev.Close())
	}
}
