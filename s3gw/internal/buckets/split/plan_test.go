package split

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
)

func TestAnUnavailableShardDoesNotCountAsEmpty(t *testing.T) {
	z := &sizes{Shards: []int64{100, 0}, Partitions: map[metadb.Place]int64{{}: 10}}
	if !z.mayMove(metadb.Place{}, 50) {
		t.Error("no partition moves to an empty shard")
	}
	z.unread = map[ashlar.ShardID]error{1: errors.New("no leader")}
	if z.mayMove(metadb.Place{}, 50) {
		t.Error("a partition moves although a size is unknown")
	}
}

func TestManyIdlePartitionsAreMeasuredRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := metatest.NewModel()
		m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 3), PartitionsMove: true}
		var looks atomic.Int64
		for range 2 {
			p := &jobs{Runner: metadb.New(rows, func() *topology.Map { return m }, nil, nil).Jobs}
			p.list = func(context.Context) ([]task, error) { return nil, nil }
			p.beginDue = func(context.Context, int64) (int, int, error) { looks.Add(1); return 0, 4_000_000, nil }
			go p.run(t.Context(), partitionBytesUsual)
		}
		time.Sleep(15 * time.Minute)
		if looks.Load() != 2 {
			t.Errorf("two gateways measured %d times in 15 minutes", looks.Load())
		}
	})
}
