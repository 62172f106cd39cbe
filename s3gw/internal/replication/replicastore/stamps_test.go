package replicastore_test

import (
	"testing"
	"testing/synctest"
	"time"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
)

// Two sites order their changes of a version by the stamps. So a request must move the stamp of what it
// changes, and no other.
func TestAChangeMovesOnlyItsOwnStamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, LockBucket, Replicate, PutObject("x"))
		retain := func(days int) Step {
			until := time.Now().AddDate(0, 0, days)
			return func(s *Scene) error { return s.SetRetention(s.Ctx, "b", "k", "", store.Governance, until, true) }
		}
		type moved struct{ tags, retention, hold, bypassed bool }
		for i, c := range []struct {
			change Step
			moved
		}{
			{TagVersion(""), moved{tags: true}}, {TagVersion(""), moved{}},
			{HoldVersion(""), moved{hold: true}}, {HoldVersion(""), moved{}},
			{retain(9), moved{retention: true}}, {retain(9), moved{}}, {retain(8), moved{retention: true, bypassed: true}},
		} {
			was := s.Head(t, "k", "").Replication
			s.Do(c.change)
			is := s.Head(t, "k", "").Replication
			got := moved{is.Stamps.Tags > was.Stamps.Tags, is.Stamps.Retention > was.Stamps.Retention, is.Stamps.Hold > was.Stamps.Hold, is.Bypassed > was.Bypassed}
			if got != c.moved {
				t.Errorf("change %d moves %+v, want %+v", i, got, c.moved)
			}
		}
	})
}
