package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/store/row"
)

// What operators see of partitions, and ask of them.

// Partitions is how the keys of a bucket are spread. Fields are only ever added.
type Partitions struct {
	Bucket     string      `json:"bucket"`
	Partitions []Partition `json:"partitions"`
	// Relocations are the splits and moves in progress, and Relocation is the first of them.
	// Version 3 sets only that.
	Relocation  *Relocation   `json:"relocation,omitempty"`
	Relocations []*Relocation `json:"relocations,omitempty"`
	// AtOnce is how many of them the gateways work on at the same time; 0 stands for one.
	AtOnce int `json:"at_once,omitempty"`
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

// Relocation is a move to one shard, or a split onto two.
type Relocation struct {
	Partition int              `json:"partition"`
	Shards    []ashlar.ShardID `json:"shards"`
	// Phase is preparing, copying, switching, cleaning, cancelling or discarding.
	Phase string `json:"phase"`
	// Error is that of the last attempt.
	Error string `json:"error,omitempty"`
}

// ErrRelocating says that the partition is being split or moved or, while a service of version 3
// runs, any of the bucket.
var ErrRelocating = errors.New("a partition of the bucket is being split or moved: wait until that is done")

// Partitions lists those of a bucket. Errors: ErrNoSuchBucket.
func (s *Store) Partitions(ctx context.Context, name string) (*Partitions, error) {
	var out *Partitions
	var running []*relocation
	var b *bucket
	for settled := false; !settled; { // the bucket must not be older than the end of a relocation
		before, err := s.lookupFresh(ctx, name)
		if err == nil {
			running, err = s.relocationsOf(ctx, before.ID)
		}
		if err == nil {
			b, err = s.lookupFresh(ctx, name)
		}
		if err != nil {
			return nil, fail("partitions", name, err)
		}
		settled, out = b.ID == before.ID && b.rec.Layout == before.rec.Layout, &Partitions{Bucket: name}
	}
	for _, j := range running {
		r := &Relocation{Partition: int(j.Number), Phase: strings.ToLower(j.Phase.String()), Error: j.Error}
		for _, t := range j.Targets {
			r.Shards = append(r.Shards, ashlar.ShardID(t.Shard))
		}
		out.Relocations = append(out.Relocations, r)
		out.Relocation = out.Relocations[0]
	}
	if m := s.newestMap(); m.Formed() && m.Supports(topology.Level4) {
		out.AtOnce = split.AtOnce(len(m.Shards))
	}
	silent := map[ashlar.ShardID]error{}
	for _, sl := range b.slots() {
		h, err := holding{}, silent[sl.shard]
		if err == nil {
			h, _, _, err = s.holding(ctx, sl)
		}
		p := Partition{Number: sl.number, Shard: sl.shard, OneIn: b.oneIn(sl), Versions: h.held.objects}
		p.From, p.To = b.keyRange(sl)
		switch {
		case err == ErrRelocated && slices.ContainsFunc(running, func(j *relocation) bool { return j.occupies(sl.place) }):
			p.Error = "it is switching"
		case err == ErrRelocated:
			p.Error = "its shard does not have it"
		case err != nil:
			p.Error, silent[sl.shard] = err.Error(), err
		}
		out.Partitions = append(out.Partitions, p)
	}
	return out, nil
}

// keyRange returns the bounds of a partition's keys. An empty to is no bound.
func (b *bucket) keyRange(sl slot) (from, to string) {
	p := b.layout.Partitions[sl.number]
	return string(p.From), string(p.To)
}

// oneIn says that a partition has one key in so many of its range.
func (b *bucket) oneIn(sl slot) int { return len(b.rec.Slots) << b.layout.Partitions[sl.number].Depth }

// onPartition runs fn on a bucket whose partition may begin a relocation, until fn is not overtaken.
func (s *Store) onPartition(ctx context.Context, op, name string, number int, fn func(*bucket) error) error {
	for n := 0; ; n++ {
		b, err := s.lookupFresh(ctx, name)
		if err != nil {
			return fail(op, name, err)
		}
		switch running, err := s.relocationsOf(ctx, b.ID); {
		case err != nil:
			return fail(op, name, err)
		case number < 0 || number >= len(b.layout.Partitions):
			return fail(op, name, invalid("the bucket has %d partitions, numbered from 0", len(b.layout.Partitions)))
		case s.mustWait(b.slot(number).place, running):
			return fail(op, name, ErrRelocating)
		}
		err = fn(b)
		if _, _, changed := conditionAt(err); !changed && err != ErrRelocated || backoff.Sleep(ctx, n) != nil {
			return fail(op, name, err)
		}
	}
}

// SplitPartition begins to divide a partition by hash between the two smallest shards. One half keeps the
// number, the other gets the next free one. Errors: ErrNoSuchBucket, ErrRelocating; kinds besides:
// Invalid, Denied.
func (s *Store) SplitPartition(ctx context.Context, name string, number int) error {
	return s.onPartition(ctx, "split partition", name, number, func(b *bucket) error {
		return s.beginSplit(ctx, b, number, nil)
	})
}

// SplitPartitionByRange is SplitPartition at the key in the middle, so listings do not cost more.
func (s *Store) SplitPartitionByRange(ctx context.Context, name string, number int) error {
	return s.onPartition(ctx, "split partition", name, number, func(b *bucket) error {
		cut, err := s.middle(ctx, b.slot(number))
		if err != nil {
			return err
		}
		return s.beginSplit(ctx, b, number, cut)
	})
}

func (s *Store) beginSplit(ctx context.Context, b *bucket, number int, cut []byte) error {
	z, err := s.measure(ctx, partitionBytesUsual)
	if err == nil {
		err = z.unread[b.slot(number).shard]
	}
	if err != nil {
		return err
	}
	running, err := s.relocations(ctx)
	if err != nil {
		return err
	}
	for _, j := range running {
		z.anticipate(j)
	}
	return s.beginUnlessMoved(ctx, b.Name, b.slot(number), cut, z.assign(b, b.slot(number), 2))
}

// MovePartition begins to move a partition, unless it is on that shard. Errors: those of SplitPartition.
func (s *Store) MovePartition(ctx context.Context, name string, number int, to ashlar.ShardID) error {
	return s.onPartition(ctx, "move partition", name, number, func(b *bucket) error {
		if b.slot(number).shard == to {
			return nil
		}
		return s.beginRelocation(ctx, b, number, nil, to)
	})
}

// CancelRelocation gives up the splits and moves in a bucket. If the switch of one has begun, it
// cancels the others and is Denied. Errors: ErrNoSuchBucket.
func (s *Store) CancelRelocation(ctx context.Context, name string) error {
	ctx = meta.WithRemoval(meta.WithJournaled(ctx, true)) // a full journal may be why the move has stalled
	b, err := s.lookupFresh(ctx, name)
	var running []*relocation
	if err == nil {
		running, err = s.relocationsOf(ctx, b.ID)
	}
	for _, j := range running {
		if failed := s.cancelRelocation(ctx, name, j.key()); failed != nil && (err == nil || ashlar.Is(err, ashlar.Denied)) {
			err = failed
		}
	}
	return fail("cancel relocation", name, err)
}

func (s *Store) cancelRelocation(ctx context.Context, name string, key []byte) error {
	for n := 0; ; n++ {
		j, err := s.relocationAt(ctx, key)
		var b *bucket
		if j != nil {
			b, err = s.lookupFresh(ctx, name)
		}
		switch {
		case b == nil || b.ID != j.id || j.Phase >= row.Relocation_CANCELLING:
		case j.Phase == row.Relocation_PREPARING: // the source must have the guard that the cancellation starts from
			if err = j.prepare(ctx, b); err == nil {
				continue
			}
		case j.Phase == row.Relocation_COPYING:
			err = j.enterPhase(ctx, b, row.Relocation_CANCELLING)
		default:
			err = ashlar.E("store", "", ashlar.Denied, fmt.Errorf("the rows of partition %d are copied, and the switch cannot be taken back", j.Number))
		}
		if _, _, changed := conditionAt(err); !changed || backoff.Sleep(ctx, n) != nil {
			return err
		}
	}
}

// LayoutDigest changes whenever a partition begins or ends to move. A scan of all shards has seen
// every row if the digest is the same before and after, and settled is true.
func LayoutDigest(ctx context.Context, m meta.Store, shards int) (digest uint64, settled bool, err error) {
	buckets, err := NewReferences(m).directory(ctx)
	settled = true
	for id, b := range buckets {
		if b.rec.Layout > 0 {
			digest += xxh3.HashSeed(id[:], b.rec.Layout)
		}
		for _, sl := range b.slots() {
			settled = settled && !sl.logged && int(sl.shard) < shards
		}
	}
	return digest, settled, err
}
