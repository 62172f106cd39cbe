//go:build integration

package moves

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestFreeSpaceIsWhatFits fills a store, and compares its second half with the status at half way.
func TestFreeSpaceIsWhatFits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		diskBytes int64
		sizes     []int
	}{
		"tiny":  {127 * ashlar.MiB, []int{8 << 10}}, // the smallest disk of which a segment is a small part
		"small": {256 * ashlar.MiB, []int{120 << 10}},
		"large": {256 * ashlar.MiB, []int{3 << 20}},
		"mixed": {256 * ashlar.MiB, []int{200, 120 << 10, 120 << 10, 120 << 10, 120 << 10, 1 << 20}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := clustertest.Smallest(t)
			cfg.DiskBytes = c.diskBytes
			cluster := clustertest.StartOne(t, cfg)
			f := &filler{t: t, client: clustertest.S3Client(t, cluster.S3(), cfg), sizes: c.sizes}
			clustertest.MakeBucket(t, f.client)
			st := clustertest.AwaitStatus(t, cluster, func(st health.Status) bool { return st.Verdict == health.Healthy && st.Room != nil })
			for step := int64(st.Room.IntactBytes() / 8); st.Room.UsedPercent < 45; {
				if full := f.put(step); full {
					t.Fatalf("full after %+v", st.Room)
				}
				st = clustertest.AwaitStatus(t, cluster, func(st health.Status) bool {
					return st.Room != nil && int64(st.Capacity.StoredBytes) >= f.accepted.Load()*99/100
				})
			}
			half := f.accepted.Load()
			if full := f.put(3 * c.diskBytes); !full {
				t.Fatal("no PUT is rejected")
			}
			rest, promised := f.accepted.Load()-half, st.Room.IntactBytes()
			t.Logf("%d bytes fit after %d; the status had %+v, %+v", rest, half, st.Capacity, st.Room)
			if math.Abs(float64(rest)/float64(promised)-1) > 0.15 {
				t.Errorf("%d bytes were promised, and %d fit", promised, rest)
			}
			if math.Abs(float64(half)/float64(st.Capacity.StoredBytes)-1) > 0.05 {
				t.Errorf("%d bytes were stored, and the status said %d", half, st.Capacity.StoredBytes)
			}
			if shown := float64(st.Capacity.StoredBytes) / float64(st.Capacity.UsableBytes); math.Abs(shown-float64(half)/float64(half+rest)) > 0.1 {
				t.Errorf("the store seemed %.2f full", shown)
			}
		})
	}
}

// filler writes objects of some sizes in turn.
type filler struct {
	t        *testing.T
	client   *s3.Client
	sizes    []int
	objects  int
	accepted atomic.Int64
}

// put writes so many more bytes, unless a PUT is rejected with SlowDown before.
func (f *filler) put(bytes int64) (full bool) {
	group, rejected := errgroup.WithContext(f.t.Context())
	group.SetLimit(max(2, min(32, ashlar.MiB/f.sizes[len(f.sizes)-1])))
	for ; bytes > 0 && rejected.Err() == nil; f.objects++ {
		key, size := fmt.Sprint(f.objects), f.sizes[f.objects%len(f.sizes)]
		bytes -= int64(size)
		group.Go(func() error {
			ctx, done := clustertest.Bounded(f.t, clustertest.RequestBound, "PUT "+key)
			defer done()
			object := clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(3, key, 1, size)}
			err := clustertest.Put(ctx, f.client, object)
			// On a busy machine, hosts can miss their heartbeats for a moment. That is not a full store.
			for hasCode(err, "ServiceUnavailable") && ashlar.Sleep(ctx, time.Second) == nil {
				err = clustertest.Put(ctx, f.client, object)
			}
			if err == nil {
				f.accepted.Add(int64(size))
			}
			return err
		})
	}
	err := group.Wait()
	if err != nil && !hasCode(err, "SlowDown") {
		f.t.Fatal(err)
	}
	return err != nil
}

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && e.ErrorCode() == code
}
