package drives

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/placement/health"
)

// enclosure makes a sysfs with a drive sdN in slot N for each serial number.
func enclosure(t *testing.T, serials ...string) (root string, lights func() string) {
	root = t.TempDir()
	slot := func(i int) string { return fmt.Sprintf("%s/sys/class/enclosure/0:0:9:0/Slot %d", root, i) }
	for i, serial := range serials {
		dir := fmt.Sprintf("%s/sys/block/sd%d", root, i)
		if err := errors.Join(os.MkdirAll(dir+"/device", 0o755), os.MkdirAll(slot(i), 0o755),
			os.WriteFile(dir+"/size", []byte("8\n"), 0o644), os.WriteFile(dir+"/device/serial", []byte(serial), 0o644),
			os.WriteFile(slot(i)+"/locate", []byte("0"), 0o644), os.Symlink(slot(i), dir+"/device/enclosure_device:Slot")); err != nil {
			t.Fatal(err)
		}
	}
	return root, func() (all string) {
		for i := range serials {
			b, _ := os.ReadFile(slot(i) + "/locate")
			all += string(b)
		}
		return all
	}
}

func hostWith(serials ...string) []health.Host {
	h := health.Host{Name: "b1", Zone: "b", Rack: "r2"}
	for _, s := range serials {
		h.Disks = append(h.Disks, health.Disk{Name: "b1/d02", Drive: health.Drive{Serial: s, Slot: "1", Path: "/dev/sd0"}})
	}
	return []health.Host{h}
}

type onWrite func(string)

func (f onWrite) Write(p []byte) (int, error) { f(string(p)); return len(p), nil }

func TestLocateLightsTheSlotOfTheSerialUntilItEnds(t *testing.T) {
	root, lights := enclosure(t, "A", "B")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	said, during := "", ""
	err := Locate(ctx, onWrite(func(line string) {
		said += line
		if strings.Contains(line, "light is on") {
			during = lights()
			if err := os.RemoveAll(filepath.Join(root, "sys/block/sd1")); err != nil { // it is pulled
				t.Error(err)
			}
			interrupt()
		}
	}), root, recordedBay(""), hostWith("B"), "b1/d02", time.Minute)
	if err != nil || during != "01" || lights() != "00" || !strings.Contains(said, "rack r2, host b1, drive bay 1, serial B") || !strings.Contains(said, "in use") {
		t.Errorf("%v; lights %s, then %s\n%s", err, during, lights(), said)
	}
}

func TestLocateSaysWhyThereIsNoLight(t *testing.T) {
	root, lights := enclosure(t, "", "twice", "twice", "bare", "deaf", "fine")
	deaf := root + "/sys/block/sd4/device/enclosure_device:Slot/locate"
	if err := errors.Join(os.Remove(root+"/sys/block/sd3/device/enclosure_device:Slot"), os.Remove(deaf), os.Symlink(os.DevNull, deaf)); err != nil {
		t.Fatal(err)
	}
	for says, serials := range map[string][]string{
		"not known": {""}, "both /dev/sd1 and /dev/sd2": {"twice"}, "no enclosure": {"bare"}, "ignored": {"deaf"},
		"sees no drive": {"gone"}, "several drives": {"fine", "gone"}, "no disk": nil,
	} {
		var out strings.Builder
		err := Locate(t.Context(), &out, root, recordedBay(""), hostWith(serials...), "b1/d02", time.Millisecond)
		if said := fmt.Sprint(out.String(), err); !strings.Contains(said, says) || strings.Contains(said, "light is on") || strings.Contains(lights(), "1") {
			t.Errorf("want %q, got %q and lights %s", says, said, lights())
		}
	}
}

func recordedBay(bay string) func(ashlar.DiskID) (string, error) {
	return func(ashlar.DiskID) (string, error) { return bay, nil }
}

func TestLocateLightsTheBayOfADriveThatHasLeftTheBus(t *testing.T) {
	root, lights := enclosure(t, "A", "B")
	other := root + "/sys/class/enclosure/0:0:1:0" // it has a bay of the same name
	must(t, errors.Join(os.MkdirAll(other+"/Slot 1", 0o755), os.WriteFile(other+"/Slot 1/locate", nil, 0o644),
		os.WriteFile(other+"/id", []byte("0x51\n"), 0o644), os.WriteFile(root+"/sys/class/enclosure/0:0:9:0/id", []byte("0x59\n"), 0o644)))
	bay := recordedBay(diskmgr.BayOf(root, root+"/sys/block/sd1"))
	must(t, os.WriteFile(root+"/sys/block/sd1/device/serial", []byte("its successor"), 0o644))
	for _, want := range []string{"00", "01"} {
		var last string
		must(t, Locate(t.Context(), onWrite(func(string) { last = lights() }), root, bay, hostWith("B"), "b1/d02", time.Millisecond))
		if last != want {
			t.Errorf("the lights are %s, want %s", last, want)
		}
		must(t, os.RemoveAll(root+"/sys/block/sd1"))
	}
}
