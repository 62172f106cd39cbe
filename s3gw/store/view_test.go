package store

import (
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
)

func TestChangesOfBucketsCommitTheRecordOfAView(t *testing.T) {
	m := &topology.Map{Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}}
	var s *Store
	ctx := t.Context()
	changes := []func() error{
		func() error { return s.CreateBucket(ctx, "me", "b", "") },
		func() error { return s.PutSetting(ctx, "b", "tagging", []byte("tags")) },
		func() error { return s.SetBucketReads(ctx, "b", Reads{Stale: true}) },
		func() error { return s.SetQuota(ctx, "b", Quota{Objects: 1}) },
		func() error { return s.SetVersioning(ctx, "b", VersioningEnabled) },
		func() error { return s.SetObjectLock(ctx, "b", nil) },
		func() error {
			return s.Subscribe(ctx, "b", Reader{Name: "r"}, func(Access) ([]byte, error) { return []byte("on"), nil })
		},
		func() error { return s.DeleteBucket(ctx, "b") },
	}
	for _, way := range []string{"view", "beside a view"} {
		plain := New(metatest.NewModel(), nil, func() *topology.Map { return m }, Options{})
		t.Cleanup(plain.Close)
		for i, do := range changes {
			change := audit.NewChange(audit.Record{})
			view := plain.With(CallOptions{Audit: change})
			s = plain
			if way == "view" {
				s = view
			}
			if err := do(); err != nil {
				t.Fatalf("%s, change %d: %v", way, i, err)
			}
			unwritten, _ := change.End(audit.OK)
			committed, wanted := unwritten == nil, way == "view"
			if committed != wanted {
				t.Errorf("%s, change %d: the record was committed: %t", way, i, committed)
			}
		}
	}
}
