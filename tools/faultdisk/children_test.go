package faultdisk_test

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/internal/integrationtest"
	"ashlar/tools/faultdisk"
)

// afterChildren makes a call that needs a device or a mount for itself. A child that another test is forking has
// a copy of each descriptor until its exec, also of those that were closed since, and no event tells when that ends.
func afterChildren(call func() error) error {
	for until := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if err := call(); !errors.Is(err, unix.EBUSY) || time.Now().After(until) {
			return err
		}
	}
}

// A child that has a file of a rig keeps it from being unmounted, and the guard of each rig is such a child.
func TestAChildInheritsNoFileOfARigThatIsBeingMounted(t *testing.T) {
	integrationtest.Needs(t, "root")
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
