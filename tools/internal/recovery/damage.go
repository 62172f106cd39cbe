package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// restartMax bounds the wait for a daemon that starts again.
const restartMax = 2 * time.Minute

// examineAffected examines the shards that are down, and those that would lose their majority when a
// damaged metadata store is set aside. Examining those can show further damaged stores, so it repeats.
func (r *Run) examineAffected(ctx context.Context, wanted []ashlar.ShardID, down []health.Shard) (*Findings, []string, error) {
	for {
		f, plan, err := r.examineRunning(ctx, r.Place.Map(), down)
		if err != nil {
			return nil, nil, err
		}
		if plan, err = r.addForgottenShards(ctx, f, plan); err != nil {
			return nil, nil, err
		}
		if len(down) == 0 && f.newerMap == nil {
			return r.examineForgotten(ctx, f, plan)
		}
		if len(f.damaged) == 0 {
			return f, plan, nil
		}
		all, err := r.Place.Shards(ctx)
		if err != nil {
			return nil, nil, err
		}
		more := f.alsoDiscarded(all)
		if len(more) == 0 {
			return f, plan, nil
		}
		for _, id := range more {
			if len(wanted) > 0 && !slices.Contains(wanted, id) {
				return nil, nil, reject("a damaged metadata store has to be replaced, and shard %d has no replica elsewhere, or too few for a majority: "+
					"run `ashlar recover` for all shards", id)
			}
		}
		down = slices.DeleteFunc(all, func(sh health.Shard) bool { return f.shard(sh.Shard) == nil && !slices.Contains(more, sh.Shard) })
	}
}

// alsoDiscarded returns the shards that were not examined, and have all their voters in damaged stores, or serve
// now and have no majority without those stores.
func (f *Findings) alsoDiscarded(states []health.Shard) (ids []ashlar.ShardID) {
	for i, sh := range f.Map.Shards {
		id := ashlar.ShardID(i)
		voters, hosts := sh.Voters()
		state := health.Shard{State: "unavailable"}
		if i < len(states) {
			state = states[i]
		}
		damaged, unable := 0, 0
		for _, host := range hosts {
			if f.isDamaged(host) {
				damaged++
			} else if !canVoteOn(f.Map.Host(host), state) {
				unable++
			}
		}
		// The replica states do not show whether a leaving replica is lost, so only NeedsDamagedStore covers that.
		// But that mark is missing if the quorum has not heard of the damage, so count here too.
		losesMajority := state.NeedsDamagedStore || state.State != "unavailable" && voters-damaged-unable <= voters/2
		if damaged > 0 && (damaged >= voters || losesMajority) && f.shard(id) == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// canVoteOn reports whether a host is online, and its replica of the shard is not known to lack its data.
func canVoteOn(h *topology.Host, sh health.Shard) bool {
	if h == nil || h.State != topology.HostUp {
		return false
	}
	return !slices.ContainsFunc(sh.Replicas, func(v health.Replica) bool { return v.Host == h.Name && cannotVote(v) })
}

func (f *Findings) isDamaged(host ashlar.HostID) bool {
	return slices.ContainsFunc(f.damaged, func(h topology.Host) bool { return h.ID == host })
}

// discard makes hosts restart with an empty metadata store, and waits until they respond. Each host keeps
// its damaged store under another name.
func (r *Run) discard(ctx context.Context, hosts []topology.Host) error {
	ctx, cancel := context.WithTimeout(ctx, restartMax)
	defer cancel()
	for _, h := range hosts {
		if slices.Contains(r.discarded, h.ID) {
			return fmt.Errorf("the new metadata store on %s is damaged too: replace the disk of its state directory, and run the command again", h.Name)
		}
		r.discarded = append(r.discarded, h.ID)
		r.say("Restarting the daemon on %s with an empty metadata store.", h.Name)
		for {
			// A host rejects the request unless its store is damaged. So a rejection after a restart means success.
			_, err := r.ask(ctx, h.ID, wire.BackupRequest{Step: wire.BackupDiscard})
			if now := r.Place.Map().Host(h.ID); ashlar.Is(err, ashlar.Denied) && now != nil && now.Boot != h.Boot {
				break
			}
			if ashlar.Sleep(ctx, pollEvery) != nil {
				return fmt.Errorf("the daemon on %s has not started again: restart it, and run the command again: %w", h.Name, errors.Join(context.Cause(ctx), err))
			}
		}
	}
	return nil
}
