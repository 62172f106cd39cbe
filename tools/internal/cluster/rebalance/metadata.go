package rebalance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/operate"
)

const (
	shardMovePoll = 200 * time.Millisecond
	// shardMoveMax bounds a wait for metadata shards.
	shardMoveMax = 10 * time.Minute
)

// MovedReplica is the response of `ashlar shard move --json`.
type MovedReplica struct {
	Shard   ashlar.ShardID   `json:"shard"`
	Replica ashlar.ReplicaID `json:"replica"`
	Epoch   ashlar.Epoch     `json:"epoch"`
	Done    bool             `json:"done"`
}

// MoveReplica requests a move and, if told so, asks again until it is done.
func MoveReplica(ctx context.Context, c *placement.Client, shard ashlar.ShardID, from, to string, wait bool) (MovedReplica, error) {
	ctx, cancel := context.WithTimeout(ctx, shardMoveMax)
	defer cancel()
	out := MovedReplica{Shard: shard}
	for {
		var err error
		out.Replica, out.Epoch, out.Done, err = c.MoveReplica(ctx, shard, from, to)
		switch {
		case !wait, err == nil && out.Done, ashlar.Is(err, ashlar.Denied), ashlar.Is(err, ashlar.Invalid):
			return out, exit.ByKind(err)
		case ashlar.Sleep(ctx, shardMovePoll) != nil:
			return out, exit.Errorf(exit.TimedOut, "shard %d: the move was requested and is not complete: see `ashlar shard list`", shard)
		}
	}
}

// AddShards raises the number of metadata shards, and with wait returns when all have started.
func AddShards(ctx context.Context, q *connect.Quorum, total int, wait bool) error {
	epoch, err := q.AddShards(ctx, total)
	if err != nil || !wait {
		return exit.ByKind(err)
	}
	ctx, cancel := context.WithTimeout(ctx, shardMoveMax)
	defer cancel()
	q.Follow(ctx)
	if _, err := q.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Epoch >= epoch && m.StartedShards() >= total }); err != nil {
		return exit.Errorf(exit.TimedOut, "the shards were added and have not all started: see `ashlar shard list`")
	}
	return nil
}

// Partitions begins a change of a bucket's partitions, if one is given, and returns them.
func Partitions(ctx context.Context, target connect.Target, bucket string, change ...string) (*operate.Partitions, error) {
	now := &operate.Partitions{}
	_, err := target.Ask(ctx, now, operate.BucketPartitions, append([]string{bucket}, change...)...)
	switch {
	case now.Invalid:
		err = exit.With(exit.Usage, errors.New(now.Rejected))
	case now.Rejected != "":
		err = exit.With(exit.Rejected, errors.New(now.Rejected))
	}
	return now, err
}

// AwaitPartitions returns when at most so many partitions of the bucket are moving.
func AwaitPartitions(ctx context.Context, target connect.Target, now *operate.Partitions, moving int, bar *ui.Progress) (_ *operate.Partitions, err error) {
	defer bar.Clear()
	for told, pause := map[int]string{}, shardMovePoll; err == nil && len(now.Relocations) > moving; pause = min(pause+pause/4, 10*time.Second) {
		for _, r := range now.Relocations {
			if r.Error != "" && r.Error != told[r.Partition] {
				told[r.Partition] = r.Error
				fmt.Fprintf(bar, "The last attempt failed, and is repeated: %s\n", r.Error)
			}
		}
		bar.Set(0, 0, "partition %d: %s", now.Relocation.Partition, now.Relocation.Phase)
		if ashlar.Sleep(ctx, pause) != nil {
			return nil, exit.Errorf(exit.TimedOut, "the gateways continue: see `ashlar partition list`")
		}
		now, err = Partitions(ctx, target, now.Bucket)
	}
	return now, err
}
