package sitesync

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// beginRecovery takes a site that is down back to a snapshot. The rows that it has written since are
// its second history, which finish adds as `ashlar recover` does.
func (s *site) beginRecovery(restore func()) (finish func()) {
	ctx, old := s.w.t.Context(), s.rows
	restore()
	var saved []meta.Row
	for _, c := range old.log[len(s.rows.log):] {
		for _, put := range c.txn.Puts {
			if put.Key[0] == row.KindBucket || put.Key[0] == row.KindObject {
				saved = slices.DeleteFunc(saved, func(r meta.Row) bool { return string(r.Key) == string(put.Key) })
				saved = append(saved, meta.Row{Key: put.Key, Value: put.Value})
			}
		}
	}
	s.changeMap(func(m *topology.Map) { m.Restore.Unfinished.ID, m.Generation = ashlar.NewID(), m.Generation+1 })
	s.start()
	return func() {
		adopter := store.NewAdopter(s.rows)
		for _, r := range saved {
			s.w.must(adopter.Prepare(ctx, r))
		}
		_, err := store.MendBuckets(ctx, s.rows)
		s.w.must(err)
		for _, r := range saved {
			s.w.must(adopter.Add(ctx, r))
		}
		s.changeMap(func(m *topology.Map) { m.Restore.Unfinished = topology.Unfinished{} })
	}
}

func TestRowsThatARecoveryAddsLaterReachBothSites(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	for name, c := range map[string]struct {
		bucket  string
		returns bool
	}{
		"an object of a former primary": {"bucket", true},
		"an object of a primary":        {"bucket", false},
		"a bucket of a primary":         {"second", false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, west *site) {
				w.must(east.createBucket("bucket", ""))
				w.pair(0)
				w.cut.Store(true)
				restore := east.snapshot()
				w.must(east.createBucket("second", ""))
				east.put(c.bucket, "k", "the only copy")
				east.halt()
				finish := east.beginRecovery(restore)
				w.cut.Store(false)
				w.await("east has stepped down", func() bool { return east.status().Role == standby })
				if c.returns {
					west.promote(false)
					time.Sleep(time.Minute)
				} else {
					east.promote(true)
					w.sync()
				}
				finish()
				w.sync()
				east.has(c.bucket, "k", "the only copy")
				west.has(c.bucket, "k", "the only copy")
				w.agree()
			})
		})
	}
}

func TestStandbyDropsWhatARecoveryRevivesLater(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		restore := west.snapshot()
		east.put("bucket", "k", "deleted")
		w.sync()
		west.halt()
		east.remove("bucket", "k", "")
		finish := west.beginRecovery(restore)
		w.sync()
		time.Sleep(time.Minute)
		finish()
		w.sync()
		w.await("the standby has dropped the version", func() bool { return len(west.versions("bucket", "")) == 0 })
	})
}
