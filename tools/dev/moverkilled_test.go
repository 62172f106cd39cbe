package dev

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/tools/dev/devtest"
)

// TestMoverIsKilled empties the disks of a host. Daemons are killed ten times meanwhile,
// and one of the disks dies half way. In the end every piece is at its seat, once.
func TestMoverIsKilled(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Members, cfg.Gateways, cfg.OutAfter = 1, 1, 10*time.Second
	attachLoops(t, &cfg)
	p := startMany(t, cfg)
	g := s3Client(t, p.S3(), cfg)
	makeBucket(t, g)
	var objects []object
	for i := range 6 {
		objects = append(objects, samples(uint64(60+i), fmt.Sprint("killed", i))...)
	}
	putAll(t, g, objects)
	devtest.AwaitHealthy(t, healBound, p.Status)
	in := newInspector(t, p.place)

	if _, err := p.place.SetMoveBytes(t.Context(), 8*ashlar.MiB); err != nil {
		t.Fatal(err)
	}
	var drained []topology.DiskNum
	for n, d := range p.Map().Disks {
		if strings.HasPrefix(d.Name, "c1/") {
			drained = append(drained, topology.DiskNum(n))
		}
	}
	if d, epoch, err := p.place.Drain(t.Context(), drained, true); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	rng := rand.New(rand.NewPCG(20, 10))
	names := p.HostNames()
	for i := range 10 {
		time.Sleep(time.Second)
		victim := names[rng.IntN(len(names))]
		p.Kill(victim)
		if i == 4 {
			if left := p.filling(); left == 0 {
				t.Error("all was moved before half of the kills: the test proves little")
			}
			if err := p.Fault(context.Background(), KillDisk, "c1/d02"); err != nil {
				t.Logf("kill-disk c1/d02: %v", err) // its host may be the one that was killed
			}
		}
	}
	if _, err := p.place.SetMoveBytes(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, 2*healBound, func() error {
		if n := p.filling(); n > 0 {
			return fmt.Errorf("%d seats are being filled", n)
		}
		for _, n := range drained {
			if used, err := in.holds(t.Context(), p.Map(), n, objects); err != nil || used > 0 {
				return fmt.Errorf("%s has %d pieces left: %v", p.Map().Disks[n].Name, used, err)
			}
		}
		return in.whole(t.Context(), objects)
	})
	checkAll(t, g, objects, "in the end")
}

// filling counts the seats that are being filled.
func (p *Processes) filling() (n int) {
	for _, g := range p.Map().Groups {
		n += len(g.Fills)
	}
	return n
}

// holds counts the pieces of objects that a disk has, 0 for one that does not answer.
func (in *inspector) holds(ctx context.Context, m *topology.Map, disk topology.DiskNum, objects []object) (n int, err error) {
	if !m.Live(disk) {
		return 0, nil
	}
	for _, o := range objects {
		stripes, err := in.locate(ctx, o.key)
		if err != nil {
			return n, err
		}
		for _, s := range stripes {
			for i := range s.Code.Pieces() {
				if in.askDisk(ctx, m.Disks[disk].Host, m.Disks[disk].ID, wire.PieceID{Stripe: s.ID, Index: uint8(i)}) == "yes" {
					n++
				}
			}
		}
	}
	return n, nil
}
