package stripe

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func after(d time.Duration) func() { return func() { time.Sleep(d) } }

func atLevel7(m *topology.Map) { m.Level = topology.Level7 }

// The warning comes after the quorum, and the outcome much later.
func TestAWriteWaitsForADiskThatHasWarned(t *testing.T) {
	for name, c := range map[string]struct {
		fault  fault
		pieces int // 0 for a rejection
	}{
		"it compacts in vain": {fault{full: true, gate: after(6 * time.Second)}, 0},
		"it finds space":      {fault{gate: after(6 * time.Second)}, 6},
		"it hangs":            {fault{hang: true}, 5},
	} {
		withFullDisks(t, name, 6, func(t *testing.T, k *cluster) {
			k.edit(atLevel7)
			c.fault.warn = after(lingerMin / 2)
			k.disks[1].set(c.fault)
			got, took, err := k.put(t, wire.AckQuorum, ashlar.MiB)
			if len(got) != c.pieces || ashlar.Is(err, ashlar.Full) != (c.pieces == 0) || (err == nil) == (c.pieces == 0) || took > 2*DefaultStragglerTimeout+lingerMin {
				t.Errorf("after %v: pieces are on %v: %v", took, got, err)
			}
		})
	}
}

func TestAGatewayHeedsAWarning(t *testing.T) {
	withWriter(t, 12, 64*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
		k.edit(atLevel7)
		k.disks[1].set(fault{warn: func() {
			time.Sleep(lingerMin / 2)
			k.disks[1].set(slowly(fault{full: true}))
		}})
		if _, accepted, err := g.try(wire.AckQuorum, testStripe, bytes.NewReader(make([]byte, testStripe))); !accepted || !ashlar.Is(err, ashlar.Full) {
			t.Errorf("accepted %t: %v", accepted, err)
		}
		time.Sleep(time.Minute)
	})
}

func TestVersion6GetsNoUnawaitedPiece(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.edit(func(m *topology.Map) { m.Level = topology.Level6 })
		k.disks[1].set(fault{warn: func() { t.Error("the host would reject the request") }})
		k.write(t, "k", make([]byte, ashlar.MiB))
	})
}

func TestAHostThatReturnedToVersion6GetsItsPiece(t *testing.T) {
	withFullDisks(t, "", 6, func(t *testing.T, k *cluster) {
		k.edit(atLevel7)
		k.disks[1].set(fault{older: true})
		if got, _, err := k.put(t, wire.AckAll, ashlar.MiB); err != nil || len(got) != 6 {
			t.Errorf("pieces are on %v: %v", got, err)
		}
	})
}

// slowFlushes is a device whose flushes take a while.
type slowFlushes struct {
	*simdev.Device
	each time.Duration
}

func (d slowFlushes) Flush() error {
	time.Sleep(d.each)
	return d.Device.Flush()
}

// Six real logs hold 4+2. One is small, and too slow to be awaited. The map never says that it fills.
func TestASlowDiskThatFillsUnannouncedLacksNoAcknowledgedPiece(t *testing.T) {
	const small, objectBytes = 5, 256 * ashlar.KiB
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t, 6)
		atLevel7(r.m)
		dev := slowFlushes{simdev.New(2*format.EndBytes+12*ashlar.MiB, 4096, 1), 200 * time.Millisecond}
		log, err := segment.Open(t.Context(), dev, segment.Options{Disk: r.m.Disks[small].ID, IndexDir: "small", IndexFS: r.indexes, SegmentBytes: ashlar.MiB})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		r.stores[small].Add(r.m.Disks[small].ID, log)
		r.cfg.PieceTimeout = DefaultPieceTimeout
		c := New(r.cfg)
		defer c.Close(context.Background())

		var acknowledged atomic.Int64
		var clients sync.WaitGroup
		for client := range 4 {
			clients.Go(func() {
				for n := 0; ; n++ {
					req := wire.WriteRequest{Key: fmt.Sprint(client, "-", n), Bytes: objectBytes}
					if _, err := c.WriteStripes(t.Context(), req, bytes.NewReader(make([]byte, objectBytes))); err != nil {
						if !ashlar.Is(err, ashlar.Full) {
							t.Error(err)
						}
						return
					}
					acknowledged.Add(1)
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		clients.Wait()
		time.Sleep(time.Minute)
		if u := log.Usage(); u.Records != acknowledged.Load() || u.Used < u.Capacity/2 {
			t.Errorf("%d objects are acknowledged, and the disk has %d pieces in %d of its %d bytes", acknowledged.Load(), u.Records, u.Used, u.Capacity)
		}
	})
}
