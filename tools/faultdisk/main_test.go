package faultdisk_test

import (
	"flag"
	"testing"
	"time"

	"ashlar/tools/faultdisk"
)

// TestMain raises the default of -parallel, because the tests mostly wait for their devices.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	m.Run()
}

// cutUnderLoad runs a load and cuts the power after a time. On a busy machine it waits longer, until
// the disk has had so many flushes.
func cutUnderLoad(d *faultdisk.Disk, after time.Duration, flushes int, load func()) {
	before, ended := d.Counts().Flushes, make(chan struct{})
	go func() {
		defer close(ended)
		load()
	}()
	for wait, due := after, false; !due; wait = time.Millisecond {
		select {
		case <-time.After(wait):
			due = d.Counts().Flushes-before >= flushes
		case <-ended:
			due = true
		}
	}
	d.PowerCut(512)
	<-ended
}
