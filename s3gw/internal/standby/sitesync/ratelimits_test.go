package sitesync

import (
	"testing"

	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam/directory"
)

func TestStandbyAppliesRateLimitsOnceItIsUpgraded(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		upgrade := func(m *topology.Map) { m.Level = topology.Level7 }
		limit := func(rate float64) {
			_, err := directory.Rates{Directory: east.any().users}.Set(ctx, account.KindUser, "ann", &rate, nil)
			w.must(err)
			w.sync()
		}
		_, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		east.changeMap(upgrade)
		limit(5)
		there := directory.Rates{Directory: west.any().users}
		found, err := there.Directory.Survey(ctx)
		w.must(err)
		if all, err := there.List(ctx); err != nil || len(all) != 1 || (found|west.m.Load().Stored).LevelMin() > topology.Level6 {
			t.Errorf("the standby must have the limit, and keep its gateways of version 6: %v, %q, %v", all, found, err)
		}
		west.changeMap(upgrade)
		if found, err := there.Directory.Survey(ctx); err != nil || found&topology.StoresRateLimits == 0 {
			t.Errorf("after the upgrade, a survey finds %q: %v", found, err)
		}
		limit(7)
		if all, err := there.Stored(ctx); err != nil || len(all) != 1 || all[0].RequestsPerSecond != 7 {
			t.Errorf("the standby applies %v: %v", all, err)
		}
	})
}
