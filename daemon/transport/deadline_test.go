package transport

import (
	"testing"

	"ashlar"
)

func TestWaitingForADiskIsNoSlowLink(t *testing.T) {
	var bad int
	p := Host{Seen: func(timely bool) {
		if !timely {
			bad++
		}
	}}
	repair := ashlar.WithIOClass(t.Context(), ashlar.IORepair)
	p.seenCall(repair, 2*lagMin, 4096, nil)
	if bad != 0 {
		t.Error("a repair that waited behind clients counts against the host")
	}
	p.seenCall(repair, 2*lagMin, 4096, errTorn)
	p.seenCall(t.Context(), 2*lagMin, 4096, nil)
	if bad != 2 {
		t.Errorf("of a failed repair and a late client, %d count against the host", bad)
	}
}
