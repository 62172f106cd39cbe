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
	r := &relay{localShards: localShards{local}, self: self, hosts: h}
	r.Plain = meta.PlainOf(relayCalls{r})
	return r
}

// localShards embeds Shards one level deeper, so that the methods of Plain take precedence.
type localShards struct{ wire.Shards }

type relay struct {
	meta.Plain
	localShards
	self  ashlar.HostID
	hosts *Hosts
}

type relayCalls struct{ *relay }

func (r *relay) Calls() (meta.Store, meta.Calls) { return r, relayCalls{r} }

// target returns who responds to a call. An import stays here: passed on, it would be taken
// for an ordinary call.
func (r *relay) target(ctx context.Context, opts meta.Options) (meta.Calls, error) {
	if to := wire.RelayOf(ctx); to != 0 && to != r.self && opts.Import.IsZero() {
		other, err := r.hosts.Shards(to)
		if err != nil {
			return nil, err
		}
		return meta.CallsOf(other), nil
	}
	return meta.CallsOf(r.Shards), nil
}

func (r relayCalls) Get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	s, err := r.target(ctx, opts)
	if err != nil {
		return meta.Row{}, err
	}
	return s.Get(ctx, opts, shard, key)
}

func (r relayCalls) Scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	s, err := r.target(ctx, opts)
	if err != nil {
		return meta.ScanPage{}, err
	}
	return s.Scan(ctx, opts, shard, req)
}

func (r relayCalls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	s, err := r.target(ctx, opts)
	if err != nil {
		return err
	}
	return s.Commit(ctx, opts, shard, txn)
}

func (r relayCalls) GetAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte, at meta.At) (meta.Row, meta.Seen, error) {
	return meta.CallsOf(r.Shards).GetAt(ctx, opts, shard, key, at)
}

func (r relayCalls) ScanAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (meta.ScanPage, meta.Seen, error) {
	return meta.CallsOf(r.Shards).ScanAt(ctx, opts, shard, req, at)
}
