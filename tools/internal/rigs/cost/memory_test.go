//go:build integration

package cost

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race"
	"ashlar/internal/race/racetest"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
)

// Budgets of resident memory: the buffers of a daemon and what it needs
// besides (indexes, metadata, connections, garbage between collections). A
// gateway holds the stripes of direct writes, a placement member no bodies.
var budgets = map[byte]int64{
	'a': daemonBudget, 'b': daemonBudget, 'c': daemonBudget, 'g': gatewayBudget, 'p': 192 * ashlar.MiB,
}

const (
	daemonBudget = devparams.HostBufferBytes + 128*ashlar.MiB
	// The manual allows 512 MiB for direct writes, of which the admitted uploads take half.
	gatewayBudget = 512 * ashlar.MiB
)

// TestMemory uploads 32 large objects at the same time: nothing grows beyond
// its budget, and whoever is sent away succeeds later.
// It runs alone, because it would starve the other tests.
func TestMemory(t *testing.T) {
	const size = 32 * ashlar.MiB
	uploads := racetest.Scaled(32, 8)
	cfg := clustertest.Config(t)
	onDisk, err := os.MkdirTemp("", "ashlar-memory-") // uploads must queue for their disks
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(onDisk) })
	cfg.Dir = filepath.Join(onDisk, "cluster")
	// The gateway and each of the three hosts receive more than their budgets.
	cfg.Hosts, cfg.Members, cfg.DiskBytes = 1, 1, 2*ashlar.GiB
	p := clustertest.StartMany(t, cfg)
	client := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, client)

	content := clustertest.Content(11, "large", 1, size+uploads)
	body := func(i int) []byte { return content[i : i+size] }
	pids := p.PIDs()
	var refused, stored atomic.Int64
	var wg sync.WaitGroup
	begin := time.Now()
	for i := range uploads {
		c := clustertest.S3Client(t, p.S3(), cfg)
		key := fmt.Sprintf("large/%d", i)
		wg.Go(func() {
			for time.Since(begin) < 5*time.Minute {
				ctx, done := context.WithTimeout(context.Background(), 5*time.Minute)
				err := clustertest.Put(ctx, c, clustertest.Object{Key: key, Seq: 1, Body: body(i)})
				done()
				if err == nil {
					stored.Add(1)
					return
				}
				if clustertest.HTTPStatus(err) != http.StatusServiceUnavailable {
					t.Errorf("PUT %s: %v", key, err)
					return
				}
				refused.Add(1)
				time.Sleep(time.Second)
			}
		})
	}
	wg.Wait()
	took := time.Since(begin)
	if stored.Load() != int64(uploads) {
		t.Errorf("%d of %d uploads stored", stored.Load(), uploads)
	}
	t.Logf("%d uploads of %d MiB in %.1f s, %d times 503", stored.Load(), size/ashlar.MiB, took.Seconds(), refused.Load())
	if now := p.PIDs(); !maps.Equal(now, pids) {
		t.Errorf("processes ended meanwhile: %v, now %v", pids, now)
	}
	for _, name := range slices.Sorted(maps.Keys(pids)) {
		peak := peakBytes(t, pids[name])
		t.Logf("%s: peak %d MiB", name, peak/ashlar.MiB)
		if budget := budgets[name[0]]; peak > budget && !race.Enabled { // the detector multiplies memory
			t.Errorf("%s: peak of %d MiB, the budget is %d MiB", name, peak/ashlar.MiB, budget/ashlar.MiB)
		}
	}
	for i := range 4 {
		key := fmt.Sprintf("large/%d", i*uploads/4)
		b, err := clustertest.Get(t.Context(), client, key, "")
		if err != nil || !bytes.Equal(b, body(i*uploads/4)) {
			t.Errorf("GET %s: %d bytes, %v", key, len(b), err)
		}
	}
}

// peakBytes is the most memory that a process ever had resident.
func peakBytes(t *testing.T, pid int) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return n * ashlar.KiB
		}
	}
	t.Fatal("no VmHWM")
	return 0
}
