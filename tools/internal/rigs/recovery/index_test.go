//go:build integration

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestIndexLost deletes the Pebble indexes of disks: they are caches, and every
// piece must be found again in the logs.
func TestIndexLost(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members = 2, 1
	p := clustertest.StartMany(t, cfg)
	c := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, c)
	objects := clustertest.Samples(1, "index")
	for i := range 40 {
		key := fmt.Sprintf("many/%d", i)
		objects = append(objects, clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(1, key, 1, 1000*i)})
	}
	clustertest.PutAll(t, c, objects)
	devtest.AwaitHealthy(t, clustertest.HealBound, p.Status)
	in := clustertest.NewInspector(t, p.Placement())
	whole := census(t, in, objects)

	t.Run("of one host", func(t *testing.T) {
		clustertest.Apply(t, p, dev.KillHost, "b1")
		dropIndexes(t, cfg, "b1")
		clustertest.Apply(t, p, dev.ReviveHost, "b1")
		wantCensus(t, in, objects, whole)
		// Without one host of each of the other zones, 4+2 needs every piece of
		// the rebuilt host. Of c1 only the disks die: metadata needs two zones.
		clustertest.Apply(t, p, dev.KillHost, "a1")
		for _, d := range p.Config().Layout()[4].Disks {
			clustertest.Apply(t, p, dev.KillDisk, d.Name)
		}
		clustertest.CheckAll(t, c, objects, "a1 and the disks of c1 are dead, b1 was rebuilt")
		for _, d := range p.Config().Layout()[4].Disks {
			clustertest.Apply(t, p, dev.ReviveDisk, d.Name)
		}
		clustertest.Apply(t, p, dev.ReviveHost, "a1")
	})
	t.Run("of all hosts", func(t *testing.T) {
		for _, spec := range p.Config().Layout() {
			if err := p.StopProcess(spec.Name); err != nil {
				t.Fatal(err)
			}
		}
		for _, spec := range p.Config().Layout() {
			dropIndexes(t, cfg, spec.Name)
		}
		for _, spec := range p.Config().Layout() {
			if err := p.StartProcess(spec.Name); err != nil {
				t.Fatal(err)
			}
		}
		clustertest.AwaitHeard(t, clustertest.HealBound, p)
		devtest.AwaitHealthy(t, clustertest.HealBound, p.Status)
		wantCensus(t, in, objects, whole)
		clustertest.CheckAll(t, c, objects, "every index was rebuilt")
		more := clustertest.ShortSamples(2, "after")
		clustertest.PutAll(t, c, more)
		clustertest.CheckAll(t, c, more, "written after the rebuild")
	})
}

// dropIndexes deletes the indexes of a host that is not running.
func dropIndexes(t *testing.T, cfg dev.Config, host string) {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(cfg.HostDir(host), "state", "index", "*"))
	if err != nil || len(dirs) != cfg.Disks {
		t.Fatalf("%d indexes of %s, %v: want %d", len(dirs), host, err, cfg.Disks)
	}
	for _, dir := range dirs {
		if files, err := filepath.Glob(filepath.Join(dir, "MANIFEST-*")); err != nil || len(files) == 0 {
			t.Fatalf("%s is no index: %v", dir, err)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// census counts the pieces of the objects by disk. All must have all.
func census(t *testing.T, in *clustertest.Inspector, objects []clustertest.Object) map[string]int {
	t.Helper()
	byDisk := map[string]int{}
	for _, o := range objects {
		devtest.Eventually(t, time.Minute, func() error {
			stripes, err := in.Locate(t.Context(), o.Key)
			if err != nil {
				return err
			}
			for _, s := range stripes {
				for _, has := range s.Has {
					if has != "yes" {
						return fmt.Errorf("%s: %v", o.Key, s)
					}
				}
			}
			for _, s := range stripes {
				for _, disk := range s.Disks {
					byDisk[disk]++
				}
			}
			return nil
		})
	}
	return byDisk
}

func wantCensus(t *testing.T, in *clustertest.Inspector, objects []clustertest.Object, want map[string]int) {
	t.Helper()
	got := census(t, in, objects)
	for disk, n := range want {
		if got[disk] != n {
			t.Errorf("%s has %d pieces of the objects, want %d", disk, got[disk], n)
		}
	}
}
