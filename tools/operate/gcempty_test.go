package operate

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

type acceptsDeletes struct{ wire.Stripes }

func (acceptsDeletes) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

func TestEmptyFreesWhatIsInTheTrashNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &topology.Map{Shards: make([]topology.Shard, 2), Level: topology.Level6}
		c := &Cluster{Maps: func() *topology.Map { return m }, Meta: metatest.NewModel()}
		drop := func(at time.Time) {
			put, err := trash.Row(trash.Entry{Key: "k", Extents: []ashlar.Extent{{Bytes: 7}}, Dropped: at})
			if err == nil {
				err = c.Meta.Commit(t.Context(), 1, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{put}})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		drop(time.Now())
		drop(time.Unix(0, math.MaxInt64)) // as the journal's guard, which is never due
		if e, err := c.empty(t.Context()); err != nil || *e != (Emptied{Rows: 1, Bytes: 7}) {
			t.Errorf("without a worker: %+v, %v", e, err)
		}
		w := &trash.Worker{Store: c.Meta, Stripes: acceptsDeletes{}, Grace: time.Hour, Led: func() []ashlar.ShardID { return []ashlar.ShardID{0, 1} }}
		go w.Run(t.Context())
		time.Sleep(time.Second)
		drop(time.Now())
		if e, err := c.empty(t.Context()); err != nil || *e != (Emptied{Rows: 1, Bytes: 7, Done: true}) {
			t.Errorf("with a worker: %+v, %v", e, err)
		}
		drop(time.Now())
		time.Sleep(time.Minute)
		if n := w.Stats().Rows; n != 2 {
			t.Errorf("%d entries were freed, want the 2 from before the command", n)
		}
	})
}
