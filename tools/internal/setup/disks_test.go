package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/diskmgr/probe"
)

func overwrite(t *testing.T, path string, text []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(text, 0)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// Plain dm-crypt and VeraCrypt have no signature.
func TestUnknownContentIsClaimedOnlyWithConsent(t *testing.T) {
	s := newServer(t, "a", 3)
	noise := make([]byte, ashlar.MiB)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	overwrite(t, s.files[0], noise)
	overwrite(t, s.files[1], []byte("what wipefs leaves"))
	for _, c := range []struct {
		named, accepted []string
		claims          int
		says            string
	}{
		{nil, nil, 1, "no known format; to overwrite it, add --accept-erasure 1.disk"},
		{s.files, nil, 0, "add --accept-erasure 0.disk,1.disk"},
		{s.files, []string{"0.disk"}, 0, "add --accept-erasure 0.disk,1.disk"},
		{nil, []string{"other"}, 0, "no disk has that serial number"},
		{nil, []string{"0.disk"}, 2, "will be overwritten; it looks encrypted"},
		{s.files, []string{"0.disk", s.files[1]}, 3, "will be overwritten; it has content"},
	} {
		var table strings.Builder
		r := &Installer{Machine: &s.Machine, Options: Options{Disks: c.named, AcceptErasure: c.accepted}, Out: &table, Record: &Record{}}
		_, err := r.ChooseDisks(t.Context(), ashlar.ClusterID(ashlar.NewID()))
		if said := fmt.Sprint(&table, err); len(r.Record.Unclaimed) != c.claims || (err == nil) != (c.claims > 0) || !strings.Contains(said, c.says) {
			t.Errorf("%+v: it claims %v, and says:\n%s", c, r.Record.Unclaimed, said)
		}
	}
}

// "auto" matches every disk, as does no --disk at all, and so chooses none.
func TestAutoDoesNotChooseADiskThatNeedsAName(t *testing.T) {
	noise := make([]byte, ashlar.MiB)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	for _, kind := range []string{"encrypted", "removable"} {
		device, _ := looptest.Device(t, 64*ashlar.MiB, 4096)
		if kind == "encrypted" {
			overwrite(t, device, noise)
		}
		machine := &Machine{Devices: func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) {
			return []diskmgr.Found{{State: diskmgr.Blank, Device: probe.Device{Path: device, Removable: kind == "removable"}}}, nil
		}}
		pattern := "/dev/[l]" + strings.TrimPrefix(device, "/dev/l")
		for disks, want := range map[string]bool{"": false, "auto": false, device: true, pattern: true, "auto " + device: true} {
			want, advice := want, "name it with --disk"
			if kind == "encrypted" {
				want, advice = false, "--accept-erasure"
			}
			var table strings.Builder
			r := &Installer{Machine: machine, Options: Options{Disks: strings.Fields(disks)}, Out: &table, Record: &Record{}}
			_, err := r.ChooseDisks(t.Context(), ashlar.ClusterID(ashlar.NewID()))
			said := fmt.Sprint(&table, err)
			chosen, advised := err == nil && len(r.Record.Unclaimed) == 1, strings.Contains(said, advice)
			marked := strings.Contains(said, kind)
			if chosen != want || advised == want || !marked {
				t.Errorf("%s, with --disk %q: chosen %t, want %t: %v\n%s", kind, disks, chosen, want, err, &table)
			}
		}
	}
}

func TestReinstalledServerFormsNoClusterOnASpare(t *testing.T) {
	s := newServer(t, "a", 2)
	d, err := diskmgr.Claim(t.Context(), s.files[0], diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: ashlar.ClusterID(ashlar.NewID())}})
	if err != nil {
		t.Fatal(err)
	}
	d.Close()
	for _, named := range [][]string{nil, s.files[1:]} {
		want := named != nil
		r := &Installer{Machine: &s.Machine, Options: Options{Disks: named}, Out: io.Discard, Record: &Record{}}
		if _, err := r.ChooseDisks(t.Context(), ashlar.ClusterID(ashlar.NewID())); (err == nil) != want || !want && !strings.Contains(err.Error(), "recovery.md") {
			t.Errorf("with --disk %v: %v", named, err)
		}
	}
}

func TestAgreedDiskIsFoundAfterAReboot(t *testing.T) {
	var found []diskmgr.Found
	for _, d := range [][2]string{{"/dev/sda", "B"}, {"/dev/sdb", "A"}, {"/dev/sdc", "same"}, {"/dev/sdd", "same"}, {"/dev/vda", ""}} {
		found = append(found, diskmgr.Found{Device: probe.Device{Path: d[0], Serial: d[1], Bytes: 1}})
	}
	for d, want := range map[Disk]int{
		{"/dev/sda", "A", 1, ""}: 1, {"/dev/sda", "A", 2, ""}: -1, {"/dev/sdd", "same", 1, ""}: 3, {"/dev/sde", "same", 1, ""}: -1, {"/dev/vda", "", 1, ""}: 4, {"/dev/vdb", "", 1, ""}: -1,
	} {
		if got := d.Index(found); got != want {
			t.Errorf("%+v: %d, want %d", d, got, want)
		}
	}
}

func TestPatternsOfKernelNamesGetStableLinks(t *testing.T) {
	s, links := newServer(t, "a", 2), t.TempDir()
	link := filepath.Join(links, "ata-X")
	if err := os.Symlink(s.files[1], link); err != nil {
		t.Fatal(err)
	}
	pattern := filepath.Join(filepath.Dir(s.files[0]), "[01].disk")
	for given, want := range map[string][]string{pattern: {pattern, link}, s.files[1]: {link}, links + "/ata-*": {links + "/ata-*"}} {
		r := &Installer{Record: &Record{Patterns: []string{given}, Unclaimed: []Disk{{Path: s.files[1]}}}}
		if got := r.configuredDisks(links); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", given, got, want)
		}
	}
}
