package drives

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
)

// TestReplaceableDisks names every reason for which a disk is not replaced.
func TestReplaceableDisks(t *testing.T) {
	m := &topology.Map{
		Hosts: []topology.Host{{ID: 1, Name: "b1"}, {ID: 2, Name: "b2"}},
		Disks: []topology.Disk{
			{Host: 1, Name: "b1/d01"}, {Host: 1, Name: "b1/d02", State: topology.DiskOut}, {Host: 2, Name: "b2/d01", State: topology.DiskFailed},
		},
	}
	for name, want := range map[string]string{
		"b1/d02": "",
		"b1/d01": "ashlar disk drain b1/d01",
		"b2/d01": "run this there",
		"b1/d07": "the failed disks are b1/d02",
	} {
		if _, err := replaceable(m, nil, "b1", name); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
	m.Disks[1].State = topology.DiskUp
	if _, err := replaceable(m, nil, "b1", "b1/d07"); err == nil || !strings.Contains(err.Error(), "ashlar disk claim") {
		t.Errorf("no disk is dead: %v", err)
	}
}

func TestAFaultyDiskIsReplacedWithoutAQuestion(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{ID: 1, Name: "b1"}}, Disks: []topology.Disk{{Host: 1, Name: "b1/d01"}}}
	for d, want := range map[health.Disk]bool{
		{Heard: true, State: "healthy"}:                             false,
		{Heard: true, State: "healthy", Code: health.DiskFull}:      false,
		{Heard: true, State: "healthy", Code: health.DiskSmartCode}: true,
		{Heard: true, State: "slow", Code: health.DiskSlow}:         true,
		{Heard: true, Code: health.DiskSmartCode}:                   false,
		{State: "unknown"}: false,
	} {
		hosts := []health.Host{{Disks: []health.Disk{d}}}
		if _, err := replaceable(m, hosts, "b1", "b1/d01"); (err == nil && !worksWell(m, hosts, 0)) != want {
			t.Errorf("%+v: %v", d, err)
		}
	}
}

// TestReplacementIsTheBlankDevice finds it once, though two paths lead to it.
func TestReplacementIsTheBlankDevice(t *testing.T) {
	dir := t.TempDir()
	c := Claim{Host: Host{Config: daemon.Config{Disks: []string{filepath.Join(dir, "*.disk")}}}}
	m := &topology.Map{Cluster: ashlar.ClusterID{1}, Disks: []topology.Disk{{Name: "b1/d01"}}}
	if _, err := c.chooseDrive(t.Context(), m, 0, "", nil); err == nil || !strings.Contains(err.Error(), "no blank device") {
		t.Errorf("without a device: %v", err)
	}
	one := filepath.Join(dir, "1.disk")
	if err := blockdev.Create(one, 64*ashlar.MiB, true); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(one, filepath.Join(dir, "link.disk")); err != nil {
		t.Fatal(err)
	}
	if got, err := c.chooseDrive(t.Context(), m, 0, "", nil); err != nil || got.Device.Path != one && got.Device.Path != filepath.Join(dir, "link.disk") {
		t.Errorf("one device: %+v, %v", got, err)
	}
	if err := blockdev.Create(filepath.Join(dir, "2.disk"), 64*ashlar.MiB, true); err != nil {
		t.Fatal(err)
	}
	if _, err := c.chooseDrive(t.Context(), m, 0, "", nil); err == nil || !strings.Contains(err.Error(), "name one of") {
		t.Errorf("two devices: %v", err)
	}
	disk, err := diskmgr.Claim(t.Context(), one, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, Name: "b1/d01"})
	must(t, err)
	must(t, disk.Close())
	if got, err := c.chooseDrive(t.Context(), m, 0, "", nil); err != nil || got.Device.Path != one {
		t.Errorf("after an interrupted run: %+v, %v", got, err)
	}
	c.Config.Disks = []string{t.TempDir()}
	if got, err := c.chooseDrive(t.Context(), m, 0, "", nil); err != nil || !got.guessed {
		t.Errorf("a directory that may not be mounted: %+v, %v", got, err)
	}
	if err := c.checkConfigurable(one); err == nil {
		t.Error("a container accepts a device that it would not find again")
	}
}

// recordedDrains rejects drains if its epoch is 0.
type recordedDrains struct {
	epoch ashlar.Epoch
	disks []topology.DiskNum
}

func (r *recordedDrains) Drain(_ context.Context, disks []topology.DiskNum, _ bool) (plan.Drain, ashlar.Epoch, error) {
	r.disks = append(r.disks, disks...)
	return plan.Drain{}, r.epoch, nil
}

func TestAReplacementDrainsAnOldDiskThatLooksHealthy(t *testing.T) {
	id := ashlar.DiskID{1}
	m := &topology.Map{Disks: []topology.Disk{{Name: "b1/d01"}, {Name: "b1/d02"}, {Name: "b1/d02", ID: id}}}
	accepting := &recordedDrains{epoch: 1}
	if err := DrainPredecessor(t.Context(), accepting, m, id); err != nil || !slices.Equal(accepting.disks, []topology.DiskNum{1}) {
		t.Errorf("drained %v: %v", accepting.disks, err)
	}
	if err := DrainPredecessor(t.Context(), &recordedDrains{}, m, id); err == nil || !strings.Contains(err.Error(), "ashlar disk drain b1/d02") {
		t.Errorf("a rejected drain: %v", err)
	}
	m.Disks[1].Name += topology.ReplacedMark
	if err := DrainPredecessor(t.Context(), &recordedDrains{}, m, id); err != nil {
		t.Errorf("the leader has replaced it already: %v", err)
	}
}

func TestARepeatedReplacementMeansTheSameDrive(t *testing.T) {
	m := &topology.Map{Disks: []topology.Disk{{Name: "b1/d01" + topology.ReplacedMark}, {Name: "b1/d01"}, {}}}
	for i, g := range []topology.Group{
		{Disks: []topology.DiskNum{1}}, // complete: the command means another replacement
		{Disks: []topology.DiskNum{0}},
		{Disks: []topology.DiskNum{2}},
		{Disks: []topology.DiskNum{1}, Fills: []topology.Fill{{From: 0}}},
		{Disks: []topology.DiskNum{1}, Fills: []topology.Fill{{From: 2}}}, // the old disk was rebuilt elsewhere
	} {
		m.Groups = []topology.Group{g}
		if isSuccessor(m, 1) != (i > 0) {
			t.Errorf("with the placement group %+v", g)
		}
	}
}
