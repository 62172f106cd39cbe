package dev

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/dev/devtest"
)

// busy writes and reads until stop is called, which returns what was acknowledged. No request
// may fail.
func busy(t *testing.T, g *s3.Client, old []object) (stop func() []object) {
	const writers = 3
	end := make(chan struct{})
	written := make([][]object, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-end:
					return
				default:
				}
				key := fmt.Sprintf("during/%d/%d", w, n)
				o := object{key, 1, content(51, key, 1, []int{500, 300_000, 2 << 20}[n%3])}
				ctx, done := bounded(t, requestBound, key)
				if err := put(ctx, g, o); err != nil {
					t.Errorf("PUT %s: %v", key, err)
					done()
					continue // or it would look like a lost object later
				}
				for _, o := range []object{o, old[n%len(old)]} {
					if b, err := get(ctx, g, o.key, ""); err != nil || !bytes.Equal(b, o.b) {
						t.Errorf("GET %s: %d bytes, %v", o.key, len(b), err)
					}
				}
				done()
				written[w] = append(written[w], o)
			}
		})
	}
	return func() (all []object) {
		close(end)
		wg.Wait()
		for _, objects := range written {
			if len(objects) < 3 {
				t.Errorf("only %d objects were written meanwhile", len(objects))
			}
			all = append(all, objects...)
		}
		return all
	}
}

// TestClusterGrowsAndShrinks adds a host and a larger disk, spreads the data by a plan, empties
// a host and removes it, and removes another one that died. No request fails, and in the end
// every piece is at its seat.
func TestClusterGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Members, cfg.OutAfter = 1, 10*time.Second
	c := startOne(t, cfg)
	g := s3Client(t, c.S3(), cfg)
	makeBucket(t, g)
	var objects []object
	for i := range 4 {
		objects = append(objects, samples(uint64(i), fmt.Sprint("grow", i))...)
	}
	putAll(t, g, objects)
	in := c.inspect()
	ctx := t.Context()
	stop := busy(t, g, objects)

	if err := c.Add(ctx, "b3", 0); err != nil {
		t.Fatal(err)
	}
	if err := c.Add(ctx, "a1/d05", 2*ashlar.GiB); err != nil {
		t.Fatal(err)
	}
	p, err := c.place.Plan(ctx)
	if err != nil || p.ID == "" {
		t.Fatalf("%+v, %v", p, err)
	}
	epoch, err := c.place.Apply(ctx, p.ID)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch }); err != nil {
		t.Fatal(err)
	}
	moved := c.awaitMoved(t, "the plan")
	t.Logf("%d seats: %.1f MiB moved, %.1f planned, %.1f are the least", p.Seats, mib(moved), mib(p.Bytes), mib(p.Least))
	m := c.place.Map()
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

	c.drain(t, "b1")
	c.remove(t, "b1")
	c.remove(t, "c2")

	objects = append(objects, stop()...)
	c.awaitWhole(t, in, objects, "in the end")
	checkAll(t, g, objects, "in the end")
	t.Logf("%d objects", len(objects))
}

func mib(n uint64) float64 { return float64(n) / (1 << 20) }

// awaitMoved waits until no seat is being filled, and returns the bytes that were moved, as
// the status said last.
func (c *Cluster) awaitMoved(t *testing.T, what string) (bytes uint64) {
	t.Helper()
	devtest.Eventually(t, healBound, func() error {
		st, err := c.Status(t.Context())
		if err != nil || st.Moves == nil {
			return err
		}
		bytes = max(bytes, st.Moves.BytesDone)
		return fmt.Errorf("%s: %v", what, st.Moves)
	})
	return bytes
}

// drain empties the disks of a host.
func (c *Cluster) drain(t *testing.T, host string) {
	t.Helper()
	var disks []topology.DiskNum
	m := c.place.Map()
	for n, d := range m.Disks {
		if m.Host(d.Host).Name == host {
			disks = append(disks, topology.DiskNum(n))
		}
	}
	if d, epoch, err := c.place.Drain(t.Context(), disks, false); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	began := time.Now()
	devtest.Eventually(t, healBound, func() error {
		r, err := c.place.Moves(t.Context())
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
func (c *Cluster) remove(t *testing.T, host string) {
	t.Helper()
	if _, err := c.place.RemoveHost(t.Context(), host); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("%s is up and removed: %v", host, err)
	}
	if err := c.Fault(t.Context(), KillHost, host); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	devtest.Eventually(t, healBound, func() error {
		_, err := c.place.RemoveHost(t.Context(), host)
		return err
	})
	t.Logf("%s is removed after %.1f s", host, time.Since(began).Seconds())
}

// TestAdditionsStay: what was added is there when the directory is opened again.
func TestAdditionsStay(t *testing.T) {
	cfg := Defaults()
	cfg.Dir, cfg.Hosts, cfg.Disks = t.TempDir(), 1, 2
	cfg, st, err := open(cfg, formOne, func(string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	specs := cfg.layout()
	for _, c := range []struct {
		name  string
		bytes int64
		says  string
	}{
		{"b2", 0, ""}, {"b2/d03", ashlar.GiB, ""}, {"d1", 0, ""},
		{"b2", 0, "already"}, {"b2/d05", 0, "next disk of b2 is b2/d04"}, {"c9/d01", 0, "no host"}, {"x", 0, "want a host"}, {"e1", 5, "--disk-size"},
	} {
		more, _, err := cfg.add(st, specs, addition{c.name, c.bytes})
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", c.name, err, c.says)
		}
		if err == nil {
			specs = more
		}
	}
	again, _, err := open(Config{Dir: cfg.Dir}, formOne, func(string) bool { return false })
	if err != nil || !reflect.DeepEqual(again.layout(), specs) || len(specs) != 5 || len(specs[3].Disks) != 3 {
		t.Errorf("%v; was\n%+v\nis\n%+v", err, specs, again.layout())
	}
}
