package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// erasedHost has two disks, and was restarted after the first one had been erased.
type erasedHost struct {
	*disks
	t     *testing.T
	m     *topology.Map
	path  string // of the erased drive; its content is in path+".saved"
	fault atomic.Pointer[driveFault]
}

func newErasedHost(t *testing.T, globbed bool) *erasedHost {
	h := &erasedHost{disks: testDisks(t, 2), t: t}
	h.must(openDisks(t.Context(), h.disks))
	s := h.slots[0]
	s.faults.Clear(time.Now(), s.faults.Stamps()) // that must not forget the drive
	h.path = s.path
	h.m = &topology.Map{
		Hosts: []topology.Host{{ID: 1, Name: "h"}, {ID: 2, Name: "other"}},
		Disks: []topology.Disk{{ID: s.id, Name: s.name, Host: 1}},
	}
	h.disks = h.again(t)
	move(t, h.path, h.path+".saved")
	h.must(blockdev.Create(h.path, testDiskBytes, true))
	h.cfg.ClaimBlank = false
	if globbed {
		h.cfg.Disks = []string{filepath.Join(filepath.Dir(h.path), "*.disk")}
	}
	h.maps = func() *topology.Map { return h.m }
	h.machine.Device = func(_ string, file blockdev.IO) blockdev.IO { return faultyDrive{file, &h.fault} }
	h.must(openDisks(t.Context(), h.disks))
	return h
}

func (h *erasedHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *erasedHost) search() {
	if s := h.slots[0]; s.disk == nil {
		h.seek(h.t.Context(), s, seekEvery)
	}
	h.seekNew(h.t.Context())
}

// want checks the states of the disks that the heartbeat has under the erased disk's name.
func (h *erasedHost) want(when string, states ...diskstate.State) {
	h.t.Helper()
	var got []diskstate.State
	for _, r := range h.report() {
		if r.Name == "h/d01" {
			got = append(got, r.Condition.State)
		}
		if r.Condition.State == diskstate.Overwritten && (!r.Failed || r.Condition.Readable || len(h.unused()) > 0) {
			h.t.Errorf("%s: %+v, unused: %q", when, r, h.unused())
		}
	}
	if !slices.Equal(got, states) {
		h.t.Fatalf("%s: it is %v, want %v", when, got, states)
	}
}

func TestAnErasedDiskIsOverwrittenWhileItsDriveIsThere(t *testing.T) {
	for _, globbed := range []bool{false, true} {
		h := newErasedHost(t, globbed)
		h.want("in the first heartbeat", diskstate.Overwritten)
		for _, c := range []struct {
			name     string
			do, undo func()
		}{
			{"pulled", func() { move(t, h.path, h.path+".x") }, func() { move(t, h.path+".x", h.path) }},
			{"of another size", func() { h.must(os.Truncate(h.path, 2*testDiskBytes)) }, func() { h.must(os.Truncate(h.path, testDiskBytes)) }},
			{"unreadable", func() { h.fault.Store(&driveFault{readsBelow: 1, cause: unix.EIO}) }, func() { h.fault.Store(nil) }},
			{"on another host", func() { h.m.Disks[0].Host = 2 }, func() { h.m.Disks[0].Host = 1 }},
			{"dismissed", func() { h.m.Disks[0].Host = 3 }, func() { h.m.Disks[0].Host = 1 }},
		} {
			when := fmt.Sprintf("%s, globbed %v", c.name, globbed)
			c.do()
			h.search()
			h.want(when)
			c.undo()
			h.search()
			h.want("after "+when, diskstate.Overwritten)
		}
		if _, err := diskmgr.Open(h.path, diskmgr.OpenOptions{}); !ashlar.Is(err, ashlar.NotFound) {
			t.Errorf("the drive is held, or has a label: %v", err)
		}
		move(t, h.path+".saved", h.path)
		h.search()
		h.want("restored", diskstate.Healthy)
	}
}

func TestAnErasedDriveCanBeClaimedAgain(t *testing.T) {
	for _, globbed := range []bool{false, true} {
		h := newErasedHost(t, globbed)
		disk, err := diskmgr.Claim(t.Context(), h.path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: h.cluster}, Name: "h/d01"})
		h.must(err)
		h.must(disk.Close())
		h.search()
		h.want("claimed", diskstate.Healthy)
	}
}
