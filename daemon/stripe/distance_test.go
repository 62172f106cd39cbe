package stripe

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// The hosts of a test cluster are in the zones z0, z1 and z2 in turn, and the first three have the copies.
func TestTheNearestCopyIsRead(t *testing.T) {
	for name, c := range map[string]struct {
		local       ashlar.HostID
		gatewayZone string
		offline     bool // the copy in z2 is
		want        int
	}{
		"own copy":            {local: 2, want: 1},
		"a host's zone":       {local: 6, want: 2},
		"a gateway's zone":    {gatewayZone: "z2", want: 2},
		"none in the zone":    {local: 6, offline: true, want: 0},
		"the zone is unknown": {want: 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(t, 12, func(_ *topology.Settings, cfg *Config) { cfg.Local = c.local })
			if c.local == 0 {
				(&Reader{c: k.c}).InZone(func() string { return c.gatewayZone })
			}
			data := randomBytes(1000, 1)
			ext := k.write(t, "k", data)
			synctest.Wait()
			if c.offline {
				k.edit(func(m *topology.Map) { m.Hosts[2].State = topology.HostDown })
			}
			k.mustRead(t, "k", data, 0, len(data), ext)
			for i, d := range k.disks {
				if n := d.reads.Load(); n > 0 != (i == c.want) {
					t.Errorf("%s: %d reads of disk %d", name, n, i)
				}
			}
		})
	}
}

func inZone1(id ashlar.HostID) bool { return id%3 == 2 }

func TestADirectWriteTakesOneRoundTripBetweenZones(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, _ *cluster, g *writingGateway) {
		g.InZone(func() string { return "z1" })
		g.link = func(ctx context.Context, to ashlar.HostID, _ *wire.NewPiece) error {
			if inZone1(to) {
				return nil
			}
			return ashlar.Sleep(ctx, roundTrip)
		}
		for range 12 { // each upload has its own order of hosts
			began := time.Now()
			g.put(t, wire.AckQuorum, make([]byte, testStripe))
			if time.Since(began) != roundTrip {
				t.Fatalf("it took %v", time.Since(began))
			}
		}
	})
}

func TestReportsLeaveAZoneThatFails(t *testing.T) {
	withWriter(t, 12, 8*ashlar.MiB, func(t *testing.T, _ *cluster, g *writingGateway) {
		g.InZone(func() string { return "z1" })
		for write := range ashlar.WriteID(24) {
			d := &directUpload{w: g.Writer, grant: &wire.Grant{Extent: ashlar.Extent{Write: write}}}
			hosts := d.reporters()[:reportHostsMax]
			if !inZone1(hosts[0]) || len(slices.DeleteFunc(slices.Clone(hosts), inZone1)) == 0 {
				t.Errorf("reports go to %v", hosts)
			}
		}
	})
}

func TestAReadIsNotHedgedWhileItsDistanceExplainsItsTime(t *testing.T) {
	const trip = 20 * time.Millisecond
	for name, c := range map[string]struct {
		between time.Duration // the zones
		disk    int
		late    time.Duration
		hedged  bool
	}{
		"a new connection to another zone": {trip, 1, 8 * trip, false},
		"a slow disk in another zone":      {trip, 1, 50 * trip, true},
		"a slow disk in this zone":         {trip, 3, 8 * trip, true},
		"zones without distance":           {0, 1, 8 * trip, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(t, 12)
			data := randomBytes(512*ashlar.KiB, 1)
			ext := k.write(t, "k", data)
			synctest.Wait()
			for i, d := range k.disks {
				if i%3 != 0 {
					d.set(fault{delay: c.between})
				}
			}
			for range hedgeSamples {
				k.mustRead(t, "k", data, 0, len(data), ext)
			}
			k.disks[c.disk].set(fault{delay: c.late})
			k.mustRead(t, "k", data, 0, len(data), ext)
			if hedged := k.disks[8].reads.Load() > 0; hedged != c.hedged { // it has the first parity
				t.Errorf("%s: hedged is %t", name, hedged)
			}
		})
	}
}

// The quick reads of small copies are all in this zone, and most pieces of a stripe in others.
func TestTheSizeOfReadsIsNoDistance(t *testing.T) {
	const transfer = 20 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12)
		small, large := randomBytes(100, 1), randomBytes(2*ashlar.MiB, 2)
		smallExt, largeExt := k.write(t, "small", small), k.write(t, "large", large)
		synctest.Wait()
		for range hedgeSamples {
			k.mustRead(t, "small", small, 0, len(small), smallExt)
		}
		for _, d := range k.disks {
			d.set(fault{delay: transfer})
		}
		for range hedgeSamples {
			k.mustRead(t, "large", large, 0, len(large), largeExt)
		}
		k.disks[1].set(fault{delay: 8 * transfer})
		k.mustRead(t, "large", large, 0, len(large), largeExt)
		if k.disks[8].reads.Load() == 0 { // it has the first parity
			t.Error("a slow disk is not hedged")
		}
	})
}
