package dev

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// TestMoverTargetFillsUp lets clients take the room that a drain needs. The drain stalls and
// says why. It ends without a command once they have deleted their objects.
func TestMoverTargetFillsUp(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.DiskBytes, cfg.TrashGrace = 1, 3, 1, diskBytesMin, time.Second
	attachLoops(t, &cfg)
	c, ctx := startOne(t, cfg), t.Context()
	g := s3Client(t, c.S3(), cfg)
	makeBucket(t, g)
	empty := awaitStatus(t, c, func(st health.Status) bool { return st.Verdict == health.Healthy && st.Room != nil })
	room := int(empty.Room.WritableBytes)
	const size = 512 << 10 // many objects, so that every disk has its share
	var objects []object
	for i := range room * 2 / 5 / size {
		key := fmt.Sprint("kept/", i)
		objects = append(objects, object{key, 1, content(70, key, 1, size)})
	}
	putAll(t, g, objects)

	pause := func(paused bool) {
		if _, err := c.place.PauseMoves(ctx, paused); err != nil {
			t.Fatal(err)
		}
	}
	pause(true)
	source := topology.DiskNum(slices.IndexFunc(c.place.Map().Disks, func(d topology.Disk) bool { return d.Name == "a1/d01" }))
	if d, epoch, err := c.place.Drain(ctx, []topology.DiskNum{source}, false); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	extra := fill(t, g, 2*room/devStripeBytes, "extra")
	pause(false)
	st := awaitStatus(t, c, func(st health.Status) bool { return st.Moves != nil && strings.Contains(st.Moves.Stalled, "full") })
	t.Logf("stalled with %d and %d objects: %s", len(objects), len(extra), st.Moves.Stalled)
	checkAll(t, g, slices.Concat(objects, extra), "stalled")

	for _, o := range extra {
		if _, err := g.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: new(bucketName), Key: &o.key}); err != nil {
			t.Fatal(err)
		}
	}
	in := c.inspect()
	c.awaitWhole(t, in, objects, "room was made")
	if n := in.seatsOf("a1/d01"); n > 0 {
		t.Errorf("the drained disk has %d seats", n)
	}
	checkAll(t, g, objects, "in the end")
}
