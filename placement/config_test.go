package placement

import "testing"

func TestPartitionsOfANewBucket(t *testing.T) {
	for _, c := range []struct {
		NewCluster
		want uint8
	}{
		{NewCluster{}, 4},
		{NewCluster{ExpectHosts: 2}, 4},
		{NewCluster{Shards: 2}, 2},
		{NewCluster{ExpectHosts: 1}, 1},
		{NewCluster{ExpectHosts: 1, BucketShards: 3}, 3},
	} {
		if got := c.withDefaults().settings().BucketShards; got != c.want {
			t.Errorf("%+v: %d partitions, want %d", c.NewCluster, got, c.want)
		}
	}
}
