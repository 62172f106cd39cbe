package operate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

func serversWithHardDisks(t *testing.T, hosts, disks int, code ashlar.Code) *topology.Map {
	m := &topology.Map{Settings: topology.Settings{
		Large: code, Small: ashlar.Code{K: 1, M: 2}, SmallMax: ashlar.MiB, StripeBytes: 16 * ashlar.MiB,
	}}
	for h := range hosts {
		id := ashlar.HostID(h + 1)
		m.Hosts = append(m.Hosts, topology.Host{ID: id, Zone: "a", Rack: fmt.Sprint(h)})
		for d := range disks {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(id), byte(d)}, Host: id, Bytes: 20e12})
		}
	}
	table, err := layout.Build(layout.Disks(m), layout.GroupsFor(len(m.Disks), code.Pieces()), code.Pieces(), 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, disks := range table {
		m.Groups = append(m.Groups, topology.Group{Disks: disks})
	}
	return m
}

func TestSizingPageHasTheCalculatedRebuildTimes(t *testing.T) {
	page, err := os.ReadFile("../../docs/start/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		hosts, disks int
		code         ashlar.Code
	}{{1, 6, ashlar.Code{K: 4, M: 2}}, {3, 6, ashlar.Code{K: 4, M: 2}}, {12, 12, ashlar.Code{K: 8, M: 4}}} {
		m := serversWithHardDisks(t, c.hosts, c.disks, c.code)
		row := fmt.Sprintf("| %d | %d | %v |", c.hosts, c.disks, c.code)
		for _, stored := range []health.Capacity{{}, {UsedBytes: piecesMin * 64 * ashlar.KiB, Pieces: piecesMin}} {
			rate, _ := computedRate(m, meanPieceBytes(m, stored), nil)
			row += fmt.Sprintf(" %.0f hours |", 20e12/float64(rate)/3600)
		}
		if !strings.Contains(string(page), row) {
			t.Errorf("the page lacks the row %s", row)
		}
	}
}
