package stripe

import (
	"context"
	"slices"
	"sync"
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

// withDistance gives test a cluster whose other zones are a round trip away, and a function that reads an object of
// 8+4. That returns the disks that it has asked. The disks 0, 3, 6 and 9 are in the reader's zone.
func withDistance(t *testing.T, roundTrip time.Duration, length int, test func(k *cluster, read func() (asked []int))) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12)
		data := randomBytes(length, 1)
		ext := k.write(t, "k", data)
		synctest.Wait()
		for i, d := range k.disks {
			if i%3 != 0 {
				d.set(fault{delay: roundTrip})
			}
		}
		read := func() (asked []int) {
			k.mustRead(t, "k", data, 0, len(data), ext)
			synctest.Wait()
			for i, d := range k.disks {
				if d.reads.Swap(0) > 0 {
					asked = append(asked, i)
				}
			}
			return asked
		}
		for range hedgeSamples {
			read()
		}
		test(k, read)
	})
}

func TestAnOvertakenReadFromAnotherZoneMayFinish(t *testing.T) {
	const trip = 5 * time.Millisecond
	for name, c := range map[string]struct {
		disk    int
		late    time.Duration
		lingers time.Duration // at least
	}{
		"a new connection to another zone": {1, 8 * trip, 2 * trip},
		"a hung disk in another zone":      {1, time.Hour, 20 * trip},
		"a hung disk in this zone":         {3, time.Hour, 0},
	} {
		withDistance(t, trip, 512*ashlar.KiB, func(k *cluster, read func() []int) {
			k.disks[c.disk].set(fault{delay: c.late})
			if asked := read(); len(asked) <= 8 {
				t.Errorf("%s: no hedge: %v", name, asked)
			}
			time.Sleep(c.lingers)
			if lingers := k.mem.Rebuild.Used() > 0; lingers != (c.lingers > 0) {
				t.Errorf("%s: the read continues: %t", name, lingers)
			}
			time.Sleep(lingerMax)
			if k.mem.Rebuild.Used() > 0 {
				t.Errorf("%s: the read does not end", name)
			}
		})
	}
}

func TestNearbyParityIsReadWhileZonesAreFarApart(t *testing.T) {
	data, nearest := []int{0, 1, 2, 3, 4, 5, 6, 7}, []int{0, 1, 2, 3, 4, 5, 6, 9}
	for _, length := range []int{512 * ashlar.KiB, ashlar.MiB - 5000, ashlar.MiB + 1} {
		withDistance(t, farDelay/2, length, func(_ *cluster, read func() []int) {
			if asked := read(); !slices.Equal(asked, data) {
				t.Errorf("%d bytes between close zones: asked %v", length, asked)
			}
		})
		withDistance(t, 2*farDelay, length, func(k *cluster, read func() []int) {
			if asked := read(); !slices.Equal(asked, nearest) {
				t.Errorf("%d bytes between distant zones: asked %v", length, asked)
			}
			for _, d := range k.disks {
				d.set(fault{})
			}
			read()
			if asked := read(); !slices.Equal(asked, data) {
				t.Errorf("%d bytes after the distance has gone: asked %v", length, asked)
			}
		})
	}
}

func TestAReadWithNearbyParitySurvivesFaults(t *testing.T) {
	for _, broken := range []fault{{dead: true}, {corrupt: true}, {hang: true}} {
		for _, disks := range [][]int{{9}, {3}, {1}, {0, 1, 6, 9}} {
			withDistance(t, 2*farDelay, ashlar.MiB-5000, func(k *cluster, read func() []int) {
				for _, i := range disks {
					k.disks[i].set(broken)
				}
				began := time.Now()
				for range 2 * hedgeSaved {
					read()
				}
				if took := time.Since(began); len(disks) == 1 && took >= k.c.cfg.ReadTimeout {
					t.Errorf("with %+v at %v, the reads took %v", broken, disks, took)
				}
			})
		}
	}
}

func TestLongReadsWithNearbyParityHedgeOnlyStragglers(t *testing.T) {
	const trip = 2 * farDelay
	for name, c := range map[string]struct {
		disks  []int
		late   time.Duration
		hedged bool
	}{
		"the other zones are equally late": {[]int{1, 2, 4, 5}, 20 * trip, false},
		"five are late, with the parity":   {[]int{0, 2, 4, 5, 9}, 20 * trip, false},
		"one in another zone is late":      {[]int{1}, 20 * trip, true},
		"the parity is late":               {[]int{9}, 20 * trip, true},
		"all in the other zones hang":      {[]int{1, 2, 4, 5}, 2 * lingerMax, true},
	} {
		withDistance(t, trip, 2*ashlar.MiB, func(k *cluster, read func() []int) {
			for _, i := range c.disks {
				k.disks[i].set(fault{delay: c.late})
			}
			if asked := read(); len(asked) > 8 != c.hedged {
				t.Errorf("%s: asked %v", name, asked)
			}
			time.Sleep(lingerMax) // until overtaken reads have ended
		})
	}
}

// The result of a search may expire between two lookups of a piece. A host that goes offline stands in for that.
func TestNearbyParityIsReadWhereItWasFound(t *testing.T) {
	withDistance(t, 2*farDelay, ashlar.MiB, func(k *cluster, read func() []int) {
		m := k.m.Load()
		offline := sync.OnceFunc(func() { m.Hosts[9].State = topology.HostDown })
		k.c.slow.by[m.Disks[0].ID] = &slow{} // so the clock is read for piece 0, which nearParity checks last
		k.c.slow.now = func() time.Time { offline(); return time.Now() }
		if asked := read(); !slices.Contains(asked, 9) {
			t.Errorf("asked %v", asked)
		}
	})
}
