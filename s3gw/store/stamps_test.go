package store

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/replication"
)

func replicate(s *scene) error {
	c := &replication.Config{Rules: []replication.Rule{{Status: replication.Enabled}}, Remotes: []replication.Remote{{Target: "t", Bucket: "b"}}}
	return s.Subscribe(s.ctx, "b", Reader{Name: replication.Setting}, func(Access) ([]byte, error) { return json.Marshal(c) })
}

// Two sites order their changes of a version by the stamps. So a request must move the stamp of what it
// changes, and no other.
func TestAChangeMovesOnlyItsOwnStamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, lockBucket, replicate, putObject("x"))
		retain := func(days int) step {
			until := time.Now().AddDate(0, 0, days)
			return func(s *scene) error { return s.SetRetention(s.ctx, "b", "k", "", Governance, until, true) }
		}
		type moved struct{ tags, retention, hold, bypassed bool }
		for i, c := range []struct {
			change step
			moved
		}{
			{tagVersion(""), moved{tags: true}}, {tagVersion(""), moved{}},
			{holdVersion(""), moved{hold: true}}, {holdVersion(""), moved{}},
			{retain(9), moved{retention: true}}, {retain(9), moved{}}, {retain(8), moved{retention: true, bypassed: true}},
		} {
			was := s.head(t, "k", "").Replication
			s.do(c.change)
			is := s.head(t, "k", "").Replication
			got := moved{is.Stamps.Tags > was.Stamps.Tags, is.Stamps.Retention > was.Stamps.Retention, is.Stamps.Hold > was.Stamps.Hold, is.Bypassed > was.Bypassed}
			if got != c.moved {
				t.Errorf("change %d moves %+v, want %+v", i, got, c.moved)
			}
		}
	})
}
