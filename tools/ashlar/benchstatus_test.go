package main

import (
	"testing"
	"time"

	"ashlar/tools/internal/cluster/statusbench"
)

func TestStatusBench(t *testing.T) {
	for _, o := range []statusbench.Options{{Hosts: 2, DisksPerHost: 4, Duration: 1}, {Hosts: 3, DisksPerHost: 61, Duration: 1}, {Hosts: 3, DisksPerHost: 4}} {
		if _, err := statusbench.Run(t.Context(), o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
	if testing.Short() {
		t.Skip("takes over a second")
	}
	r, err := statusbench.Run(t.Context(), statusbench.Options{Hosts: 3, DisksPerHost: 4, Duration: time.Millisecond})
	if err != nil || r.Disks != 12 || r.Requests == 0 || r.Median <= 0 {
		t.Errorf("%+v, %v", r, err)
	}
}
