package metadb

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// restartedShard rejects as many commits as it is told to.
type restartedShard struct {
	meta.Store
	rejects int
	boots   uint64
}

func (s *restartedShard) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if s.rejects > 0 {
		s.rejects--
		return &wire.Restarted{Boots: s.boots}
	}
	return s.Store.Commit(ctx, shard, txn)
}

func TestOnlyWritesFromBeforeAKnownRestartAreReadBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &restartedShard{Store: metatest.NewModel()}
		m := &topology.Map{Shards: make([]topology.Shard, 1), Hosts: []topology.Host{{Boot: ashlar.BootID{1}}}}
		db := New(s, func() *topology.Map { return m }, nil, nil)
		// commit returns the time after which the stripes must have existed.
		commit := func() (asked time.Time) {
			confirm := func(_ context.Context, since time.Time) error { asked = since; return nil }
			if err := db.With(Options{Confirm: []Confirmation{confirm}}).Commit(t.Context(), DirectoryShard, &meta.Txn{Puts: []meta.Put{{Key: objectRow, Value: []byte("v")}}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
			return asked
		}
		if asked := commit(); !asked.IsZero() {
			t.Errorf("without a restart: %v", asked)
		}
		for s.boots = 2; s.boots <= 3; s.boots++ {
			s.rejects = 1
			learnt := time.Now()
			if first, later := commit(), commit(); !first.Equal(learnt) || !later.Equal(learnt) {
				t.Errorf("got %v and %v, want %v", first, later, learnt)
			}
		}
		m.Hosts[0].Boot = ashlar.BootID{3}
		if asked := commit(); !asked.IsZero() {
			t.Errorf("with the new map: %v", asked)
		}
	})
}
