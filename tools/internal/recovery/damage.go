package recovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// restartMax bounds the wait for a daemon that starts again.
const restartMax = 2 * time.Minute

// discard has hosts start again with an empty metadata store, and waits until they respond.
func (r *Run) discard(ctx context.Context, hosts []topology.Host) error {
	ctx, cancel := context.WithTimeout(ctx, restartMax)
	defer cancel()
	for _, h := range hosts {
		r.say("Restarting the daemon on %s with an empty metadata store.", h.Name)
		for {
			_, err := r.ask(ctx, h.ID, wire.BackupRequest{Step: wire.BackupDiscard})
			if now := r.Place.Map().Host(h.ID); ashlar.Is(err, ashlar.Denied) && now != nil && now.Boot != h.Boot {
				break // its store is not damaged any more
			}
			if ashlar.Sleep(ctx, pollEvery) != nil {
				return fmt.Errorf("the daemon on %s has not started again: restart it, and run the command again: %w", h.Name, errors.Join(context.Cause(ctx), err))
			}
		}
	}
	return nil
}
