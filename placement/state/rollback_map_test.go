package state

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// reportNewerJournal has a shard's leader say that it was rolled back.
func (c *crowdOfHosts) reportNewerJournal(shard ashlar.ShardID) {
	r := c.m.Current().Shards[shard].Replicas
	hb := c.beats[r[0].Host-1]
	hb.Shards = []ShardReport{{
		Shard: shard, Index: 7, Leader: r[0].ID, Voters: []ashlar.ReplicaID{r[0].ID, r[1].ID, r[2].ID},
		Journal: health.Journal{State: health.JournalNewer},
	}}
	c.beat(hb)
	c.m.Tick(c.now)
	c.write()
}

func (c *crowdOfHosts) adopt(saved *topology.Map) *topology.Map {
	if err := c.m.Adopt(c.now, saved); err != nil {
		c.t.Fatal(err)
	}
	c.write()
	return c.m.Current()
}

func TestRolledBackQuorumKeepsRevocationsAndSkipsEpochs(t *testing.T) {
	c := newCrowd(t, 4, 3)
	saved := c.m.Current().Clone()
	saved.Epoch += 100
	saved.Revoked = []topology.Revocation{{Role: "gateway", Name: "stolen", Until: time.Unix(5, 0).UTC()}}
	if m := c.adopt(saved); m.Epoch >= saved.Epoch {
		t.Errorf("epoch %d without a rollback", m.Epoch)
	}
	c.reportNewerJournal(1)
	m := c.adopt(saved)
	if m.Epoch < saved.Epoch+epochGap || !slices.Equal(m.Revoked, saved.Revoked) {
		t.Errorf("epoch %d after %d, revoked %v", m.Epoch, saved.Epoch, m.Revoked)
	}
	if err := c.m.AcceptRollback(c.now, 1, ashlar.NewID()); err != nil {
		t.Fatal(err)
	}
	c.write()
	if c.m.Current().Epoch < m.Epoch+epochGap {
		t.Errorf("epoch %d after an accepted rollback at %d", c.m.Current().Epoch, m.Epoch)
	}
}

func TestForgottenDisksRegisterInAnotherOrder(t *testing.T) {
	c := newCrowd(t, 4, 3)
	a, b := Disk{ID: ashlar.DiskID{2}, Name: "b0/a", Bytes: 20e12}, Disk{ID: ashlar.DiskID{3}, Name: "b0/b", Bytes: 20e12}
	saved, hb := c.m.Current().Clone(), c.beats[0]
	first := topology.DiskNum(len(saved.Disks))
	for _, d := range []Disk{a, b} {
		saved.Disks = append(saved.Disks, topology.Disk{ID: d.ID, Host: hb.Host, Name: d.Name, Bytes: d.Bytes})
	}
	saved.Groups[0].Disks[0], saved.Groups[0].Fills = first, []topology.Fill{{From: first + 1, Since: 1}}
	hb.Disks = []Disk{b, a}
	c.beat(hb)
	c.reportNewerJournal(0)
	m := c.adopt(saved)
	if g := m.Groups[0]; m.Disks[g.Disks[0]].ID != a.ID || len(g.Fills) != 1 || m.Disks[g.Fills[0].From].ID != b.ID || m.Disks[first].ID != b.ID {
		t.Errorf("group %+v on disks %+v", g, m.Disks[first:])
	}
	hb.Disks, hb.Moves = nil, &health.Moves{}
	if !c.beat(hb).NeedFull {
		t.Error("the saved states of the disks count as current")
	}
}
