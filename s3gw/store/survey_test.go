package store

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
)

// Each format is in the map before it is written, and a survey finds it if nobody recorded it.
func TestFormatsAreRecordedAndFound(t *testing.T) {
	setting := func(name, value string) func(*rig, *Store) error {
		return func(r *rig, s *Store) error { return s.PutSetting(r.ctx, "b", name, []byte(value)) }
	}
	for name, c := range map[string]struct {
		write func(*rig, *Store) error
		want  topology.StoredFormats
	}{
		"an ordinary policy": {setting(catalog.PolicySetting, `{"Version":"2012-10-17"}`), 0},
		"MinIO's rules":      {setting(catalog.PolicySetting, `{"Version":"MinIO"}`), topology.StoresMinIOPolicies},
		"audited requests":   {setting(AuditSetting, "requests"), topology.StoresAuditedBuckets},
		"compression":        {func(r *rig, s *Store) error { return s.SetCompression(r.ctx, "b", true) }, topology.StoresCompression},
		"compression that was switched off": {func(r *rig, s *Store) error {
			return errors.Join(s.SetCompression(r.ctx, "b", true), s.SetCompression(r.ctx, "b", false))
		}, topology.StoresCompression},
		"compression that was never on": {func(r *rig, s *Store) error { return s.SetCompression(r.ctx, "b", false) }, 0},
		"a split by hash":               {func(r *rig, s *Store) error { return s.SplitPartition(r.ctx, "b", 0) }, 0},
		"two splits at once": {func(r *rig, s *Store) error {
			_ = s.SplitPartition(r.ctx, "b", 0) // it has begun already when this is repeated
			return s.SplitPartition(r.ctx, "b", 1)
		}, topology.StoresRangeSplits},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := bareRig(t.Context())
				defer r.Close()
				want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 2}), nil)
				var recorded topology.StoredFormats
				quorum := errors.New("no leader")
				s := New(r.meta, r.stripes, testMap, Options{RecordFormats: func(_ context.Context, f topology.StoredFormats) error {
					recorded |= f
					return quorum
				}})
				found := func(formats topology.StoredFormats) {
					t.Helper()
					if needs, err := r.Survey(r.ctx); err != nil || needs.Formats != formats {
						t.Errorf("the survey finds %q, want %q: %v", needs.Formats, formats, err)
					}
				}
				if c.want != 0 {
					want(t, c.write(r, s), quorum)
					found(0)
					quorum = nil
				}
				want(t, c.write(r, s), nil)
				if found(c.want); recorded != c.want {
					t.Errorf("recorded %q, want %q", recorded, c.want)
				}
			})
		})
	}
}

func TestSurveyFindsTheLastShard(t *testing.T) {
	r := bareRig(t.Context())
	defer r.Close()
	if needs, err := r.Survey(r.ctx); err != nil || needs != (Needs{}) {
		t.Fatalf("without buckets: %+v, %v", needs, err)
	}
	shards := map[string][]uint32{}
	for _, name := range []string{"a", "b", "c"} {
		want(t, r.CreateBucketWith(r.ctx, "me", name, "", BucketOptions{Slots: 1}), nil)
		b, err := r.catalog.LookupFresh(r.ctx, name)
		want(t, err, nil)
		shards[name] = b.Row.Slots
	}
	last := slices.Max(slices.Concat(shards["a"], shards["b"], shards["c"]))
	if needs, err := r.Survey(r.ctx); err != nil || needs.LastShard != ashlar.ShardID(last) || !slices.Contains(shards[needs.Bucket], last) {
		t.Errorf("%+v, %v; the buckets are on %v", needs, err, shards)
	}
}
