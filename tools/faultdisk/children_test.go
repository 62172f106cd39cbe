package faultdisk_test

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"ashlar/tools/faultdisk"
)

// A child that has a file of a rig keeps it from being unmounted, and the guard of each rig is such a child.
func TestAChildInheritsNoFileOfARigThatIsBeingMounted(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var forking sync.WaitGroup
	defer forking.Wait()
	defer stop()
	for range 4 {
		forking.Go(func() {
			for ctx.Err() == nil {
				open, err := exec.Command("ls", "-l", "/proc/self/fd/").Output()
				if err != nil || strings.Contains(string(open), t.Name()) { // which is in the path of each mount
					t.Errorf("a child has these files (%v):\n%s", err, open)
					return
				}
			}
		})
	}
	for range 20 {
		faultdisk.New(t, faultdisk.Options{Disks: 1, Bytes: 1 << 20, NoLoops: true})
	}
}
