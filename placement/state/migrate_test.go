package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// oldMap returns the crew's map with a level, and with work for each migration. The last host uses the
// certificate of a removed one, which the map does not know.
func (c *crew) oldMap(level topology.Level) *topology.Map {
	m := c.m().Clone()
	m.Level, m.LevelSince, m.PartitionsMove, m.Settings.WideCells = level, 0, false, false
	m.Shards[0].Starting, m.Shards[0].Moved = false, 0
	for i := range m.Hosts {
		m.Hosts[i].Level = level
	}
	for i, name := range []string{"gone/d01", "gone/d02", "shared/d01", "renamed/d01" + replacedMark} {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{99, byte(i)}, Host: 99, Name: name, State: topology.DiskOut})
	}
	c.beats[5].Certified = "shared"
	return m
}

// doneSteps returns the numbers of the migrations whose work a map has.
func doneSteps(m *topology.Map) (done []int) {
	for i, is := range []bool{m.Shards[0].Existed(), len(m.Revoked) > 0, m.PartitionsMove, m.Settings.WideCells} {
		if is {
			done = append(done, i+1)
		}
	}
	return done
}

// The leader is killed before it has stored each level, and after half of the hosts have started.
func TestSteps1To4SurviveKills(t *testing.T) {
	for level := range topology.LevelMin {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			c := newCrew(t)
			want := func(when string, m *topology.Map, level topology.Level, steps ...int) {
				t.Helper()
				if m == nil || m.Level != level || !slices.Equal(doneSteps(m), steps) {
					t.Fatalf("%s: %+v, want level %d after the steps %v", when, m, level, steps)
				}
			}
			old := c.oldMap(level)
			killed := New(c.cfg, old, c.now)
			want("the first map", killed.Pending(), topology.Level6, 1)
			want("what the kill leaves", killed.Current(), level)

			c.s, c.offline = New(c.cfg, killed.Current(), c.now), map[int]bool{3: true, 4: true, 5: true}
			c.passAtLevel(30*time.Second, topology.Level7, true)
			want("with half of the hosts", c.s.Current(), topology.Level6, 1)
			if c.m().LevelSince <= old.Epoch {
				t.Error("an index from before the upgrade would count as complete")
			}

			c.s, c.offline = New(c.cfg, c.s.Current(), c.now), nil
			c.passAtLevel(10*time.Second, topology.Level7, false)
			c.s.HearLevel(c.now, topology.Level7, true)
			want("the map that completes the upgrade", c.m(), topology.Level7, 1, 2, 3, 4)
			want("what a kill leaves of it", c.s.Current(), topology.Level6, 1)

			c.s = New(c.cfg, c.s.Current(), c.now)
			c.passAtLevel(10*time.Second, topology.Level7, true)
			want("at the end", c.s.Current(), topology.Level7, 1, 2, 3, 4)
			if got := revokedNames(c.m()); !slices.Equal(got, []string{"gone"}) {
				t.Errorf("revoked %v", got)
			}

			undone := c.s.Current().Clone()
			undone.Shards[0].Moved, undone.Revoked, undone.PartitionsMove, undone.Settings.WideCells = 0, nil, false, false
			c.s = New(c.cfg, undone, c.now)
			c.passAtLevel(10*time.Second, topology.Level7, true)
			want("the steps run once", c.m(), topology.Level7)
		})
	}
}

func TestTheMapOfAnOldBackupIsMigratedBeforeItIsStored(t *testing.T) {
	c := newCrew(t)
	s := New(c.cfg, nil, c.now)
	c.must(s.Restore(c.now, c.now, ashlar.ID{1}, ashlar.ID{2}, c.oldMap(0)))
	if m := s.Pending(); m == nil || m.AwaitsMigration() || m.LevelSince != m.Epoch {
		t.Errorf("%+v", m)
	}
}
