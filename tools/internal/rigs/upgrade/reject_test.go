//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/released"
	"ashlar/tools/operate"
)

// beforeVersion5 runs a test with each release that knows neither compression nor merges.
func beforeVersion5(t *testing.T, test func(t *testing.T, older string)) {
	cases := 0
	for name := range strings.SplitSeq(*from, ",") {
		older := released.Program(t, name)
		help, err := (&cluster{}).command(t.Context(), older, "--help").Output()
		must(t, err)
		if !bytes.Contains(help, []byte("\n  site ")) { // version 5 added that command
			cases++
			t.Run(filepath.Base(name), func(t *testing.T) { test(t, older) })
		}
	}
	if cases == 0 {
		t.Skipf("none of %s is older than version 5", *from)
	}
}

func TestReleasesRejectCompression(t *testing.T) { beforeVersion5(t, rejectCompression) }

func rejectCompression(t *testing.T, older string) {
	c := newCluster(t, older)
	c.restart(older, services...)
	c.await("the release is healthy", healthy)
	client := clustertest.S3Client(t, c.url, c.cfg)
	clustertest.MakeBucket(t, client)
	objects := []clustertest.Object{{Key: "before", Seq: 1, Body: bytes.Repeat([]byte("an old line\n"), 1e5)}}
	must(t, clustertest.Put(t.Context(), client, objects[0]))
	compression := func(word ...string) (state operate.Compression, err error) {
		out, err := c.try(append([]string{"bucket", "compression", "--json", "--placement", c.members, clustertest.BucketName}, word...)...)
		if err == nil {
			err = json.Unmarshal(out, &state)
		}
		return state, err
	}

	c.restart(c.current, "p1", "p2", "p3", "a1", "c1", "g1")
	c.await("one host runs the release", func(st health.Status) bool { return healthy(st) && st.FeatureLevel < topology.Level5 })
	if _, err := compression("on"); err == nil || !strings.Contains(err.Error(), "complete the upgrade") {
		t.Fatalf("with an older host: %v", err)
	}
	c.restart(c.current, "b1")
	c.await("the upgrade is complete", upgraded)
	_, err := compression("on")
	must(t, err)
	time.Sleep(2 * time.Second) // until the gateway applies it
	objects = append(objects, clustertest.Object{Key: "after", Seq: 1, Body: bytes.Repeat([]byte("a new line\n"), 1e5)})
	must(t, clustertest.Put(t.Context(), client, objects[1]))
	if state, err := compression("off"); err != nil || state.SavedBytes < 1e6 {
		t.Fatalf("%+v, %v", state, err)
	}
	c.expectRejection(older, client, objects)
}

func TestReleasesRejectMerges(t *testing.T) { beforeVersion5(t, rejectMerges) }

func rejectMerges(t *testing.T, older string) {
	c := newCluster(t, older)
	gateway, err := os.ReadFile(c.file("g1"))
	must(t, err)
	must(t, os.WriteFile(c.file("g1"), append([]byte("partition-bytes = 65536\n"), gateway...), 0o600))
	c.restart(c.current, services...)
	c.await("the upgrade is complete", upgraded)
	client := clustertest.S3Client(t, c.url, c.cfg)
	clustertest.MakeBucket(t, client)
	unsplit := len(c.partitions())
	objects := c.fillUntil(client, nil, "split", unsplit+4, func(store.Partition) bool { return true })
	deleted, kept := objects[:len(objects)-1], objects[len(objects)-1:]
	most := len(c.partitions()) // before the deletes, during which partitions already merge
	for _, o := range deleted {
		_, err := client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(clustertest.BucketName), Key: &o.Key})
		must(t, err)
	}
	devtest.Eventually(t, patience, func() error {
		n := len(c.partitions())
		if most = max(most, n); n == most {
			return errors.New("no partition has merged")
		}
		return nil
	})
	must(t, os.WriteFile(c.file("g1"), gateway, 0o600)) // version 2 does not know the key
	c.expectRejection(older, client, kept)
}

// expectRejection requires that the older release neither joins nor serves, and that it does no harm.
func (c *cluster) expectRejection(older string, client *s3.Client, objects []clustertest.Object) {
	t := c.t
	for _, name := range []string{"b1", "g1"} {
		c.restart(older, name)
		c.await(name+" is rejected", func(st health.Status) bool { return clustertest.Raised(st, health.ServiceTooOld, name) })
		c.restart(c.current, name)
	}

	c.restart(older, services...)
	devtest.Eventually(t, patience, func() error {
		for _, name := range []string{"p1", "p2", "p3"} {
			if log, _ := os.ReadFile(c.log(name)); bytes.Contains(log, []byte("versions 1 to 4 would misread the metadata")) {
				return nil
			}
		}
		return errors.New("no older member says why it does not lead")
	})
	for _, o := range objects {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		_, err := client.GetObject(ctx, &s3.GetObjectInput{Bucket: new(clustertest.BucketName), Key: &o.Key})
		cancel()
		t.Logf("GET %.6s from the release: %v", o.Key, err)
		if err == nil || strings.Contains(err.Error(), "StatusCode: 404") {
			t.Errorf("the release does not reject %s", o.Key)
		}
	}
	c.restart(c.current, services...)
	c.await("the second upgrade is complete", upgraded)
	clustertest.CheckAll(t, client, objects, "at the end")
}
