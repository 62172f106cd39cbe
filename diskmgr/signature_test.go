package diskmgr_test

import (
	"os/exec"
	"strings"
	"testing"

	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev/looptest"
)

func TestOtherProgramsSeeThatADiskIsTaken(t *testing.T) {
	device, _ := looptest.Device(t, diskBytes, 4096)
	says := func(command, want string) {
		t.Helper()
		out, _ := exec.Command("sh", "-c", strings.ReplaceAll(command, "DEV", device)).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("%s does not say %q:\n%s", command, want, out)
		}
	}
	const name = "ashlar:b1/d02"
	claim(t, device, options()).Close()
	says("blkid -p DEV", name)
	says("echo n | script -qc 'mkfs.ext4 DEV' /dev/null", name) // it asks only on a terminal

	says("wipefs -aq DEV; blkid -p DEV || echo nothing", "nothing") // as version 5 has left it
	reopen(t, device, options().OpenOptions).Close()
	says("wipefs DEV", name)

	says("for b in 0 128 8960 9088; do dd if=/dev/zero of=DEV bs=4k seek=$b count=1 conv=fsync; done; blkid -p DEV", name)
	if f := diskmgr.Examine(t.Context(), []string{device}, ours)[0]; f.State != diskmgr.Blank {
		t.Errorf("with only its signature left, it is %v: %s", f.State, f.Why)
	}
	says("mkfs.ext4 -qF -E nodiscard DEV; blkid -p DEV", `TYPE="ext4"`)
}
