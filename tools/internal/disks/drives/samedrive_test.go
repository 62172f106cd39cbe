package drives

import (
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
)

func TestNoSecondDiskIsClaimedOnADrive(t *testing.T) {
	h, cluster := newTestHost(t, diskmgr.DeviceBytesMin), ashlar.ClusterID(ashlar.NewID())
	dir := filepath.Dir(h.path)
	c := &Claim{Host: h.Host}
	c.Config.Disks = []string{h.path}
	must(t, c.checkOwnDrive(t.Context(), cluster, dir)) // the other device is no disk yet

	disk, err := diskmgr.Claim(t.Context(), h.path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: cluster}})
	must(t, err)
	must(t, disk.Close())
	if _, err := c.prepare(t.Context(), cluster, dir); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "on one drive") {
		t.Errorf("beside a disk: %v", err)
	}
	c.Config.AssumeSeparateHardware = true
	must(t, c.checkOwnDrive(t.Context(), cluster, dir))
}
