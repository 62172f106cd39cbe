//go:build integration

package moves

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"ashlar/placement/health"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestFullClusterSaysSo fills small disks until a PUT is refused. The answer and the
// status name the cause and the remedy, reads and deletes go on, and after enough was
// deleted the cluster is healthy and takes PUTs again. Fault 29.
func TestFullClusterSaysSo(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members, cfg.DiskBytes, cfg.TrashGrace = 1, 1, devparams.DiskBytesMin, time.Second
	c := clustertest.StartOne(t, cfg)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	room := clustertest.AwaitStatus(t, c, func(st health.Status) bool { return st.Verdict == health.Healthy && st.Room != nil })
	promised := int(room.Room.WritableBytes)

	stored := fill(t, client, 2*promised/devparams.StripeBytes, "first")
	if n := len(stored) * devparams.StripeBytes; n < promised-devparams.StripeBytes || n > promised+promised/2 {
		t.Errorf("%d bytes were promised, %d fit", promised, n)
	}
	// Two hosts' heartbeats make it FULL; those of the others may be older than the PUTs.
	quorums := uint64(len(stored)) * devparams.StripeBytes * 5 / 6
	st := clustertest.AwaitStatus(t, c, func(st health.Status) bool { return st.Verdict == health.IsFull && st.Capacity.StoredBytes >= quorums })
	if !clustertest.Raised(st, health.Full, "") || st.Room.GroupsFull != st.Groups || st.Room.WritableBytes != 0 || st.Capacity.UsableBytes > st.Capacity.StoredBytes*3/2 {
		t.Errorf("full: %+v, %+v, %v", st.Capacity, st.Room, st.Codes)
	}
	out, err := exec.Command(devtest.Program(t), "status", "--check", "--dir", cfg.Dir).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 10 {
		t.Errorf("ashlar status --check: %v", err)
	}
	for _, word := range []string{"FULL   ", "! FULL  PUTs to", "/d01", "Next:  delete objects"} {
		if !strings.Contains(string(out), word) {
			t.Errorf("ashlar status does not say %q", word)
		}
	}
	t.Logf("\n%s", out)
	clustertest.CheckAll(t, client, stored, "the cluster is full")

	var kept []clustertest.Object
	for i, o := range stored {
		if i%2 == 0 {
			kept = append(kept, o)
			continue
		}
		ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "DELETE "+o.Key)
		_, err := client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &o.Key})
		done()
		if err != nil {
			t.Fatalf("DELETE on a full cluster: %v", err)
		}
	}
	devtest.AwaitHealthy(t, clustertest.HealBound, c.Status)
	again := clustertest.Object{Key: "again", Seq: 1, Body: clustertest.Content(29, "again", 1, devparams.StripeBytes)}
	clustertest.PutAll(t, client, []clustertest.Object{again})
	clustertest.CheckAll(t, client, append(kept, again), "there is room again")
}

// fill puts stripes until one is refused, which must say why, and returns what was taken.
func fill(t *testing.T, client *s3.Client, most int, prefix string) (stored []clustertest.Object) {
	t.Helper()
	for i := range most {
		key := fmt.Sprintf("%s/%d", prefix, i)
		o := clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(29, key, 1, devparams.StripeBytes)}
		ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "PUT "+key)
		err := clustertest.Put(ctx, client, o)
		done()
		if err == nil {
			stored = append(stored, o)
			continue
		}
		var answer smithy.APIError
		if clustertest.HTTPStatus(err) != 503 || !errors.As(err, &answer) || answer.ErrorCode() != "SlowDown" ||
			!strings.Contains(answer.ErrorMessage(), "cluster is full") || !strings.Contains(answer.ErrorMessage(), "Delete objects") {
			t.Fatalf("after %d objects: %v; want SlowDown that says that the cluster is full, and what to do", i, err)
		}
		return stored
	}
	t.Fatalf("%d objects of %d bytes were taken, and nothing is refused", most, devparams.StripeBytes)
	return nil
}
