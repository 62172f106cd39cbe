//go:build integration

package integrity

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestAnObjectWithNoPieceLeftIsNamed fails the three disks of a small object twice. The warning
// ends when they return, and when the object is deleted.
func TestAnObjectWithNoPieceLeftIsNamed(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Members, cfg.OutAfter, cfg.TrashGrace = 1, 10*time.Second, time.Second
	c := clustertest.StartOne(t, cfg)
	g := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, g)
	objects := []clustertest.Object{{Key: "small", Body: clustertest.Content(1, "small", 0, 1000)}}
	clustertest.PutAll(t, g, objects)
	in := clustertest.Inspect(c)
	safe := func(s health.Status) bool {
		return slices.ContainsFunc(s.Codes, func(c health.Code) bool { return strings.Contains(c.Summary, "safe to pull") })
	}
	lose := func() []string {
		clustertest.AwaitWhole(t, c, in, objects, "before the loss")
		var disks []string
		devtest.Eventually(t, clustertest.HealBound, func() (err error) {
			disks, err = onlyHolders(t, in, "small")
			return err
		})
		// All at once, without waiting for the map: otherwise a copy may be rebuilt between two of them.
		now, cancel := context.WithCancel(t.Context())
		cancel()
		for _, name := range disks {
			_ = c.Fault(now, dev.KillDisk, name) // Apply reports errors
		}
		for _, name := range disks {
			clustertest.Apply(t, c, dev.KillDisk, name)
		}
		st := awaitStalled(t, c)
		if st.Verdict != health.Unavailable || st.UnreadableStripes != 1 || safe(st) || !slices.Equal(st.UnreadableObjects, []string{clustertest.BucketName + "/small"}) {
			t.Fatalf("%s, %d stripes of %v: %v", st.Verdict, st.UnreadableStripes, st.UnreadableObjects, st.Codes)
		}
		return disks
	}

	for _, name := range lose() {
		clustertest.Apply(t, c, dev.ReviveDisk, name)
	}
	clustertest.AwaitStatus(t, c, func(s health.Status) bool { return s.Verdict == health.Healthy })
	clustertest.CheckAll(t, g, objects, "after the disks returned")

	lose()
	if _, err := g.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("small")}); err != nil {
		t.Fatal(err)
	}
	clustertest.AwaitStatus(t, c, func(s health.Status) bool { return s.Verdict == health.Healthy && safe(s) })
}

// awaitStalled waits until a stripe is unreadable and its rebuild is reported as stalled.
//
// Hosts notice dead disks at different times, and one that still trusts its own may queue a piece
// that can never be rebuilt. It then does not report that position as filled, and health calls the
// rebuild stalled only after two minutes without progress. With empty queues it must not take that long.
func awaitStalled(t *testing.T, c *dev.Cluster) health.Status {
	t.Helper()
	const stalledAfter = 2 * time.Minute
	var queued time.Time // since when pieces wait for repair
	for {
		st := clustertest.AwaitStatus(t, c, func(s health.Status) bool {
			return s.UnreadableStripes > 0 && s.Moves != nil && (s.Moves.Stalled != "" || s.RepairPieces > 0)
		})
		switch {
		case st.Moves.Stalled != "":
			return st
		case queued.IsZero():
			queued = time.Now()
		case time.Since(queued) > stalledAfter+time.Minute:
			t.Fatalf("not stalled after %v, with %d pieces queued: %v, %v", time.Since(queued), st.RepairPieces, st.Moves, st.Codes)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// onlyHolders returns the disks of an object's first stripe, unless another disk still has a piece
// of it, from which it could be rebuilt.
func onlyHolders(t *testing.T, in *clustertest.Inspector, key string) ([]string, error) {
	stripes, err := in.Locate(t.Context(), key)
	if err != nil {
		return nil, err
	}
	s := stripes[0]
	for _, d := range in.Place.Map().Disks {
		for i, name := range s.Disks {
			has := in.AskDisk(t.Context(), d.Host, d.ID, wire.PieceID{Stripe: s.ID, Index: uint8(i)})
			if (has == "yes") != (d.Name == name) {
				return nil, fmt.Errorf("%v; piece %d on %s: %s", s, i, d.Name, has)
			}
		}
	}
	return s.Disks, nil
}
