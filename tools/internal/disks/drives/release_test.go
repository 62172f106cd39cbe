package drives

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskloan"
	"ashlar/internal/memorytest"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
	"ashlar/segment/simdev"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testHost has one blank file, whose I/O goes to a simulated drive.
type testHost struct {
	Host
	path  string
	drive *simdev.Device
	said  strings.Builder
}

func newTestHost(t *testing.T, driveBytes int64) *testHost {
	dir := memorytest.Dir(t)
	h := &testHost{path: filepath.Join(dir, "sda"), drive: simdev.New(driveBytes, 4096, 1)}
	h.Host = Host{
		Config: daemon.Config{Name: "b1", Dir: dir}, Out: &h.said, Progress: ui.NewProgress(&h.said),
		Confirm: func(string) error { return nil }, Wrap: func(blockdev.IO) blockdev.IO { return h.drive },
	}
	must(t, blockdev.Create(h.path, diskmgr.DeviceBytesMin, true))
	return h
}

// fakeCluster has a disk 0 that is drained and safe to pull.
type fakeCluster struct {
	m      topology.Map
	status health.Status
	safe   bool
	down   error
}

func (c *fakeCluster) Map() *topology.Map                            { return &c.m }
func (c *fakeCluster) Status(context.Context) (health.Status, error) { return c.status, c.down }

func (c *fakeCluster) Wait(context.Context, func(*topology.Map) bool) (*topology.Map, error) {
	return &c.m, nil
}

func (c *fakeCluster) Moves(context.Context) (plan.Moves, error) {
	return plan.Moves{Drained: []plan.Rest{{Safe: c.safe && c.m.Disks[0].Drain}, {Num: 1, Safe: true}}}, c.down
}

func (c *fakeCluster) Drain(context.Context, []topology.DiskNum, bool) (plan.Drain, ashlar.Epoch, error) {
	c.m.Disks[0].Drain, c.m.Disks[0].AutoDrain = true, false
	return plan.Drain{}, 1, nil
}

var drainedID = ashlar.DiskID{7}

func withDrainedDisk(t *testing.T) (*testHost, *fakeCluster) {
	h := newTestHost(t, diskmgr.DeviceBytesMin)
	g, err := diskmgr.GeometryFor(diskmgr.DeviceBytesMin, 0)
	must(t, err)
	must(t, label.Write(h.drive, label.Label{Sequence: 1, Cluster: ashlar.ClusterID{1}, Disk: drainedID, Geometry: g}))
	return h, &fakeCluster{safe: true, status: health.Status{Verdict: health.Healthy}, m: topology.Map{
		Hosts: []topology.Host{{ID: 1, Name: "b1"}, {ID: 2, Name: "b2"}}, Shards: []topology.Shard{{}},
		Disks: []topology.Disk{{ID: drainedID, Host: 1, Drain: true}, {Host: 1}}, Groups: []topology.Group{{Disks: []topology.DiskNum{1}}},
	}}
}

func (h *testHost) giveUp(t *testing.T, q Cluster) error {
	dev, err := h.GiveUp(t.Context(), q, drainedID, h.path)
	if err == nil {
		must(t, dev.Close())
	}
	return err
}

func (h *testHost) state() (labelled bool, loan diskloan.State) {
	_, _, err := label.Read(h.drive)
	return err == nil, diskloan.StateOf(h.Config.Dir, drainedID.String())
}

func TestOnlyASpareDiskIsReleased(t *testing.T) {
	type cluster = *fakeCluster
	for name, c := range map[string]struct {
		change func(cluster)
		// late: the change comes when the device has just been taken from the daemon.
		late, released bool
	}{
		"drained":          {change: func(cluster) {}, released: true},
		"failing":          {change: func(c cluster) { c.m.Disks[0].AutoDrain = true }, released: true},
		"dead":             {change: func(c cluster) { c.m.Disks[0].Drain, c.m.Disks[0].State = false, topology.DiskOut }, released: true},
		"dismissed":        {change: func(c cluster) { c.m.Disks[0].Host, c.safe = 9, false }, released: true},
		"in use":           {change: func(c cluster) { c.m.Disks[0].Drain = false }},
		"has a position":   {change: func(c cluster) { c.m.Groups[0].Disks[0] = 0 }},
		"is a source":      {change: func(c cluster) { c.m.Groups[0].Fills = []topology.Fill{{From: 0}} }},
		"left a gap":       {change: func(c cluster) { c.m.Disks[0].LeftGap = true }},
		"only copy":        {change: func(c cluster) { c.safe = false }},
		"another host":     {change: func(c cluster) { c.m.Disks[0].Host = 2 }},
		"not in the map":   {change: func(c cluster) { c.m.Disks[0].ID[0]++ }},
		"at risk":          {change: func(c cluster) { c.status.Verdict = health.AtRisk }},
		"unchecked":        {change: func(c cluster) { c.status.CheckPending = true }},
		"outdated map":     {change: func(c cluster) { c.status.Codes = []health.Code{{Code: health.QuorumOutdated}} }},
		"cancelled late":   {change: func(c cluster) { c.m.Disks[0].Drain, c.m.Disks[0].State = false, topology.DiskFailed }, late: true},
		"at risk late":     {change: func(c cluster) { c.status.Verdict = health.AtRisk }, late: true},
		"closed":           {change: func(c cluster) { c.status.CheckPending, c.safe = true, false }, late: true, released: true},
		"old status":       {change: func(c cluster) { c.status.AsOf = "an old map" }},
		"quorum lost late": {change: func(c cluster) { c.down = errors.New("no leader") }, late: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, q := withDrainedDisk(t)
			if c.late {
				h.Wrap = func(blockdev.IO) blockdev.IO { c.change(q); return h.drive }
			} else {
				c.change(q)
			}
			writes := h.drive.Counts().Writes
			err := h.giveUp(t, q)
			switch labelled, loan := h.state(); {
			case c.released && (err != nil || labelled || loan != diskloan.Released || q.m.Disks[0].AutoDrain):
				t.Errorf("%s: not released: %v", name, err)
			case !c.released && (exit.Code(err) != exit.Rejected && q.down == nil || h.drive.Counts().Writes != writes || loan != diskloan.None):
				t.Errorf("%s: not rejected, or not left alone: %v", name, err)
			}
		})
	}
}

func TestAReleaseSurvivesAPowerCutAtEachWrite(t *testing.T) {
	for _, kept := range []int{0, 50, 100} {
		for n, done := 0, false; !done; n++ {
			h, q := withDrainedDisk(t)
			h.drive.DieAfter(n)
			done = h.giveUp(t, q) == nil
			h.drive = h.drive.Reboot(kept)
			labelled, loan := h.state()
			if labelled && (done || loan != diskloan.None) {
				t.Fatalf("after %d calls, the daemon cannot use a disk that has its label", n)
			}
			if labelled {
				must(t, h.giveUp(t, q))
			}
			if _, _, err := label.Read(h.drive); !ashlar.Is(err, ashlar.NotFound) {
				t.Fatalf("after %d calls, the drive is not blank: %v", n, err)
			}
		}
	}
}

func TestADriveThatKeepsItsLabelIsNotReleased(t *testing.T) {
	h, q := withDrainedDisk(t)
	h.drive.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.Lost, To: 4096})
	if err := h.giveUp(t, q); err == nil {
		t.Error("it is released")
	}
}

func TestTheNameOfAReplacedDiskLeadsToItsDrive(t *testing.T) {
	h := newTestHost(t, smallDriveBytes)
	h.Config.Disks = []string{h.path}
	m := &topology.Map{Cluster: ashlar.ClusterID{1}, Hosts: []topology.Host{{ID: 1}}}
	disk, err := diskmgr.Claim(t.Context(), h.path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}})
	must(t, err)
	must(t, disk.Close())
	const name, replaced = "b1/d01", "b1/d01" + topology.ReplacedMark
	m.Disks = []topology.Disk{{Host: 1, Name: replaced}, {Host: 1, Name: replaced, ID: disk.Label().Disk}, {Host: 1, Name: name}}
	if id, f, err := h.findDisk(t.Context(), m, replaced); err != nil || id != disk.Label().Disk || f.Device.Path != h.path {
		t.Errorf("after the second replacement: %v on %q, %v", id, f.Device.Path, err)
	}
	if _, _, err := h.findDisk(t.Context(), m, name); err == nil || !strings.Contains(err.Error(), h.path) {
		t.Errorf("the successor's name gives %v", err)
	}
}
