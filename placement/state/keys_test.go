package state

import (
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

var testNames = strings.Repeat("n", topology.NamesKeyBytes)

func upgradedCrew(t *testing.T) *crew {
	c := newCrew(t)
	c.beats[0].Service.Level = topology.Level6
	c.pass(time.Second)
	if err := c.s.SetDiskKeys(c.now, 0, "first", testNames); !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatalf("beside older hosts: %v", err)
	}
	for i := range c.beats {
		c.beats[i].Service.Level = topology.Level7
	}
	c.s.HearLevel(c.now, topology.Level7, true)
	c.pass(time.Second)
	return c
}

func (c *crew) storeKeys(hosts ...int) {
	for _, h := range hosts {
		c.beats[h].Keys = topology.DiskKeys{Version: c.m().Keys.Version, Stored: c.m().Keys.Version}
	}
	c.pass(time.Second)
}

func TestNamesAreHiddenOnceAllDisksHaveTheKeys(t *testing.T) {
	c := upgradedCrew(t)
	for range 2 { // the first reply may be lost
		if err := c.s.SetDiskKeys(c.now, 0, "first", testNames); err != nil {
			t.Fatal(err)
		}
	}
	c.storeKeys(0, 1, 2, 3, 4)
	if c.m().Keys.Current() || c.m().HidesNames() || c.m().Stored.LevelMin() == topology.Level7 {
		t.Fatal("an online host lacks the keys, but they count as stored")
	}
	c.offline[5] = true
	c.pass(5 * time.Second)
	if !c.m().Keys.Current() || !c.m().HidesNames() || c.m().Stored.LevelMin() != topology.Level7 || c.m().Stored.HostLevelMin() != topology.Level7 {
		t.Fatalf("an offline host holds the keys back, or version 6 is not ruled out: %+v", c.m().Keys)
	}
	first := c.m().Keys.Version
	for name, err := range map[string]error{
		"an earlier version": c.s.SetDiskKeys(c.now, 0, "second", testNames),
		"another names key":  c.s.SetDiskKeys(c.now, first, "second", strings.Repeat("x", topology.NamesKeyBytes)),
	} {
		if !ashlar.Is(err, ashlar.Stale) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := c.s.SetDiskKeys(c.now.Add(-time.Hour), first, "second", testNames); err != nil || c.m().Keys.Version <= first || c.m().Keys.Current() || !c.m().HidesNames() {
		t.Errorf("a change after the clock went back: %+v, %v", c.m().Keys, err)
	}
}

func TestAnOlderMapTakesTheKeysOfTheDisks(t *testing.T) {
	c := upgradedCrew(t)
	c.s = New(c.cfg, c.s.Current(), c.now)
	if err := c.s.SetDiskKeys(c.now, 0, "other", testNames); !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatalf("before the hosts have reported: %v", err)
	}
	c.beats[2].Keys = topology.DiskKeys{Version: 7, Stored: 7} // its own map still has them
	c.pass(time.Second)
	if err := c.s.SetDiskKeys(c.now, 0, "other", testNames); !ashlar.Is(err, ashlar.Unavailable) {
		t.Fatalf("while a host has newer keys: %v", err)
	}
	c.beats[2].Keys = topology.DiskKeys{Version: 7, Sealed: "newer", Stored: 7}
	c.pass(time.Second)
	if err := c.s.SetDiskKeys(c.now, 0, "other", testNames); !ashlar.Is(err, ashlar.Stale) || c.m().Keys.Sealed != "newer" {
		t.Fatalf("the keys of the disks were replaced: %v", err)
	}
	c.storeKeys(0, 1, 3, 4, 5)
	if c.m().HidesNames() {
		t.Fatal("names are hidden without their key")
	}
	if err := c.s.SetDiskKeys(c.now, 7, "newer", testNames); err != nil || !c.m().HidesNames() || c.m().Keys.Version != 7 {
		t.Errorf("after a gateway has opened them: %+v, %v", c.m().Keys, err)
	}
}

func TestARestoreOfVersion6GetsTheNamesKeyBeforeItServes(t *testing.T) {
	c := newCrew(t)
	saved, backup := c.m().Clone(), ashlar.NewID()
	s := New(c.cfg, nil, c.now)
	for _, hidden := range []bool{false, true} {
		if hidden {
			saved.Keys.Names, saved.Stored = testNames, topology.StoresHiddenNames
		}
		if err := s.Restore(c.now, c.now, backup, backup, saved); err != nil || s.Map().HidesNames() != hidden {
			t.Fatalf("want hidden names: %v; got %+v, %v", hidden, s.Map().Keys, err)
		}
	}
}
