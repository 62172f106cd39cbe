package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
	"ashlar/diskmgr/smart"
	"ashlar/internal/integrationtest"
)

// TestSmartAsksOurDisksOnly, and leaves for each what `ashlar disk list` shows.
func TestSmartAsksOurDisksOnly(t *testing.T) {
	integrationtest.Needs(t, "a shell")
	sample, err := filepath.Abs("../../diskmgr/smart/testdata/ata-failing.json")
	if err != nil {
		t.Fatal(err)
	}
	tool := filepath.Join(t.TempDir(), "smartctl")
	script := "#!/bin/sh\necho \"$4\" >>$0.asked\n[ $4 = /dev/mute -o -e $0.dead ] && exit 2\n" +
		`[ $4 = /dev/twin ] && exec echo '{"smart_status":{"passed":true}}'` + "\ncat " + sample + "\nexit 24\n"
	if err := os.WriteFile(tool, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	device := func(state diskmgr.State, path, serial string) diskmgr.Found {
		return diskmgr.Found{State: state, Device: probe.Device{Path: path, Serial: serial},
			Label: label.Label{Disk: ashlar.DiskID(ashlar.NewID()), Name: "b1/d01", Serial: serial}}
	}
	found := []diskmgr.Found{
		device(diskmgr.Ours, "/dev/failing", "F1"), device(diskmgr.Ours, "/dev/mute", "M1"), device(diskmgr.Ours, "/dev/nameless", ""),
		device(diskmgr.NotOurs, "/dev/theirs", "T1"), device(diskmgr.Blank, "/dev/blank", "B1"), device(diskmgr.Ours, "/dev/twin", "F1"),
	}
	dir := filepath.Join(t.TempDir(), "smart")
	var out bytes.Buffer
	if err := askAll(t.Context(), &out, tool, dir, found); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"/dev/failing  b1/d01 F1: FAILING, 4032 reallocated", "/dev/mute  b1/d01: ", "/dev/nameless  b1/d01 (no serial): FAILING"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
	asked, err := os.ReadFile(tool + ".asked")
	if err != nil || string(asked) != "/dev/failing\n/dev/mute\n/dev/nameless\n/dev/twin\n" {
		t.Errorf("asked %q, %v", asked, err)
	}
	for i, want := range [][2]bool{{true, true}, {}, {true, true}, {}, {}, {true, false}} {
		if facts, ok := smart.Read(dir, found[i].Label.Disk.String(), time.Now()); [2]bool{ok, facts.Failing} != want {
			t.Errorf("%s: facts %v, failing %v", found[i].Device.Path, ok, facts.Failing)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "history", found[0].Label.Disk.String()+".json")); err != nil {
		t.Errorf("the counts are not kept: %v", err)
	}
	var table bytes.Buffer
	if err := printDisks(&table, []diskRow{newDiskRow(found[0], dir), newDiskRow(found[1], dir)}); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(table.String(), "\n")
	if !strings.Contains(lines[1], "FAILING, 4032 reallocated, 0 link CRC, 41 °C") || strings.Contains(lines[2], "reallocated") {
		t.Errorf("\n%s", table.String())
	}

	// After a reboot, the failing drive does not respond.
	if err := errors.Join(os.Remove(filepath.Join(dir, found[0].Label.Disk.String()+".json")), os.WriteFile(tool+".dead", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	hung := diskmgr.Found{State: diskmgr.NotOurs, Device: found[0].Device, Why: "does not respond", TimedOut: true}
	if err := askAll(t.Context(), &out, tool, dir, []diskmgr.Found{hung, found[2]}); err == nil || !strings.Contains(err.Error(), "/dev/failing does not respond") {
		t.Errorf("a drive that was skipped: %v", err)
	}
	if row := newDiskRow(found[0], dir); row.Smart == nil || !row.Smart.Failing {
		t.Errorf("its warning has ended: %+v", row.Smart)
	}
}
