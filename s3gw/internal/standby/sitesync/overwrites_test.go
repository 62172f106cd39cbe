package sitesync

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// expectsOverwrites reports whether the stored state says that an overwritten version may be kept.
func (s *site) expectsOverwrites() bool {
	r, err := s.rows.Get(s.w.t.Context(), 0, stateKey)
	s.w.must(err)
	return bytes.Contains(r.Value, []byte(`"OverwriteStep":`))
}

func (s *site) wantOverwrites(want bool) {
	s.w.t.Helper()
	if s.expectsOverwrites() != want {
		s.w.t.Errorf("%s expects overwritten versions: %t", s.name, !want)
	}
}

func (s *site) applyDeletions() {
	s.w.t.Helper()
	_, err := s.any().ApplyDeletions(s.w.t.Context(), replication.DeletionFilter{}, false)
	s.w.must(err)
}

func TestTheStateSaysWhetherAnOverwrittenVersionIsKept(t *testing.T) {
	withDelayedDeletion(t, "overwrites", func(t *testing.T, west *site) {
		w, east := west.w, west.other()
		west.wantOverwrites(false)
		east.put("bucket", "k", "second")
		w.sync()
		west.wantOverwrites(true)
		west.applyDeletions()
		west.wantOverwrites(false)

		// An overwrite is on its way to the shard while the standby finds that it keeps nothing.
		arrive := make(chan struct{})
		west.rows.hold.Store(new(func(_ ashlar.ShardID, txn *meta.Txn) {
			if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindObject }) {
				<-arrive
			}
		}))
		east.put("bucket", "k", "third")
		w.await("it is announced", west.expectsOverwrites)
		west.applyDeletions()
		close(arrive)
		w.sync()
		west.keeps("bucket", "k", "second", "third")
		west.wantOverwrites(true)
		west.promote(false)
		west.wantOverwrites(false)
	})
}

func TestSwitchOverWithoutAChoiceChangesNoBucket(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		w.must(east.any().store.SetLifecycle(ctx, "bucket", &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1}}}))
		east.put("bucket", "k", "old")
		w.pair(time.Hour)
		w.must(west.any().DecideDeletions(ctx, ""))
		east.put("bucket", "k", "new")
		_, err := west.any().Promote(ctx, false)
		wantError(t, err, "--deletions")
		west.promote(false)
		w.sync()

		w.must(east.any().DecideDeletions(ctx, ""))
		west.remove("bucket", "k", "")
		_, err = east.any().Promote(ctx, false)
		w.must(err)
		if c, err := east.any().store.Lifecycle(ctx, "bucket"); err != nil || !c.Rules[0].Enabled {
			t.Errorf("the rules are %+v, %v", c, err)
		}
		east.deletesUnversioned("bucket", "k")
	})
}
