package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/tools/dev/devtest"
)

// TestDisksDieForGood loses three disks, one after the other, and then a host. Nobody does
// anything about it: after each loss all pieces are on other disks. Without that the third
// disk takes objects with it.
func TestDisksDieForGood(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Members, cfg.OutAfter = 1, 10*time.Second
	attachLoops(t, &cfg)
	c := startOne(t, cfg)
	g := s3Client(t, c.S3(), cfg)
	makeBucket(t, g)
	var objects []object
	for i := range 8 {
		objects = append(objects, samples(uint64(i), fmt.Sprint("heal", i))...)
	}
	putAll(t, g, objects)
	devtest.AwaitHealthy(t, healBound, c.Status)
	in := c.inspect()
	victims := in.disksOf(t, objects[len(objects)-1].key)[:3] // of one group
	for _, v := range victims {
		if err := c.Fault(t.Context(), KillDisk, v); err != nil {
			t.Fatal(err)
		}
		c.awaitWhole(t, in, objects, v+" died")
		checkAll(t, g, objects[:9], v+" died")
	}
	if len(cfg.Devices) == 0 { // ashlar dev replaces files only
		if err := c.Fault(t.Context(), ReplaceDisk, victims[0]); err != nil {
			t.Fatal(err)
		}
		c.awaitWhole(t, in, objects, victims[0]+" was replaced")
		if in.seatsOf(victims[0]) == 0 {
			t.Errorf("the new %s holds nothing", victims[0])
		}
	}
	host := c.cfg.layout()[5].Name
	if err := c.Fault(t.Context(), KillHost, host); err != nil {
		t.Fatal(err)
	}
	c.awaitWhole(t, in, objects, host+" died")
	checkAll(t, g, objects, "in the end")
}

// TestStatusWhileADiskHeals asks all the time how the cluster is while a disk dies for good.
// It is not HEALTHY before all pieces are on other disks, and then says that the disk may go.
func TestStatusWhileADiskHeals(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Members, cfg.OutAfter = 1, 10*time.Second
	c := startOne(t, cfg)
	g := s3Client(t, c.S3(), cfg)
	makeBucket(t, g)
	objects := samples(3, "status")
	putAll(t, g, objects)
	devtest.AwaitHealthy(t, healBound, c.Status)
	in := c.inspect()
	victim := in.disksOf(t, objects[len(objects)-1].key)[0]
	if err := c.Fault(t.Context(), KillDisk, victim); err != nil {
		t.Fatal(err)
	}
	last, rebuilt := "", false
	devtest.Eventually(t, healBound, func() error {
		s, err := c.Status(t.Context())
		if err != nil {
			return err
		}
		if said := fmt.Sprintf("%s, survives %d disks, %v", s.Verdict, s.Reads.Disks, s.Moves); said != last {
			t.Log(said)
			last = said
		}
		if s.Moves != nil && slices.Equal(s.Moves.Rebuilding, []string{victim}) {
			rebuilt = true
		}
		if s.Disks.Up == s.Disks.Total || s.Verdict != health.Healthy {
			return fmt.Errorf("%s, %d of %d disks, %v", s.Verdict, s.Disks.Up, s.Disks.Total, s.Codes)
		}
		if err := in.whole(t.Context(), objects); err != nil {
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

// seatsOf counts the seats of the disk that serves under a name.
func (in *inspector) seatsOf(name string) (n int) {
	m := in.place.Map()
	for _, g := range m.Groups {
		for _, d := range g.Disks {
			if m.Live(d) && m.Disks[d].Name == name {
				n++
			}
		}
	}
	return n
}

// disksOf names the disks of the first stripe of an object.
func (in *inspector) disksOf(t *testing.T, key string) []string {
	stripes, err := in.locate(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return stripes[0].disks
}

// awaitWhole waits until every piece is at a seat that lives and nothing is being filled.
func (c *Cluster) awaitWhole(t *testing.T, in *inspector, objects []object, when string) {
	t.Helper()
	began := time.Now()
	devtest.Eventually(t, healBound, func() error {
		m := in.place.Map()
		for g := range m.Groups {
			if n := len(m.Groups[g].Fills); n > 0 {
				return fmt.Errorf("%s: group %d has %d seats that are being filled", when, g, n)
			}
			for _, n := range m.Groups[g].Disks {
				if !m.Live(n) {
					return fmt.Errorf("%s: group %d has a seat on %s, which is not up", when, g, m.Disks[n].Name)
				}
			}
		}
		return in.whole(t.Context(), objects)
	})
	t.Logf("%s: whole after %.1f s", when, time.Since(began).Seconds())
}

// whole reports the first piece that is not at its seat.
func (in *inspector) whole(ctx context.Context, objects []object) error {
	for _, o := range objects {
		stripes, err := in.locate(ctx, o.key)
		if err != nil {
			return err
		}
		for _, s := range stripes {
			for _, has := range s.has {
				if has != "yes" {
					return errors.New(s.String())
				}
			}
		}
	}
	return nil
}
