package census

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
)

// directory makes each object of a rig a partition, and counts how often all are read.
type directory struct {
	*objects
	readings atomic.Int32
	// listed is called when the coordinator has read the directory, and may fail that.
	listed func(add func(ashlar.ShardID, []byte) error) error
}

// entryBytes gives a list several blocks.
const entryBytes = 1000

func newDirectory(t *testing.T) *directory {
	d := &directory{objects: newObjects(t)}
	for _, h := range d.hosts {
		cfg := &h.(member).cfg
		cfg.Partitions, cfg.PartitionRows, cfg.TempDir = d.list, d.listedRows, t.TempDir()
		cfg.Rows = func(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
			d.readings.Add(1)
			return d.each(ctx, shards, fn)
		}
	}
	return d
}

func (d *directory) list(ctx context.Context, add func(ashlar.ShardID, []byte) error) error {
	d.readings.Add(1)
	err := d.each(ctx, []ashlar.ShardID{0, 1, 2}, func(_ ashlar.BucketID, key string, x []ashlar.Extent) error {
		return add(ashlar.ShardID(x[0].Write%3), fmt.Appendf(nil, "%*s", entryBytes, key))
	})
	if err != nil || d.listed == nil {
		return err
	}
	return d.listed(add)
}

func (d *directory) listedRows(_ context.Context, entries iter.Seq2[[]byte, error], fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	for entry, err := range entries {
		key := strings.TrimSpace(string(entry))
		if err == nil {
			d.locked(func() { err = fn(ashlar.BucketID{}, key, []ashlar.Extent{d.rows[key]}) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func TestOneHostReadsTheDirectory(t *testing.T) {
	const intact, tasks = 400, 3
	type adder = func(ashlar.ShardID, []byte) error
	recovery := func(d *directory) {
		next := *d.seen.Load()
		next.m = next.m.Clone()
		next.m.Generation++
		d.seen.Store(&next)
	}
	for name, c := range map[string]struct {
		given    func(*directory)
		readings int32
	}{
		"as a rule": {func(*directory) {}, 1},
		"a host of version 4": {func(d *directory) {
			d.hosts[3].(member).cfg.PartitionRows = nil
		}, 2},
		"a coordinator of version 4": {func(d *directory) { d.hosts[2].(member).cfg.Partitions = nil }, tasks},
		"its reading fails": {func(d *directory) {
			d.listed = func(adder) error { return errors.New("no leader") }
		}, 1 + tasks},
		"no space for the lists": {func(d *directory) {
			d.hosts[2].(member).cfg.TempSpace = func() error { return errors.New("full") }
		}, 1 + tasks},
		"a shard is added": {func(d *directory) {
			d.listed = func(add adder) error { return add(tasks, []byte("0")) }
		}, 1 + tasks},
		"a shard is recovered before the sorts": {func(d *directory) {
			d.listed = func(adder) error { recovery(d); return nil }
		}, 1 + tasks},
		"a shard is recovered during a sort": {func(d *directory) {
			d.hosts[3].(member).cfg.PartitionRows = func(context.Context, iter.Seq2[[]byte, error], func(ashlar.BucketID, string, []ashlar.Extent) error) error {
				recovery(d)
				return nil // the old slots are empty
			}
		}, -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDirectory(t)
			for n := range intact {
				d.add(fmt.Sprint(n))
			}
			d.add("lost", everyPiece...)
			d.sort()
			c.given(d)
			count := d.count(t, 2)
			if !count.RowsChecked || count.Stripes != intact+1 || count.Lost != 1 || len(d.orphans()) > 0 || c.readings > 0 && d.readings.Load() != c.readings {
				t.Errorf("%s: %d readings, want %d: %+v", name, d.readings.Load(), c.readings, count)
			}
			synctest.Wait()
			if kept := len(d.hosts[2].(member).mu.partitions); kept > 0 {
				t.Errorf("%s: the lists are kept after the check", name)
			}
		})
	}
}
