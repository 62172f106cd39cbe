package setup

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/diskmgr/probe"
)

// Two partitions stand in for the namespaces of an NVMe drive, which setup lists as devices.
func TestOneDriveIsOneDisk(t *testing.T) {
	divided, _ := looptest.Device(t, 64*ashlar.MiB, 512)
	whole, _ := looptest.Device(t, 64*ashlar.MiB, 512)
	const sectors = 16 * ashlar.MiB / 512
	for _, n := range []int{1, 2} {
		if out, err := exec.Command("addpart", divided, fmt.Sprint(n), fmt.Sprint(n*sectors), fmt.Sprint(sectors)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	first, second := divided+"p1", divided+"p2"
	for _, c := range []struct {
		first       diskmgr.State
		named, want string
	}{
		{diskmgr.Blank, "", first + " " + whole},
		{diskmgr.Blank, second, second},
		{diskmgr.Blank, first + " " + second, "rejected"},
		{diskmgr.Ours, "", whole},
		{diskmgr.Ours, second, "rejected"},
	} {
		machine := &Machine{Devices: func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error) {
			return []diskmgr.Found{{State: c.first, Device: probe.Device{Path: first}},
				{State: diskmgr.Blank, Device: probe.Device{Path: second}}, {State: diskmgr.Blank, Device: probe.Device{Path: whole}}}, nil
		}}
		var table strings.Builder
		r := &Installer{Machine: machine, Options: Options{Disks: strings.Fields(c.named)}, Out: &table, Record: &Record{}}
		_, err := r.ChooseDisks(t.Context(), ashlar.ClusterID(ashlar.NewID()))
		var chosen []string
		for _, d := range r.Record.Unclaimed {
			chosen = append(chosen, d.Path)
		}
		if ashlar.Is(err, ashlar.Denied) && strings.Contains(err.Error(), "on one drive") {
			chosen, err = []string{"rejected"}, nil
		}
		if got := strings.Join(chosen, " "); got != c.want || err != nil {
			t.Errorf("%+v: %s, %v\n%s", c, got, err, &table)
		}
	}
}
