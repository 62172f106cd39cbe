package state

import (
	"testing"
	"time"

	"ashlar"
)

func TestDiskExchangedDuringARestartIsReplaced(t *testing.T) {
	now := time.Unix(1e9, 0)
	s := New(Config{ExpectHosts: 3}, nil, now)
	for boot := range byte(2) {
		hb := Heartbeat{Name: "a", Zone: "z", Boot: ashlar.BootID{boot + 1}, Full: true, Disks: []Disk{{ID: ashlar.DiskID{boot + 1}, Name: "a/d01"}}}
		if _, err := s.Heartbeat(now.Add(time.Duration(boot)*time.Minute), hb); err != nil {
			t.Fatal(err)
		}
	}
	if m := s.Map(); !Gone(m, 0) || !m.Live(1) || m.Disks[0].Name == m.Disks[1].Name {
		t.Errorf("disks: %+v", m.Disks)
	}
}
