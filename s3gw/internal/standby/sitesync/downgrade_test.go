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

func (s *site) admitsVersion5(want bool) {
	s.w.t.Helper()
	r, err := s.rows.Get(s.w.t.Context(), 0, stateKey)
	s.w.must(err)
	if bytes.Contains(r.Value, []byte(`"Format":1,`)) != want || (s.status().NeedsVersion == 0) != want {
		s.w.t.Errorf("want %t, but %s has the state %s", want, s.name, r.Value)
	}
}

func (s *site) applyDeletions() {
	s.w.t.Helper()
	_, err := s.any().ApplyDeletions(s.w.t.Context(), replication.DeletionFilter{}, false)
	s.w.must(err)
}

func TestVersion5IsRejectedOnlyWhileItWouldDoDamage(t *testing.T) {
	withDelayedDeletion(t, "overwrites", func(t *testing.T, west *site) {
		w, east := west.w, west.other()
		west.admitsVersion5(true)
		east.put("bucket", "k", "second")
		w.sync()
		west.admitsVersion5(false)
		west.applyDeletions()
		west.admitsVersion5(true)

		// An overwrite is on its way to the shard while the standby finds that it keeps nothing.
		arrive := make(chan struct{})
		west.rows.hold.Store(new(func(_ ashlar.ShardID, txn *meta.Txn) {
			if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindObject }) {
				<-arrive
			}
		}))
		east.put("bucket", "k", "third")
		w.await("it is announced", func() bool { return west.status().NeedsVersion != 0 })
		west.applyDeletions()
		close(arrive)
		w.sync()
		west.keeps("bucket", "k", "second", "third")
		west.admitsVersion5(false)
		west.promote(false)
		west.admitsVersion5(true)
	})
	withDelayedDeletion(t, "a shorter delay", func(t *testing.T, west *site) {
		west.w.must(west.other().any().Add(t.Context(), "west", 0))
		west.w.sync()
		west.admitsVersion5(false)
		west.w.must(west.any().SetDelay(t.Context(), 0))
		west.admitsVersion5(true)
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
