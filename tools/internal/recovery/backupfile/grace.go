package backupfile

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/orphan"
	"ashlar/placement/topology"
)

// reportWait covers the first report of a new cluster's daemons, which report every 15 seconds.
const reportWait = 20 * time.Second

// TrashGrace returns how long the hosts of a map keep the pieces of deleted objects. Any host may
// lead a shard and free its trash, so the shortest time counts.
func TrashGrace(ctx context.Context, m *topology.Map, store meta.Store) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	for {
		reports, err := orphan.Reports(ctx, store)
		if err != nil {
			return 0, err
		}
		var graces []time.Duration
		for _, r := range reports {
			if m.Host(r.Host) != nil {
				graces = append(graces, r.TrashGrace)
			}
		}
		if len(graces) > 0 {
			return slices.Min(graces), nil
		}
		if ashlar.Sleep(ctx, time.Second) != nil {
			return 0, errors.New("no daemon has reported its trash-grace: see `ashlar gc status`")
		}
	}
}
