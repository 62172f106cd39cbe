package operate

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/ui"
)

// BucketPartitions lists the partitions of BUCKET. Further arguments first begin a change:
// "split" NUMBER, "split-range" NUMBER, "move" NUMBER SHARD, or "cancel".
const BucketPartitions = "bucket partitions"

// Partitions is its response.
type Partitions struct {
	store.Partitions
	// Rejected says why a change was not begun, Invalid that its arguments are wrong.
	Rejected string `json:"rejected,omitempty"`
	Invalid  bool   `json:"invalid,omitempty"`
}

func (c *Cluster) partitions(ctx context.Context, bucket string, change []string) (*Partitions, error) {
	s := c.openStore(store.Options{BeginPartitionMoves: c.BeginPartitionMoves, RecordFormats: c.RecordFormats})
	defer s.Close()
	var numbers []int
	for _, arg := range change[min(1, len(change)):] {
		n, err := strconv.ParseUint(arg, 10, 31)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, int(n))
	}
	var err error
	switch {
	case len(change) == 0:
	case change[0] == "split" && len(numbers) == 1:
		err = s.SplitPartition(ctx, bucket, numbers[0])
	case change[0] == "split-range" && len(numbers) == 1:
		err = s.SplitPartitionByRange(ctx, bucket, numbers[0])
	case change[0] == "move" && len(numbers) == 2:
		err = s.MovePartition(ctx, bucket, numbers[0], ashlar.ShardID(numbers[1]))
	case change[0] == "cancel" && len(numbers) == 0:
		err = s.CancelRelocation(ctx, bucket)
	default:
		err = fmt.Errorf("the change %q is not known here", change)
	}
	out := &Partitions{Invalid: ashlar.Is(err, ashlar.Invalid)}
	if out.Invalid || ashlar.Is(err, ashlar.Denied) {
		out.Rejected = state.Reason(err)
	} else if err != nil {
		return nil, err
	}
	list, err := s.Partitions(ctx, bucket)
	if err != nil {
		return nil, err
	}
	out.Partitions = *list
	return out, nil
}

// Render prints it for people.
func (p *Partitions) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("PARTITION\tSHARD\tKEYS\tVERSIONS")
	for _, one := range p.Partitions.Partitions {
		versions := fmt.Sprint(one.Versions)
		if one.Error != "" {
			versions = "unknown: " + one.Error
		}
		keys := fmt.Sprint("1/", one.OneIn)
		if one.From != "" {
			keys += fmt.Sprintf(" from %q", one.From)
		}
		if one.To != "" {
			keys += fmt.Sprintf(" before %q", one.To)
		}
		t.Line("%d\t%d\t%s\t%s", one.Number, one.Shard, keys, versions)
	}
	if p.Merged > 0 {
		t.Line("Empty partitions merged so far: %d.", p.Merged)
	}
	for _, r := range p.Relocations {
		switch {
		case r.Into != nil:
			t.Line("An empty partition is being merged into partition %d: %s.", *r.Into, r.Phase)
		case len(r.Shards) == 1:
			t.Line("Partition %d is moving to shard %d: %s.", r.Partition, r.Shards[0], r.Phase)
		default:
			t.Line("Partition %d is being split onto shards %d and %d: %s.", r.Partition, r.Shards[0], r.Shards[1], r.Phase)
		}
		if r.Error != "" {
			t.Line("The last attempt failed: %s", r.Error)
		}
	}
	return t.Flush()
}
