package catalog_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
)

// Each format is in the map before it is written, and a survey finds it if nobody recorded it.
func TestFormatsAreRecordedAndFound(t *testing.T) {
	setting := func(name, value string) func(*Rig, *store.Store) error {
		return func(r *Rig, s *store.Store) error { return s.PutSetting(r.Ctx, "b", name, []byte(value)) }
	}
	for name, c := range map[string]struct {
		write func(*Rig, *store.Store) error
		want  topology.StoredFormats
	}{
		"an ordinary policy": {setting(catalog.PolicySetting, `{"Version":"2012-10-17"}`), 0},
		"MinIO's rules":      {setting(catalog.PolicySetting, `{"Version":"MinIO"}`), topology.StoresMinIOPolicies},
		"audited requests":   {setting(store.AuditSetting, "requests"), topology.StoresAuditedBuckets},
		"compression":        {func(r *Rig, s *store.Store) error { return s.SetCompression(r.Ctx, "b", true) }, topology.StoresCompression},
		"compression that was switched off": {func(r *Rig, s *store.Store) error {
			return errors.Join(s.SetCompression(r.Ctx, "b", true), s.SetCompression(r.Ctx, "b", false))
		}, topology.StoresCompression},
		"compression that was never on": {func(r *Rig, s *store.Store) error { return s.SetCompression(r.Ctx, "b", false) }, 0},
		"a split by hash":               {func(r *Rig, s *store.Store) error { return s.SplitPartition(r.Ctx, "b", 0) }, 0},
		"two splits at once": {func(r *Rig, s *store.Store) error {
			_ = s.SplitPartition(r.Ctx, "b", 0) // it has begun already when this is repeated
			return s.SplitPartition(r.Ctx, "b", 1)
		}, topology.StoresRangeSplits},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := BareRig(t.Context())
				defer r.Close()
				Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 2}), nil)
				var recorded topology.StoredFormats
				quorum := errors.New("no leader")
				s := store.New(r.Meta, r.Stripes, ClusterMap, store.Options{RecordFormats: func(_ context.Context, f topology.StoredFormats) error {
					recorded |= f
					return quorum
				}})
				found := func(formats topology.StoredFormats) {
					t.Helper()
					if needs, err := r.Survey(r.Ctx); err != nil || needs.Formats != formats {
						t.Errorf("the survey finds %q, want %q: %v", needs.Formats, formats, err)
					}
				}
				if c.want != 0 {
					Want(t, c.write(r, s), quorum)
					found(0)
					quorum = nil
				}
				Want(t, c.write(r, s), nil)
				found(c.want)
				if recorded != c.want {
					t.Errorf("recorded %q, want %q", recorded, c.want)
				}
			})
		})
	}
}

func TestSurveyFindsTheLastShard(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	if needs, err := r.Survey(r.Ctx); err != nil || needs != (store.Needs{}) {
		t.Fatalf("without buckets: %+v, %v", needs, err)
	}
	shards := map[string][]uint32{}
	for _, name := range []string{"a", "b", "c"} {
		Want(t, r.CreateBucketWith(r.Ctx, "me", name, "", store.BucketOptions{Slots: 1}), nil)
		b, err := r.Internals().Catalog.LookupFresh(r.Ctx, name)
		Want(t, err, nil)
		shards[name] = b.Row.Slots
	}
	last := slices.Max(slices.Concat(shards["a"], shards["b"], shards["c"]))
	if needs, err := r.Survey(r.Ctx); err != nil || needs.LastShard != ashlar.ShardID(last) || !slices.Contains(shards[needs.Bucket], last) {
		t.Errorf("%+v, %v; the buckets are on %v", needs, err, shards)
	}
}
