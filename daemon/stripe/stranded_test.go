package stripe

import (
	"bytes"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func (k *cluster) mapSaysFull(disks ...int) {
	k.edit(func(m *topology.Map) {
		for _, n := range disks {
			m.Disks[n].NearlyFull, m.Disks[n].Full = true, true
		}
	})
}

// Disk 1 is full and silent. Of nine disks, only disk 7 suits its piece.
func TestAWriteLeavesNoPieceToAFullDiskThatDoesNotRespond(t *testing.T) {
	host := func(state topology.HostState, hosts ...int) func(*topology.Map) {
		return func(m *topology.Map) {
			for _, n := range hosts {
				m.Hosts[n].State = state
			}
		}
	}
	for name, c := range map[string]struct {
		disks    int
		fault    fault
		edit     func(*topology.Map)
		accepted bool
	}{
		"it hangs":                {6, fault{hang: true}, nil, false},
		"it is unreachable":       {6, fault{dead: true}, nil, false},
		"it is offline":           {6, fault{}, host(topology.HostDown, 1), false},
		"it is marked out":        {6, fault{}, host(topology.HostOut, 1), true},
		"it has failed":           {6, fault{}, func(m *topology.Map) { m.Disks[1].State = topology.DiskFailed }, true},
		"it is indexing":          {6, fault{}, func(m *topology.Map) { m.Disks[1].State, m.Disks[1].Indexing = topology.DiskFailed, true }, false},
		"a failed one has none":   {9, fault{hang: true}, func(m *topology.Map) { m.Disks[7].State, m.Disks[7].Full = topology.DiskFailed, true }, false},
		"another disk has space":  {9, fault{hang: true}, nil, true},
		"an offline one has":      {9, fault{}, host(topology.HostDown, 1, 7), true},
		"the other disk has none": {9, fault{hang: true}, func(m *topology.Map) { m.Disks[7].Full = true }, false},
	} {
		withFullDisks(t, name, c.disks, func(t *testing.T, k *cluster) {
			k.mapSaysFull(1)
			k.disks[1].set(c.fault)
			if c.edit != nil {
				k.edit(c.edit)
			}
			for attempt := range 2 { // the disk is overdue at the second
				got, took, err := k.put(t, wire.AckQuorum, ashlar.MiB)
				if c.accepted && err != nil || !c.accepted && (!ashlar.Is(err, ashlar.Full) || len(got) > 0) || took > 2*DefaultStragglerTimeout {
					t.Errorf("attempt %d, after %v: pieces are on %v: %v", attempt, took, got, err)
				}
			}
		})
	}
}

func TestAWriterKnowsAFullDiskByItsLastResponse(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		for i, step := range []struct {
			fault    fault
			accepted bool
		}{{fault{full: true}, false}, {fault{hang: true}, false}, {slowly(fault{}), true}, {fault{hang: true}, true}} {
			k.disks[1].set(step.fault)
			if got, _, err := k.put(t, wire.AckQuorum, ashlar.MiB); (err == nil) != step.accepted {
				t.Errorf("write %d: pieces are on %v: %v", i, got, err)
			}
		}
	})
}

func TestAGatewayLeavesNoPieceToAFullDiskThatDoesNotRespond(t *testing.T) {
	withWriter(t, 12, 64*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.mapSaysFull(1)
		k.disks[1].set(fault{hang: true})
		if _, accepted, err := g.try(wire.AckQuorum, testStripe, bytes.NewReader(make([]byte, testStripe))); !accepted || !ashlar.Is(err, ashlar.Full) {
			t.Errorf("accepted %t: %v", accepted, err)
		}
		time.Sleep(time.Minute)
	})
}
