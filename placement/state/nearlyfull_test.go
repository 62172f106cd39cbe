package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

func TestTheMapNamesNearlyFullDisks(t *testing.T) {
	c := newServers(t, 3, 2)
	d := &c.beats[0].Disks[0]
	for i, step := range []struct {
		sizeGiB uint64
		freeGiB uint32
		want    bool
	}{{1024, 17, false}, {1024, 16, true}, {1024, 20, true}, {1024, 21, false}, {16, 5, false}, {16, 4, true}, {16, 0, true}, {16, 6, false}} {
		d.Bytes, d.Room = step.sizeGiB*ashlar.GiB, health.DiskRoom{Segments: step.freeGiB, SegmentBytes: ashlar.GiB}
		c.pass(time.Second)
		for _, known := range c.m().Disks {
			if known.NearlyFull != (step.want && known.ID == d.ID) {
				t.Errorf("step %d: %s is nearly full: %t", i, known.Name, known.NearlyFull)
			}
		}
	}
}

func TestTheMapNamesFullDisks(t *testing.T) {
	c := newServers(t, 3, 2)
	d := &c.beats[0].Disks[0]
	for i, step := range []struct {
		free uint32
		want bool
	}{{1, false}, {0, true}, {1, true}, {2, false}, {1, false}} {
		d.Bytes, d.Room = 1024*ashlar.GiB, health.DiskRoom{Segments: step.free, SegmentBytes: ashlar.GiB}
		c.pass(time.Second)
		if _, n := c.m().DiskByID(d.ID); c.m().StaysFull(n) != step.want {
			t.Errorf("step %d: it is full: %t", i, !step.want)
		}
	}
}

func TestAFailedDiskStaysFullOnlyWhileItIsIndexing(t *testing.T) {
	c := newServers(t, 3, 2)
	full, other := c.beats[0].Disks[0], c.beats[0].Disks[1]
	full.Room = health.DiskRoom{SegmentBytes: ashlar.GiB}
	dead := Disk{ID: full.ID, Name: full.Name, Failed: true}
	indexing := Disk{ID: full.ID, Name: full.Name, Failed: true, Indexing: true}
	for i, step := range []struct {
		reports []Disk
		want    bool
	}{
		{[]Disk{full, other}, true}, {[]Disk{indexing, other}, true}, {[]Disk{other}, false},
		{[]Disk{indexing, other}, true}, {[]Disk{dead, other}, false},
	} {
		c.beats[0].Disks, c.beats[0].Full = step.reports, true
		c.pass(time.Second)
		if _, n := c.m().DiskByID(full.ID); c.m().StaysFull(n) != step.want {
			t.Errorf("step %d: it is full: %t", i, !step.want)
		}
	}
}

func TestTheMapNamesTheDrivesOfADisk(t *testing.T) {
	c := newServers(t, 3, 2)
	d := &c.beats[0].Disks[0]
	d.Drive.Below = "sda"
	c.pass(time.Second)
	if known, _ := c.m().DiskByID(d.ID); known.Drives != "sda" {
		t.Errorf("it is on %q", known.Drives)
	}
}
