package orphan

import (
	"context"
	"errors"
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestWhatAnOfflinePartMayNameIsSpared(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		host   topology.Host
		disk   topology.Disk
		spared bool
	}{
		"all online":    {topology.Host{}, topology.Disk{Host: 1}, false},
		"host down":     {topology.Host{State: topology.HostDown}, topology.Disk{Host: 1}, true},
		"host out":      {topology.Host{State: topology.HostOut}, topology.Disk{Host: 1}, true},
		"host lost":     {topology.Host{State: topology.HostOut, Lost: true}, topology.Disk{Host: 1, State: topology.DiskOut}, false},
		"disk failed":   {topology.Host{}, topology.Disk{Host: 1, State: topology.DiskFailed}, true},
		"disk out":      {topology.Host{}, topology.Disk{Host: 1, State: topology.DiskOut}, true},
		"disk replaced": {topology.Host{}, topology.Disk{State: topology.DiskOut}, false},
	} {
		for _, betweenLooks := range []bool{false, true} {
			r := newRig()
			test.host.ID, test.host.Since, test.disk.Since = 1, r.now.Add(-10*day), r.now.Add(-10*day)
			m, offline := &topology.Map{}, &topology.Map{Hosts: []topology.Host{test.host}, Disks: []topology.Disk{test.disk}}
			r.cfg.Maps = func() *topology.Map { return m }
			if !betweenLooks {
				m = offline
			}
			r.seen(t, 1, 11*day)
			later := r.seen(t, 2, 5*day)
			m = offline
			r.later(t, 2*DefaultConfirm)
			if spared := len(r.deleted) == 1 && r.deleted[0] == later; spared != test.spared || !spared && len(r.deleted) != 2 {
				t.Errorf("%s, between the looks %t: freed %v", name, betweenLooks, r.deleted)
			}
		}
	}
}

func TestNothingIsFreedBeforeTheDisksAreCompared(t *testing.T) {
	r, m, pending := newRig(), &topology.Map{}, errors.New("not compared")
	r.cfg.Maps = func() *topology.Map { return m }
	r.cfg.Compared = func(context.Context, *topology.Map) error { return pending }
	r.seen(t, 1, 2*DefaultGrace)
	r.later(t, 2*DefaultConfirm)
	if len(r.deleted) != 0 {
		t.Errorf("before the comparison: freed %v", r.deleted)
	}
	pending = nil
	r.later(t, time.Minute)
	if len(r.deleted) != 1 {
		t.Errorf("after the comparison: freed %v", r.deleted)
	}
}
