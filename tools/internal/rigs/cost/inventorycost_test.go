//go:build integration

package cost

import (
	"bufio"
	"compress/gzip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar/tools/internal/rigs/clustertest"
)

// TestInventoryCost prints, with -v, how long a report takes and what a client that overwrites
// keys meanwhile notices. It checks the number of rows.
func TestInventoryCost(t *testing.T) {
	t.Parallel()
	c, sdk := startFeedCost(t)
	ctx, reports := t.Context(), new("reports")
	_, err := sdk.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: reports})
	c.must(err)
	_, err = sdk.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: reports, Policy: new(`{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Principal":{"Service":"s3.amazonaws.com"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::reports/*"}}`)})
	c.must(err)
	c.report("compaction after the fill", c.awaitIdle)
	c.baseline("before the report", sdk)
	_, err = sdk.PutBucketInventoryConfiguration(ctx, &s3.PutBucketInventoryConfigurationInput{Bucket: new(clustertest.BucketName), Id: new("all"),
		InventoryConfiguration: &types.InventoryConfiguration{
			Id: new("all"), IsEnabled: new(true), IncludedObjectVersions: "Current", Schedule: &types.InventorySchedule{Frequency: "Weekly"},
			OptionalFields: []types.InventoryOptionalField{"Size", "LastModifiedDate", "ETag"},
			Destination:    &types.InventoryDestination{S3BucketDestination: &types.InventoryS3BucketDestination{Bucket: new("arn:aws:s3:::reports"), Format: "CSV"}},
		}})
	c.must(err)

	var files []types.Object
	began := time.Now()
	c.report("report", func() {
		c.latency("during the report", sdk, func() bool {
			if time.Since(began) > clustertest.HealBound+time.Duration(c.keys)*100*time.Microsecond {
				t.Fatal("no report came")
			}
			out, err := sdk.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: reports})
			c.must(err)
			files = out.Contents
			return slices.ContainsFunc(files, func(o types.Object) bool { return strings.HasSuffix(*o.Key, "manifest.checksum") })
		})
	})
	c.baseline("afterwards", sdk)

	rows := 0
	for _, f := range slices.DeleteFunc(files, func(o types.Object) bool { return !strings.HasSuffix(*o.Key, ".gz") }) {
		out, err := sdk.GetObject(ctx, &s3.GetObjectInput{Bucket: reports, Key: f.Key})
		c.must(err)
		text, err := gzip.NewReader(out.Body)
		c.must(err)
		for lines := bufio.NewScanner(text); lines.Scan(); {
			rows++
		}
		out.Body.Close()
	}
	if rows != c.keys {
		t.Errorf("%d rows for %d keys", rows, c.keys)
	}
}

// awaitIdle waits until the process uses little CPU. The wait is bounded, since other tests may run in it.
func (c *feedCost) awaitIdle() {
	bound := time.Duration(c.keys) * 30 * time.Microsecond
	for end := time.Now().Add(bound); time.Now().Before(end); {
		if wall, cpu := c.measure(func() { time.Sleep(bound / 50) }); cpu < wall/5 {
			return
		}
	}
}

// baseline measures without a report, for about a quarter of the time that one takes.
func (c *feedCost) baseline(when string, sdk *s3.Client) {
	end := time.Now().Add(time.Duration(c.keys) * 5 * time.Microsecond)
	c.latency(when, sdk, func() bool { return time.Now().After(end) })
}

// latency writes and reads one object of 4 KiB after the other.
func (c *feedCost) latency(when string, sdk *s3.Client, over func() bool) {
	var times []time.Duration
	for n := 1; n%20 != 0 || !over(); n++ {
		key := c.key(n % c.keys)
		took, _ := c.measure(func() {
			c.must(clustertest.Put(c.Context(), sdk, clustertest.Object{Key: key, Seq: n, Body: clustertest.Content(1, key, n, 4096)}))
			_, err := clustertest.Get(c.Context(), sdk, key, "")
			c.must(err)
		})
		times = append(times, took)
		time.Sleep(10 * time.Millisecond)
	}
	slices.Sort(times)
	c.Logf("PUT and GET %s, %d times: median %v, p99 %v", when, len(times), times[len(times)/2], times[len(times)*99/100])
}
