package console

import (
	"fmt"
	"strings"
	"testing"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestDisksByServer(t *testing.T) {
	f := start(t)
	for h := range 375 {
		host := health.Host{Name: fmt.Sprint("h", h), State: "up", Level: topology.Level6}
		for d := range 20 {
			host.Disks = append(host.Disks, health.Disk{Name: fmt.Sprintf("h%d/d%02d", h, d), State: "healthy", Heard: true, Bytes: 200, UsedBytes: 50, Groups: 1})
		}
		f.hosts = append(f.hosts, host)
	}
	failed := &f.hosts[1].Disks[7]
	failed.State, failed.Code, failed.Why, failed.Errors = "failed", health.DiskFailed, "it is dead", health.DiskErrors{Read: 1, Write: 2, Checksum: 3}
	failed.BytesLeft = 9
	f.status.Moves, f.status.Scrub = &health.Progress{Rebuilding: []string{failed.Name}, BytesDone: 1, BytesLeft: 1}, &health.Scrub{Paused: 2}
	check := func(path string, rows int, inOrder ...string) {
		t.Helper()
		page := f.page(path)
		if got := strings.Count(page, "/disk?name="); got != rows {
			t.Errorf("%s has %d rows, want %d", path, got, rows)
		}
		for _, part := range inOrder {
			var found bool
			if _, page, found = strings.Cut(page, part); !found {
				t.Fatalf("%s: %q is missing or out of order", path, part)
			}
		}
	}
	check("/disks", 1, "7500 disks: 1 failed, 7499 healthy", "paused on 2 disks", "show all", "1/2/3", "rebuilding, 9 B left", "it is dead", "/disks?host=h374")
	check("/disks?host=h1", 20, ">h1/d07<", ">h1/d00<", "25%")
	f.hosts = f.hosts[:2]
	check("/disks", 40, ">h1/d07<", ">h1/d19<", ">h0/d00<")
	if a := f.ask("/disks?host=h9", nil, f.signIn("ROOT")); a.StatusCode != 404 {
		t.Error(a.Status)
	}
	f.hosts, f.last = nil, &topology.Map{Hosts: []topology.Host{{ID: 1, Name: "a1", State: topology.HostUp}}, Disks: []topology.Disk{{Host: 1, Name: "a1/d01", State: topology.DiskUp}}}
	check("/disks", 1, "last map", "1 disk: 1 unknown")
}
