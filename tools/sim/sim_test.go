package sim

import (
	"math"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
)

func small() Cluster {
	return Cluster{Zones: 3, Racks: 6, Hosts: 12, Disks: 96, Sizes: []int64{4e12, 8e12}, Groups: 1024, Large: ashlar.Code{K: 4, M: 2}}
}

func TestPlacement(t *testing.T) {
	rates := Rates{Disk: 50e6, Host: 1e9}
	r, err := Placement(small(), 0.5, rates)
	if err != nil {
		t.Fatal(err)
	}
	if r.Hosts != 12 || r.Disks != 96 || r.Groups != 1024 || r.MapBytes < 10_000 || r.Table.Breaches != 0 || r.Table.Fullest < 1 || r.Table.Fullest > 1.1 {
		t.Errorf("%+v", r)
	}
	if r.SeatBytes < 20 || r.SeatBytes > 200 {
		t.Errorf("one seat changes %d bytes of the map", r.SeatBytes)
	}
	if len(r.Changes) != len(events) {
		t.Fatalf("%d changes", len(r.Changes))
	}
	for _, c := range r.Changes {
		if c.Moved == 0 || c.Least == 0 || c.Moved < c.Least || c.Breaches > 0 || c.Fullest > 2 {
			t.Errorf("%+v", c)
		}
		// Half of 576 TB lies in 6144 positions.
		if want := int64(c.Moved) * 46875000000; c.Bytes != want {
			t.Errorf("%s: %d bytes, want %d", c.What, c.Bytes, want)
		}
	}
	// Twice the rates, half the time.
	fast, err := Placement(small(), 0.5, Rates{Disk: 2 * rates.Disk, Host: 2 * rates.Host})
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range fast.Changes {
		if d := c.Took - r.Changes[i].Took/2; d.Abs() > time.Second {
			t.Errorf("%s: %v at twice the rates, %v before", c.What, c.Took, r.Changes[i].Took)
		}
	}
}

func TestRejected(t *testing.T) {
	for name, change := range map[string]func(*Cluster){
		"no zone": func(c *Cluster) { c.Zones = 0 }, "more racks than hosts": func(c *Cluster) { c.Racks = 13 },
		"more hosts than disks": func(c *Cluster) { c.Hosts = 97 }, "no size": func(c *Cluster) { c.Sizes = nil },
		"groups": func(c *Cluster) { c.Groups = 1000 }, "too many groups": func(c *Cluster) { c.Groups = 2 * groupsMax },
		"too few disks": func(c *Cluster) { c.Large = ashlar.Code{K: 90, M: 10} },
	} {
		c := small()
		change(&c)
		if r, err := Placement(c, 0.5, Rates{Disk: 1, Host: 1}); err == nil {
			t.Errorf("%s: %+v", name, r)
		}
	}
	if _, err := Placement(small(), 2, Rates{Disk: 1, Host: 1}); err == nil {
		t.Error("a cluster that is filled twice")
	}
}

// TestOneDiskAmongMany: the share of a new disk is less than a position of each other one.
func TestOneDiskAmongMany(t *testing.T) {
	integrationtest.Slow(t, "computes for seconds")
	c := Cluster{Zones: 3, Racks: 9, Hosts: 90, Disks: 1800, Sizes: []int64{16e12}, Groups: 8192, Large: ashlar.Code{K: 8, M: 4}}
	r, err := Placement(c, 0.5, Rates{Disk: 50e6, Host: 1e9})
	if err != nil {
		t.Fatal(err)
	}
	const positions = 8192 * 12 / 1800
	for _, got := range r.Changes {
		if got.What == "a disk is added" && (got.Moved < positions-2 || got.Moved > positions+2 || got.Breaches > 0) {
			t.Errorf("%+v: want about %d seats", got, positions)
		}
	}
}

// TestRebuildTime: a lost disk is rebuilt onto one disk for each of its positions, which writes
// every byte, unless the survivors' hosts run out of budget first.
func TestRebuildTime(t *testing.T) {
	c := Cluster{Zones: 3, Racks: 9, Hosts: 36, Disks: 360, Sizes: []int64{12e12}, Groups: 32, Large: ashlar.Code{K: 8, M: 4}}
	lose := func(rates Rates) (Change, float64) {
		r, err := Placement(c, 1, rates)
		if err != nil {
			t.Fatal(err)
		}
		lost := r.Changes[0]
		return lost, float64(lost.Bytes) / float64(lost.Moved) / lost.Took.Seconds()
	}
	if lost, rate := lose(Rates{Disk: 100e6, Host: 1e9}); lost.Limit != "disk" || math.Abs(rate-100e6) > 1e3 {
		t.Errorf("%.0f bytes a second for each position: %+v", rate, lost)
	}
	// Eleven hosts of ten disks spend nine bytes for each one rebuilt; one may have two shares.
	if lost, rate := lose(Rates{Disk: 100e6, Host: 1e9, Budget: 1e6}); lost.Limit != "budget" || rate > 12.223e6 || rate < 6.111e6 {
		t.Errorf("%.0f bytes a second for each position: %+v", rate, lost)
	}
}
