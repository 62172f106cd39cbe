package sitesync

import (
	"errors"
	"strings"
	"testing"
	"time"

	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// The setting reaches the standby with a new bucket and with a change, and closes that site to older releases.
func TestStandbyGetsCompressionSetting(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		g, ctx, text := east.any(), t.Context(), strings.Repeat("a line\n", 2000)
		w.must(errors.Join(east.createBucket("early", ""), east.createBucket("late", ""), g.store.SetCompression(ctx, "early", true)))
		east.put("early", "key", text)
		w.pair(time.Hour)
		w.must(errors.Join(g.store.SetCompression(ctx, "early", false), g.store.SetCompression(ctx, "late", true)))
		w.sync()
		time.Sleep(2 * time.Second) // for the caches
		for bucket, want := range map[string]bool{"early": false, "late": true} {
			if a, err := west.any().store.Access(ctx, bucket); err != nil || a.Compresses() != want {
				t.Errorf("%s compresses at the standby: %t, %v", bucket, a.Compresses(), err)
			}
		}
		if stored := west.m.Load().Stored; stored&topology.StoresCompression == 0 {
			t.Errorf("the standby's map has only %v", stored)
		}
		if err := west.any().store.SetCompression(ctx, "early", true); err == nil {
			t.Error("the standby accepts a change")
		}
		west.has("early", "key", text)
		w.agree()

		east.remove("early", "key", "")
		w.sync()
		w.must(errors.Join(g.store.DeleteBucket(ctx, "early"), east.createBucket("early", "")))
		w.sync()
		w.await("the standby keeps a copy", func() bool { return len(west.status().KeptBuckets) == 1 })
		kept := west.status().KeptBuckets[0]
		west.has(kept, "key", text)
		if a, err := west.any().store.Access(ctx, kept); err != nil || a.Setting(row.SettingCompression) == nil {
			t.Errorf("the kept copy does not say that it may hold compressed objects: %v", err)
		}
	})
}

// holdsCompressed requires compressed content in a bucket whose record has compression as switched off.
func (s *site) holdsCompressed(t *testing.T, bucket string) {
	t.Helper()
	time.Sleep(2 * time.Second) // for the caches
	a, err := s.any().store.Access(t.Context(), bucket)
	s.w.must(err)
	if setting := string(a.Setting(row.SettingCompression)); setting != "off" || s.saved(bucket) == 0 {
		t.Errorf("%s has the setting %q, and saves %d bytes", s.name, setting, s.saved(bucket))
	}
	if stored := s.m.Load().Stored; stored&topology.StoresCompression == 0 {
		t.Errorf("the map of %s has only %v", s.name, stored)
	}
}

func TestConflictKeepsThatABucketHadCompression(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.separate(func() {
			w.must(east.any().store.SetCompression(t.Context(), "bucket", true))
			w.must(west.any().store.SetCompression(t.Context(), "bucket", false)) // a change, but no setting
			east.put("bucket", "key", strings.Repeat("a line\n", 2000))
		})
		east.holdsCompressed(t, "bucket")
		west.holdsCompressed(t, "bucket")
	})
}
