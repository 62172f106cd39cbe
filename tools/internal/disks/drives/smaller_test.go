package drives

import (
	"fmt"
	"strings"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/probe"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestWhatASmallerDriveCosts(t *testing.T) {
	const full = 1000 * ashlar.GiB
	for _, c := range []struct {
		disks           int
		usedGiB, newGiB int64
		asks, rejects   bool
		says            string
	}{
		{6, 900, 1000, false, false, ""},
		{6, 900, 2000, false, false, ""},
		{6, 900, 999, false, false, "is smaller"},
		{6, 400, 500, true, false, "about 3.8 TiB, then 1.9 TiB"},
		{6, 600, 500, true, true, "600.0 GiB of the stored"},
		{12, 600, 500, true, false, "is smaller"}, // the others take more
	} {
		m := &topology.Map{Hosts: []topology.Host{{ID: 1, Name: "b1", Zone: "b"}}, Shards: []topology.Shard{{}}, Groups: make([]topology.Group, 32),
			Settings: topology.Settings{Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: 16 * ashlar.MiB, GroupBits: 5}}
		hosts := []health.Host{{}}
		for i := range c.disks {
			id := ashlar.DiskID{byte(i + 1)}
			m.Disks = append(m.Disks, topology.Disk{ID: id, Host: 1, Name: fmt.Sprint(i), Bytes: sizeOn(full).bytes})
			hosts[0].Disks = append(hosts[0].Disks, health.Disk{ID: id, UsedBytes: uint64(c.usedGiB * ashlar.GiB)})
		}
		for i := range 6 * len(m.Groups) {
			m.Groups[i/6].Disks = append(m.Groups[i/6].Disks, topology.DiskNum(i%c.disks))
		}
		m.Disks[1].State = topology.DiskOut
		var out strings.Builder
		claim := Claim{Host: Host{Out: &out}}
		asks, err := claim.checkSize(m, hosts, 1, diskmgr.Found{Device: probe.Device{Bytes: c.newGiB * ashlar.GiB}})
		if asks != c.asks || (err != nil) != c.rejects || !strings.Contains(out.String(), c.says) || c.says == "" && out.Len() > 0 {
			t.Errorf("%+v: asks %t, %v\n%s", c, asks, err, &out)
		}
	}
}
