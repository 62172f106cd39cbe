//go:build integration

package cost

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	deletedObjects = flag.Int("harddisk.deletes", 250, "objects that TestDeletesShareFlushes deletes, up to 1,000")
	deleteClients  = flag.Int("harddisk.deleters", 0, "clients of TestDeletesShareFlushes that send one DELETE for each object; 0 sends one DeleteObjects")
)

// TestDeletesShareFlushes deletes objects of two stripes of 12 pieces, like those of 32 MB.
// The stripes are shorter, which a tombstone does not depend on.
func TestDeletesShareFlushes(t *testing.T) {
	t.Parallel()
	const stripeBytes = 64 * ashlar.KiB
	h, n := newHardDisks(t, stripeBytes, stripeBytes/16, dev.Options{}), *deletedObjects
	body := clustertest.Content(1, "large", 1, 2*stripeBytes-6000)
	h.count("PUT", n, 32, func(i int) error { return h.put("large", i, body) })
	h.awaitRest()
	before := h.counts()
	if *deleteClients > 0 {
		h.count("the requests", n, *deleteClients, func(i int) error {
			_, err := h.client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String(fmt.Sprint("large/", i))})
			return err
		})
	} else {
		var all []types.ObjectIdentifier
		for i := range n {
			all = append(all, types.ObjectIdentifier{Key: aws.String(fmt.Sprint("large/", i))})
		}
		if _, err := h.client.DeleteObjects(t.Context(), &s3.DeleteObjectsInput{Bucket: aws.String(clustertest.BucketName), Delete: &types.Delete{Objects: all}}); err != nil {
			t.Fatal(err)
		}
	}
	h.await("the space to be freed", func(now diskCounts) bool { return before.used-now.used > float64(n*len(body))*1.5 })
	h.awaitRest()
	got := h.counts().minus(before).per(float64(n))
	t.Logf("%-32s %v", "DELETE", got)
	if got.flushes > 2 {
		t.Errorf("%.2f flushes for each object, want 2 or fewer", got.flushes)
	}
}

// scrubPasses is a log that calls ended, in the goroutine of the scrub, when a pass over a disk ends.
type scrubPasses struct {
	slog.Handler
	disk  string
	ended func(disk string)
}

func (scrubPasses) Enabled(context.Context, slog.Level) bool { return true }

func (s scrubPasses) WithAttrs(attrs []slog.Attr) slog.Handler {
	if i := slices.IndexFunc(attrs, func(a slog.Attr) bool { return a.Key == "disk" }); i >= 0 {
		s.disk = attrs[i].Value.String()
	}
	return s
}

func (s scrubPasses) Handle(_ context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "scrub: a full pass ended") {
		s.ended(s.disk)
	}
	return nil
}

// scrub measures one pass over each disk, from the end of another.
func (h *hardDisks) scrub() {
	var mu sync.Mutex
	ends, started := map[string][]diskCounts{}, make(chan struct{})
	passes := scrubPasses{Handler: slog.DiscardHandler, ended: func(disk string) {
		<-started
		mu.Lock()
		defer mu.Unlock()
		if len(ends[disk]) < 2 {
			ends[disk] = append(ends[disk], h.countsOf(disk))
		}
	}}
	h.cluster.Close()
	h.cfg.ScrubPeriod = time.Second // as fast as its budget allows
	cluster, err := dev.Start(h.Context(), h.cfg, dev.Options{Log: slog.New(passes)})
	if err != nil {
		h.Fatal(err)
	}
	h.Cleanup(cluster.Close)
	h.cluster, h.client = cluster, clustertest.S3Client(h, cluster.S3(), h.cfg)
	close(started)
	var read, stored float64
	h.await("two passes of the scrub", func(diskCounts) bool {
		mu.Lock()
		defer mu.Unlock()
		disks := 0
		read, stored = 0, 0
		for _, e := range ends {
			if len(e) == 2 {
				disks, read, stored = disks+1, read+e[1].bytesRead-e[0].bytesRead, stored+e[1].used
			}
		}
		return disks == 15
	})
	h.Logf("scrub: %.3f bytes read for each of %.0f MB stored", read/stored, stored/megabyte)
	if read < stored*0.99 || read > stored*1.05 {
		h.Error("want each byte read once, and 1.05 at most")
	}
}
