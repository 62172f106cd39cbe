package state

import (
	"testing"
	"time"

	"ashlar"
)

func TestGroupsFollowTheDisks(t *testing.T) {
	c := newCrew(t)
	want := func(when string, groups int) {
		t.Helper()
		c.pass(5 * time.Second)
		if len(c.m().Groups) != groups || 1<<c.m().Settings.GroupBits != groups {
			t.Fatalf("%s: %d groups, want %d", when, len(c.m().Groups), groups)
		}
	}
	want("the configuration fixes them", 32)
	c.cfg.GroupsMax = 1024
	c.s = New(c.cfg, nil, c.now)
	want("18 disks of a new cluster", 512)
	if c.m().Groups[0].Disks[0] == c.m().Groups[1].Disks[0] && c.m().Groups[2].Disks[1] == c.m().Groups[3].Disks[1] {
		t.Error("the table was doubled, not laid out")
	}
	for h := range c.beats {
		for d := range 9 {
			c.beats[h].Disks = append(c.beats[h].Disks, Disk{ID: ashlar.DiskID{byte(h + 1), byte(10 + d)}, Name: c.beats[h].Name + string(rune('A'+d)), Bytes: 1 << 40})
		}
	}
	want("72 disks, and a limit", 1024)
}
