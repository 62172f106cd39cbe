package clustertest

import (
	"flag"
	"testing"

	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/tools/dev"
)

var movesOnLoops = flag.Bool("moves.loops", false, "run the tests of moving data on loop devices, not files")

// AttachLoops gives the cluster a loop device for each disk, if -moves.loops is set.
func AttachLoops(t *testing.T, cfg *dev.Config) {
	if !*movesOnLoops {
		return
	}
	for range cfg.Zones * cfg.Hosts * cfg.Disks {
		device, _ := looptest.Device(t, cfg.DiskBytes, 4096)
		cfg.Devices = append(cfg.Devices, device)
	}
	t.Logf("%d loop devices", len(cfg.Devices))
}
