package split

import (
	"context"
	"slices"
	"strings"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/storeerr"
)

// Listing is the partitions of a bucket, and its splits that have not ended.
type Listing struct {
	Partitions []Partition
	Running    []Progress
	// AtOnce is how many splits the gateways work on at the same time; 0 stands for one.
	AtOnce int
	// Merged is how many partitions have merged into others.
	Merged uint64
}

// Partition is a share of a bucket's keys.
type Partition struct {
	Number int            `json:"number"`
	Shard  ashlar.ShardID `json:"shard"`
	// OneIn says that it has one key in so many of those from From and before To. An empty To is no bound.
	OneIn int    `json:"one_in"`
	From  string `json:"from,omitempty"`
	To    string `json:"to,omitempty"`
	// Versions counts delete markers too. Error says why they cannot be counted.
	Versions int64  `json:"versions"`
	Error    string `json:"error,omitempty"`
}

// Progress says how far a split onto two shards, or a move to one, has come.
type Progress struct {
	Partition int              `json:"partition"`
	Shards    []ashlar.ShardID `json:"shards"`
	// Phase is preparing, copying, switching, cleaning, cancelling or discarding.
	Phase string `json:"phase"`
	// Error is that of the last attempt.
	Error string `json:"error,omitempty"`
	// Into is set for a merge: the number of the partition that gets the keys. From the phase cleaning on,
	// Partition is the number that the empty one had.
	Into *int `json:"into,omitempty"`
}

// List returns the partitions of a bucket. Errors: ErrNoSuchBucket.
func (s *Splitter) List(ctx context.Context, name string) (*Listing, error) {
	var running []*Operation
	var b *catalog.Bucket
	for settled := false; !settled; { // the bucket must not be older than the end of a split
		before, err := s.Catalog.LookupFresh(ctx, name)
		if err == nil {
			running, err = s.RunningIn(ctx, before.ID)
		}
		if err == nil {
			b, err = s.Catalog.LookupFresh(ctx, name)
		}
		if err != nil {
			return nil, storeerr.Wrap("partitions", name, err)
		}
		settled = b.ID == before.ID && b.Row.Layout == before.Row.Layout
	}
	out := &Listing{Merged: b.Row.Merges.GetCount()}
	for _, op := range running {
		r := Progress{Partition: int(op.Number), Phase: strings.ToLower(op.Phase.String()), Error: op.Error}
		for _, t := range op.Targets {
			r.Shards = append(r.Shards, ashlar.ShardID(t.Shard))
		}
		if op.isMerge() {
			r.Shards, r.Into = []ashlar.ShardID{ashlar.ShardID(op.Successor.Shard)}, new(numberOf(b, op.Successor))
		}
		out.Running = append(out.Running, r)
	}
	if m := s.DB.NewestMap(); m.Formed() {
		out.AtOnce = AtOnce(len(m.Shards))
	}
	silent := map[ashlar.ShardID]error{}
	for _, pt := range b.Partitions() {
		h, err := quotas.Holding{}, silent[pt.Shard]
		if err == nil {
			h, _, _, err = s.Quotas.ReadHolding(ctx, pt)
		}
		p := Partition{Number: pt.Number, Shard: pt.Shard, OneIn: b.OneIn(pt), Versions: h.Held.Objects}
		p.From, p.To = b.KeyRange(pt)
		switch {
		case err == storeerr.ErrPartitionMoved && slices.ContainsFunc(running, func(op *Operation) bool { return op.occupies(pt.Place) }):
			p.Error = "it is switching"
		case err == storeerr.ErrPartitionMoved:
			p.Error = "its shard does not have it: run `ashlar recover`"
		case err != nil:
			p.Error, silent[pt.Shard] = err.Error(), err
		}
		out.Partitions = append(out.Partitions, p)
	}
	return out, nil
}
