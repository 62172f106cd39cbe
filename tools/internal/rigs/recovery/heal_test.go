//go:build integration

package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestDisksDieForGood loses three disks, one after the other, and then a host. Nobody does
// anything about it: after each loss all pieces are on other disks. Without that the third
// disk takes objects with it.
func TestDisksDieForGood(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Members, cfg.OutAfter = 1, 10*time.Second
	clustertest.AttachLoops(t, &cfg)
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.ManySamples(racetest.Scaled(4, 1), "heal")
	clustertest.PutAll(t, g, objects)
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	in := clustertest.Inspect(c)
	victims := in.DisksOf(t, objects[len(objects)-1].Key)[:3] // of one group
	for _, v := range victims {
		if err := c.Fault(t.Context(), dev.KillDisk, v); err != nil {
			t.Fatal(err)
		}
		clustertest.AwaitWhole(t, c, in, objects, v+" died")
		clustertest.CheckAll(t, g, objects[:9], v+" died")
	}
	if len(cfg.Devices) == 0 { // ashlar dev replaces files only
		if err := c.Fault(t.Context(), dev.ReplaceDisk, victims[0]); err != nil {
			t.Fatal(err)
		}
		if in.SeatsOf(victims[0]) == 0 {
			t.Errorf("the command has ended, and the new %s is in no placement group", victims[0])
		}
		clustertest.AwaitWhole(t, c, in, objects, victims[0]+" was replaced")
		if in.SeatsOf(victims[0]) == 0 {
			t.Errorf("the new %s holds nothing", victims[0])
		}
	}
	host := c.Config().Layout()[5].Name
	if err := c.Fault(t.Context(), dev.KillHost, host); err != nil {
		t.Fatal(err)
	}
	clustertest.AwaitWhole(t, c, in, objects, host+" died")
	clustertest.CheckAll(t, g, objects, "in the end")
}

// TestStatusWhileADiskHeals polls the health status while a disk fails permanently.
// It is not HEALTHY before all pieces are on other disks, and then says that the disk may go.
func TestStatusWhileADiskHeals(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members, cfg.OutAfter = 2, 1, 10*time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.Samples(3, "status")
	clustertest.PutAll(t, g, objects)
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	in := clustertest.Inspect(c)
	victim := in.DisksOf(t, objects[len(objects)-1].Key)[0]
	limitRebuild := func(bytesPerSecond uint64) {
		if _, err := c.Placement().SetMoveBytes(t.Context(), bytesPerSecond); err != nil {
			t.Fatal(err)
		}
	}
	limitRebuild(ashlar.MiB) // until the status has shown it: otherwise it may end between two requests
	if err := c.Fault(t.Context(), dev.KillDisk, victim); err != nil {
		t.Fatal(err)
	}
	last, rebuilt := "", false
	devtest.Eventually(t, clustertest.HealBound, func() error {
		s, err := c.Status(t.Context())
		if err != nil {
			return err
		}
		if said := fmt.Sprintf("%s, survives %d disks, %v", s.Verdict, s.Reads.Disks, s.Moves); said != last {
			t.Log(said)
			last = said
		}
		if !rebuilt && s.Moves != nil && slices.Equal(s.Moves.Rebuilding, []string{victim}) {
			rebuilt = true
			limitRebuild(0)
		}
		if s.Disks.Up == s.Disks.Total || s.Verdict != health.Healthy {
			return fmt.Errorf("%s, %d of %d disks, %v", s.Verdict, s.Disks.Up, s.Disks.Total, s.Codes)
		}
		if err := in.Whole(t.Context(), objects); err != nil {
			t.Fatalf("it says HEALTHY, and %v", err)
		}
		if i := slices.IndexFunc(s.Codes, func(c health.Code) bool { return c.Code == health.DiskReplace }); i < 0 ||
			s.Codes[i].Subject != victim || !s.Codes[i].Note || !strings.Contains(s.Codes[i].Summary, "safe to pull") {
			t.Errorf("it does not say that %s may go: %v", victim, s.Codes)
		}
		return nil
	})
	if !rebuilt {
		t.Errorf("it never said that %s is rebuilt", victim)
	}
}
