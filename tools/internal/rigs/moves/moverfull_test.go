//go:build integration

package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestMoverTargetFillsUp lets clients use the free space that a drain needs. The drain stalls and
// says why. It ends without a command once they have deleted their objects.
func TestMoverTargetFillsUp(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.DiskBytes, cfg.TrashGrace = 1, 3, 1, devparams.DiskBytesMin, time.Second
	clustertest.AttachLoops(t, &cfg)
	c, ctx := clustertest.StartOne(t, cfg), t.Context()
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	empty := clustertest.AwaitStatus(t, c, func(st health.Status) bool { return st.Verdict == health.Healthy && st.Room != nil })
	writable := int(empty.Room.WritableBytes)
	const size = 512 << 10 // many objects, so that every disk has its share
	var objects []clustertest.Object
	for i := range writable * 2 / 5 / size {
		key := fmt.Sprint("kept/", i)
		objects = append(objects, clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(70, key, 1, size)})
	}
	clustertest.PutAll(t, g, objects)

	pause := func(paused bool) {
		if _, err := c.Placement().PauseMoves(ctx, paused); err != nil {
			t.Fatal(err)
		}
	}
	pause(true)
	source := topology.DiskNum(slices.IndexFunc(c.Placement().Map().Disks, func(d topology.Disk) bool { return d.Name == "a1/d01" }))
	if d, epoch, err := c.Placement().Drain(ctx, []topology.DiskNum{source}, false); err != nil || epoch == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	extra := fill(t, g, 2*writable/devparams.StripeBytes, "extra")
	pause(false)
	st := clustertest.AwaitStatus(t, c, func(st health.Status) bool { return st.Moves != nil && strings.Contains(st.Moves.Stalled, "full") })
	t.Logf("stalled with %d and %d objects: %s", len(objects), len(extra), st.Moves.Stalled)
	clustertest.CheckAll(t, g, slices.Concat(objects, extra), "stalled")

	for _, o := range extra {
		if _, err := g.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: new(clustertest.BucketName), Key: &o.Key}); err != nil {
			t.Fatal(err)
		}
	}
	in := clustertest.Inspect(c)
	clustertest.AwaitWhole(t, c, in, objects, "room was made")
	if n := in.SeatsOf("a1/d01"); n > 0 {
		t.Errorf("the drained disk has %d seats", n)
	}
	clustertest.CheckAll(t, g, objects, "in the end")
}
