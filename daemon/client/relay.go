package client

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

// Relay returns the Shards of the host self, which passes on the calls that are meant for
// another host (wire.BindRelay). A call is passed on once at most.
func (h *Hosts) Relay(self ashlar.HostID, local wire.Shards) wire.Shards {
	return relay{Shards: local, self: self, hosts: h}
}

type relay struct {
	wire.Shards
	self  ashlar.HostID
	hosts *Hosts
}

// target returns who responds to a call. An import stays here: passed on, it would be taken
// for an ordinary call.
func (r relay) target(ctx context.Context) (wire.Shards, error) {
	if to := wire.RelayOf(ctx); to != 0 && to != r.self && wire.ImportOf(ctx).IsZero() {
		return r.hosts.Shards(to)
	}
	return r.Shards, nil
}

func (r relay) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	s, err := r.target(ctx)
	if err != nil {
		return meta.Row{}, err
	}
	return s.Get(ctx, shard, key)
}

func (r relay) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	s, err := r.target(ctx)
	if err != nil {
		return meta.ScanPage{}, err
	}
	return s.Scan(ctx, shard, req)
}

func (r relay) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	s, err := r.target(ctx)
	if err != nil {
		return err
	}
	return s.Commit(ctx, shard, txn)
}
