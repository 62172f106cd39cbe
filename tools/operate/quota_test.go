package operate

import (
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

func TestAnOmittedLimitOfAQuotaStays(t *testing.T) {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
	c := &Cluster{Maps: func() *topology.Map { return m }, Meta: metatest.NewModel()}
	s := store.New(c.Meta, nil, c.Maps, store.Options{})
	defer s.Close()
	if err := s.CreateBucket(t.Context(), "me", "photos", ""); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		bytes, objects *uint64
		want           [2]uint64
	}{
		{new(uint64(100)), nil, [2]uint64{100, 0}},
		{nil, new(uint64(5)), [2]uint64{100, 5}},
		{new(uint64(200)), nil, [2]uint64{200, 5}},
		{new(uint64(0)), nil, [2]uint64{0, 5}},
		{nil, new(uint64(0)), [2]uint64{}},
	} {
		got, err := c.quota(t.Context(), QuotaArgs("photos", step.bytes, step.objects))
		if err != nil || [2]uint64{got.QuotaBytes, got.QuotaObjects} != step.want {
			t.Fatalf("step %d: %+v, %v; want %v", i, got, err, step.want)
		}
	}
}
