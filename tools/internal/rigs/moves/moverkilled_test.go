//go:build integration

package moves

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
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestMoverIsKilled empties the disks of a host. Daemons are killed ten times meanwhile,
// and one of the disks dies half way. In the end every piece is at its position, once.
func TestMoverIsKilled(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Members, cfg.Gateways, cfg.OutAfter = 1, 1, 10*time.Second
	clustertest.AttachLoops(t, &cfg)
	p := clustertest.StartMany(t, cfg)
	g := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, g)
	var objects []clustertest.Object
	for i := range 6 {
		objects = append(objects, clustertest.Samples(uint64(60+i), fmt.Sprint("killed", i))...)
	}
	clustertest.PutAll(t, g, objects)
	devtest.AwaitHealthy(t, clustertest.HealBound, p.Status)
	in := clustertest.NewInspector(t, p.Placement())

	if _, err := p.Placement().SetMoveBytes(t.Context(), 8*ashlar.MiB); err != nil {
		t.Fatal(err)
	}
	var drained []topology.DiskNum
	for n, d := range p.Map().Disks {
		if strings.HasPrefix(d.Name, "c1/") {
			drained = append(drained, topology.DiskNum(n))
		}
	}
	if d, epoch, err := p.Placement().Drain(t.Context(), drained, true); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	rng := rand.New(rand.NewPCG(20, 10))
	names := p.HostNames()
	for i := range 10 {
		time.Sleep(time.Second)
		victim := names[rng.IntN(len(names))]
		clustertest.Kill(t, p, victim)
		if i == 4 {
			if left := filling(p); left == 0 {
				t.Error("all was moved before half of the kills: the test proves little")
			}
			if err := p.Fault(context.Background(), dev.KillDisk, "c1/d02"); err != nil {
				t.Logf("kill-disk c1/d02: %v", err) // its host may be the one that was killed
			}
		}
	}
	if _, err := p.Placement().SetMoveBytes(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	devtest.Eventually(t, 2*clustertest.HealBound, func() error {
		if n := filling(p); n > 0 {
			return fmt.Errorf("%d seats are being filled", n)
		}
		for _, n := range drained {
			if used, err := holds(t.Context(), in, p.Map(), n, objects); err != nil || used > 0 {
				return fmt.Errorf("%s has %d pieces left: %v", p.Map().Disks[n].Name, used, err)
			}
		}
		return in.Whole(t.Context(), objects)
	})
	clustertest.CheckAll(t, g, objects, "in the end")
}

// filling counts the positions that are being filled.
func filling(p *dev.Processes) (n int) {
	for _, g := range p.Map().Groups {
		n += len(g.Fills)
	}
	return n
}

// holds counts the pieces of objects that a disk has, 0 for one that does not respond.
func holds(ctx context.Context, in *clustertest.Inspector, m *topology.Map, disk topology.DiskNum, objects []clustertest.Object) (n int, err error) {
	if !m.Live(disk) {
		return 0, nil
	}
	for _, o := range objects {
		stripes, err := in.Locate(ctx, o.Key)
		if err != nil {
			return n, err
		}
		for _, s := range stripes {
			for i := range s.Code.Pieces() {
				if in.AskDisk(ctx, m.Disks[disk].Host, m.Disks[disk].ID, wire.PieceID{Stripe: s.ID, Index: uint8(i)}) == "yes" {
					n++
				}
			}
		}
	}
	return n, nil
}
