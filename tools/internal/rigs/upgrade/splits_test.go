//go:build upgrade

package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/store"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/released"
)

func TestSplitPartitionsContinueToSplit(t *testing.T) {
	older := released.Program(t, *from)
	c := newCluster(t, older, "--partition-size", "64KiB")
	c.restart(older, services...)
	c.await("the release is healthy", healthy)
	client := clustertest.S3Client(t, c.url, c.cfg)
	clustertest.MakeBucket(t, client)

	byRange := func(p store.Partition) bool { return p.From+p.To != "" }
	objects := c.fillUntil(client, nil, "split by range", 1, byRange)
	t.Logf("the release: %d objects in %d partitions", len(objects), len(c.partitions()))
	list := &s3.ListObjectsV2Input{Bucket: new(clustertest.BucketName), MaxKeys: new(int32(50))}
	first, err := client.ListObjectsV2(t.Context(), list)
	must(t, err)

	for _, name := range services {
		c.restart(c.current, name)
		c.await(name+" is upgraded", healthy)
	}
	c.await("the upgrade is complete", upgraded)
	objects = c.fillUntil(client, objects, "split by range", len(c.partitions())+1, byRange)
	t.Logf("upgraded: %d objects in %d partitions", len(objects), len(c.partitions()))

	listed := first.Contents
	list.ContinuationToken = first.NextContinuationToken // the older release's
	for pages := s3.NewListObjectsV2Paginator(client, list); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		must(t, err)
		listed = append(listed, page.Contents...)
	}
	if len(listed) != len(objects) {
		t.Fatalf("%d objects are listed, want %d", len(listed), len(objects))
	}
	for i, o := range objects {
		if *listed[i].Key != o.Key {
			t.Fatalf("%.6s is listed in place of %.6s", *listed[i].Key, o.Key)
		}
	}
	clustertest.CheckAll(t, client, objects, "at the end")
}

func (c *cluster) partitions() []store.Partition {
	out, err := c.try("partition", "list", clustertest.BucketName, "--json", "--placement", c.members)
	must(c.t, err)
	var list store.Partitions
	must(c.t, json.Unmarshal(out, &list))
	return list.Partitions
}

// fillUntil adds objects with long, ascending keys until there are enough partitions, and all are as wanted.
func (c *cluster) fillUntil(client *s3.Client, objects []clustertest.Object, what string, atLeast int, ok func(store.Partition) bool) []clustertest.Object {
	devtest.Eventually(c.t, patience, func() error {
		var puts errgroup.Group
		puts.SetLimit(8)
		for range 60 {
			n := len(objects)
			o := clustertest.Object{Key: fmt.Sprintf("%06d%s", n, strings.Repeat("k", 900)), Seq: 1, Body: []byte{byte(n), byte(n >> 8)}}
			objects = append(objects, o)
			puts.Go(func() error { return clustertest.Put(c.t.Context(), client, o) })
		}
		must(c.t, puts.Wait())
		time.Sleep(2 * time.Second)
		all := c.partitions()
		if len(all) < atLeast {
			return fmt.Errorf("%d partitions, want at least %d", len(all), atLeast)
		}
		if rest := slices.DeleteFunc(all, ok); len(rest) > 0 {
			return fmt.Errorf("not %s: %+v", what, rest)
		}
		return nil
	})
	return objects
}
