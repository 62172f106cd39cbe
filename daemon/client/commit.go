package client

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var errRecovered = errors.New("metadata was recovered meanwhile")

// Commit implements meta.Calls. After an attempt that may have been applied, only the outcome that the shard
// remembers under the request id is certain: success or a failed condition. Every other error is then
// Unavailable. A recovery forgets the ids, so no attempt is repeated across one.
func (m calls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	const op = "meta: commit"
	if err := txn.Check(); err != nil {
		return err
	}
	var began *topology.Map // as of the first attempt that may have been applied
	err := m.do(ctx, op, wire.Step{Kind: wire.StepCommit, Shard: shard}, func(ctx context.Context, s meta.Calls) error {
		now := m.maps()
		if began != nil && now.RecoveredSince(began, shard) {
			return errRecovered
		}
		if began != nil && opts.Generation == nil { // the host may have a newer map
			opts.Generation = new(began.Generation)
		}
		err := s.Commit(ctx, opts, shard, txn)
		if began == nil && mayBeApplied(err) && opts.Import.IsZero() { // an import may be applied twice
			began = now
		}
		return err
	})
	if err == nil || began == nil || ashlar.Is(err, ashlar.Unavailable) {
		return err
	}
	if _, failed := errors.AsType[*meta.ConditionError](err); failed && !m.maps().RecoveredSince(began, shard) {
		return err
	}
	// Not wrapped: callers must not find a failed condition in it.
	return ashlar.E(op, fmt.Sprintf("shard=%d", shard), ashlar.Unavailable, fmt.Errorf("an earlier attempt may have been applied; the last one failed: %v", err))
}

// mayBeApplied reports whether an attempt ended without telling its outcome.
func mayBeApplied(err error) bool {
	if other, ok := errors.AsType[*wire.NotLeader](err); ok {
		return !other.Unproposed
	}
	return ashlar.Is(err, ashlar.Unavailable)
}
