//go:build integration

package moves

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// tolerateLateHeartbeats raises down-after to out-after. All hosts share one process, so on a busy machine
// their heartbeats are late together. With all of them down, requests must fail.
func tolerateLateHeartbeats(t *testing.T, c *dev.Cluster) {
	change := state.SettingsChange{DownAfter: min(c.Placement().Map().Settings.OutAfter, time.Minute)}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		_, err := c.Placement().SetSettings(t.Context(), change)
		return err
	})
}

// busy writes and reads until stop is called, which returns what was acknowledged. No request
// may fail. Each writer pauses between its objects, and writes one of each size at least.
func busy(t *testing.T, c *dev.Cluster, g *s3.Client, old []clustertest.Object, pause time.Duration) (stop func() []clustertest.Object) {
	tolerateLateHeartbeats(t, c)
	const writers = 3
	sizes := []int{500, 300_000, 2 << 20}
	end := make(chan struct{})
	written := make([][]clustertest.Object, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-end:
					if n >= len(sizes) {
						return
					}
				case <-time.After(pause):
				}
				key := fmt.Sprintf("during/%d/%d", w, n)
				o := clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(51, key, 1, sizes[n%len(sizes)])}
				ctx, done := clustertest.Bounded(t, clustertest.RequestBound, key)
				if err := clustertest.Put(ctx, g, o); err != nil {
					t.Errorf("PUT %s: %v", key, err)
					done()
					continue // or it would look like a lost object later
				}
				for _, o := range []clustertest.Object{o, old[(n*writers+w)%len(old)]} {
					if b, err := clustertest.Get(ctx, g, o.Key, ""); err != nil || !bytes.Equal(b, o.Body) {
						t.Errorf("GET %s: %d bytes, %v", o.Key, len(b), err)
					}
				}
				done()
				written[w] = append(written[w], o)
			}
		})
	}
	halt := sync.OnceFunc(func() {
		close(end)
		wg.Wait()
	})
	t.Cleanup(halt) // a writer that outlives a failed test would crash the others
	return func() (all []clustertest.Object) {
		halt()
		for _, objects := range written {
			if len(objects) < len(sizes) {
				t.Errorf("only %d objects were written meanwhile", len(objects))
			}
			all = append(all, objects...)
		}
		return all
	}
}

// TestClusterGrowsAndShrinks adds a host and a larger disk, spreads the data by a plan, empties
// a host and removes it, and removes another one that died. No request fails, and in the end
// every piece is at its position.
func TestClusterGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Members, cfg.OutAfter = 1, 6*time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := clustertest.ManySamples(racetest.Scaled(4, 1), "grow")
	clustertest.PutAll(t, g, objects)
	in := clustertest.Inspect(c)
	ctx := t.Context()
	stop := busy(t, c, g, objects, racetest.Scaled(500*time.Millisecond, 2*time.Second))

	if err := c.Add(ctx, "b3", 0); err != nil {
		t.Fatal(err)
	}
	if err := c.Add(ctx, "a1/d05", 2*ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	p, epoch := applyPlan(t, c)
	if _, err := c.Placement().Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch }); err != nil {
		t.Fatal(err)
	}
	moved := awaitMoved(t, c, epoch, "the plan")
	t.Logf("%d seats: %.1f MiB moved, %.1f planned, %.1f are the least", p.Seats, mib(moved), mib(p.Bytes), mib(p.Least))
	m := c.Placement().Map()
	if len(m.Disks) != 29 {
		t.Errorf("there are %d disks", len(m.Disks))
	}
	used := map[topology.DiskNum]bool{}
	for _, g := range m.Groups {
		for _, n := range g.Disks {
			used[n] = true
		}
	}
	for n, d := range m.Disks {
		if !used[topology.DiskNum(n)] {
			t.Errorf("%s has no seat", d.Name)
		}
	}

	drain(t, c, "b1")
	remove(t, c, "b1")
	remove(t, c, "c2")

	objects = append(objects, stop()...)
	clustertest.AwaitWhole(t, c, in, objects, "in the end")
	clustertest.CheckAll(t, g, objects, "in the end")
	t.Logf("%d objects", len(objects))
}

// applyPlan applies a plan, and returns it with its epoch. On a busy machine a host restarts for longer than
// OutAfter. A plan leaves alone what returns to that host, and is outdated by moves that begin after it.
func applyPlan(t *testing.T, c *dev.Cluster) (p plan.Plan, epoch ashlar.Epoch) {
	t.Helper()
	devtest.Eventually(t, clustertest.HealBound, func() (err error) {
		awaitMoved(t, c, c.Placement().Map().Epoch, "before the plan")
		if p, err = c.Placement().Plan(t.Context()); err != nil || p.ID == "" {
			t.Fatalf("%+v, %v", p, err)
		}
		if epoch, err = c.Placement().Apply(t.Context(), p.ID); err != nil && !ashlar.Is(err, ashlar.Stale) {
			t.Fatal(err)
		}
		return err
	})
	return p, epoch
}

func mib(n uint64) float64 { return float64(n) / (1 << 20) }

// awaitMoved waits until no position is being filled, and returns the bytes that were moved, as
// the status said last.
func awaitMoved(t *testing.T, c *dev.Cluster, since ashlar.Epoch, what string) (bytes uint64) {
	t.Helper()
	devtest.Eventually(t, clustertest.HealBound, func() error {
		st, err := c.Status(t.Context())
		if err == nil && st.Epoch < since {
			err = fmt.Errorf("%s: the status is of epoch %d, before %d", what, st.Epoch, since)
		}
		if err != nil || st.Moves == nil {
			return err
		}
		bytes = max(bytes, st.Moves.BytesDone)
		return fmt.Errorf("%s: %v", what, st.Moves)
	})
	return bytes
}

// drain empties the disks of a host.
func drain(t *testing.T, c *dev.Cluster, host string) {
	t.Helper()
	var disks []topology.DiskNum
	m := c.Placement().Map()
	for n, d := range m.Disks {
		if m.Host(d.Host).Name == host {
			disks = append(disks, topology.DiskNum(n))
		}
	}
	if d, epoch, err := c.Placement().Drain(t.Context(), disks, false); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	began := time.Now()
	devtest.Eventually(t, clustertest.HealBound, func() error {
		r, err := c.Placement().Moves(t.Context())
		for _, d := range r.Drained {
			if !d.Safe {
				err = errors.Join(err, fmt.Errorf("%+v", d))
			}
		}
		return err
	})
	t.Logf("%s is empty after %.1f s", host, time.Since(began).Seconds())
}

// remove kills a host and takes it out of the map once it is not needed.
func remove(t *testing.T, c *dev.Cluster, host string) {
	t.Helper()
	if _, err := c.Placement().RemoveHost(t.Context(), host); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("%s is up and removed: %v", host, err)
	}
	if err := c.Fault(t.Context(), dev.KillHost, host); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	devtest.Eventually(t, clustertest.HealBound, func() error {
		_, err := c.Placement().RemoveHost(t.Context(), host)
		return err
	})
	t.Logf("%s is removed after %.1f s", host, time.Since(began).Seconds())
}
