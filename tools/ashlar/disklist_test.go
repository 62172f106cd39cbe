package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/placement/health"
)

func TestDiskListHasTheConfiguredDirectories(t *testing.T) {
	dir, err := diskmgr.StatDirectory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	unmounted, config := t.TempDir(), filepath.Join(t.TempDir(), "daemon.toml")
	if err := dir.Create(ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(config, fmt.Appendf(nil, "disks = [%q, %q]\n", dir.Path, unmounted), 0o600); err != nil {
		t.Fatal(err)
	}
	list := func(args ...string) (string, error) {
		var out strings.Builder
		cmd := diskListCommand()
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(args)
		err := cmd.ExecuteContext(t.Context())
		return out.String(), err
	}
	for _, named := range [][]string{nil, {dir.Path}} {
		if out, err := list(append(named, "--config", config)...); err != nil || strings.Count(out, dir.File()) != 1 {
			t.Errorf("with %q named: %v\n%s", named, err, out)
		}
	}
	if out, err := list("--all", "--config", config); err != nil || !strings.Contains(out, unmounted+" has no "+diskmgr.DiskFile) {
		t.Errorf("a directory without its file system: %v\n%s", err, out)
	}
	if _, err := list("--config", config+".missing"); err == nil {
		t.Error("a configuration that is named and missing is ignored")
	}
}

func TestDiskListShowsFailedDisksAsFailed(t *testing.T) {
	rows := withHealth([]diskRow{{id: ashlar.DiskID{1}, State: "ours"}, {State: "blank"}},
		[]health.Disk{{ID: ashlar.DiskID{1}, State: "failed"}, {ID: ashlar.DiskID{2}, State: "failed"}}, "not found")
	var out strings.Builder
	if err := printDisks(&out, rows); err != nil || strings.Count(out.String(), "failed") != 2 || strings.Contains(out.String(), "ours") || len(rows) != 3 {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestTheListMarksABlankDeviceThatMayHoldData(t *testing.T) {
	for removable, want := range map[bool]string{false: "", true: "it is removable, and may hold data"} {
		found := diskmgr.Found{State: diskmgr.Blank}
		found.Device.Removable = removable
		if row := newDiskRow(found, t.TempDir()); row.State != "blank" || row.Why != want {
			t.Errorf("removable %t: %+v, want the reason %q", removable, row, want)
		}
	}
}
