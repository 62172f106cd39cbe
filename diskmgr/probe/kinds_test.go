package probe

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// shipped returns the first group of each match in a file of the package.
func shipped(t *testing.T, file, pattern string) (all []string) {
	t.Helper()
	text, err := os.ReadFile("../../systemd/" + file)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile("(?m)^"+pattern+"$").FindAllStringSubmatch(string(text), -1) {
		all = append(all, match[1])
	}
	return all
}

func TestUnitsAndUdevAllowEveryAcceptedDevice(t *testing.T) {
	skipped := shipped(t, "65-ashlar.rules", `KERNEL(.*), GOTO="ashlar_end"`)
	if want := `=="` + strings.Join(stacked, "*|") + `*"`; !slices.Equal(skipped, []string{want}) {
		t.Errorf("udev skips %q, want %s", skipped, want)
	}
	// The drivers have the names of /proc/devices.
	drivers := map[string]string{"sda": "sd", "nvme0n1": "blkext", "vda": "virtblk", "xvdb": "xvd", "mmcblk0": "mmc", "dasda": "dasd", "zd0": "zvol", "new0": "new"}
	for name, driver := range drivers {
		if _, accepted := Lookup(fstest.MapFS{"sys/block/" + name + "/size": {Data: []byte("8")}}, name); !accepted {
			t.Errorf("%s is not accepted", name)
		}
		allows := func(pattern string) bool {
			matches, _ := path.Match(pattern, driver)
			return matches
		}
		for unit, access := range map[string]string{"ashlar-daemon.service": "rw", "ashlar-smart.service": "rw?"} {
			if !slices.ContainsFunc(shipped(t, unit, `DeviceAllow=block-(\S+) `+access), allows) {
				t.Errorf("%s does not allow %s", unit, name)
			}
		}
	}
}

func TestARejectedDeviceIsNamedByItsKind(t *testing.T) {
	for uuid, want := range map[string]string{"mpath-3600a": "multipath", "CRYPT-LUKS2-0f-data": "LUKS", "LVM-x1": "LVM", "": "virtual"} {
		root := fstest.MapFS{"sys/block/dm-0/dm/uuid": {Data: []byte(uuid + "\n")}}
		if got := StackedKind(root, "dm-0"); !strings.Contains(got, want) {
			t.Errorf("%q is %s, want %s", uuid, got, want)
		}
	}
}
