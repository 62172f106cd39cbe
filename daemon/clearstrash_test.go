package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

// aroundAll is metadata in which one extent is around every trash entry.
type aroundAll struct {
	oneVersion
	unreferenced bool
}

func (a aroundAll) VersionsAround(context.Context, []trash.Entry, time.Time) ([]ashlar.Extent, bool) {
	return []ashlar.Extent{a.extent}, a.unreferenced
}

func TestOnlyTrashWithoutAnyDoubtIsCleared(t *testing.T) {
	during := func(change func(*testing.T, *largeKey)) func(*testing.T, *largeKey) {
		return func(t *testing.T, k *largeKey) { time.AfterFunc(indexDelay/2, func() { change(t, k) }) }
	}
	restore := func(t *testing.T, k *largeKey) { k.showRestore(t) }
	for name, doubt := range map[string]func(*testing.T, *largeKey){
		"none":                 nil,
		"a reference":          func(_ *testing.T, k *largeKey) { k.referee = aroundAll{} },
		"a lost stripe":        func(_ *testing.T, k *largeKey) { k.loseUnsampled() },
		"a restore":            restore,
		"a restore, meanwhile": during(restore),
		"a recovery, meanwhile": during(func(t *testing.T, k *largeKey) {
			k.quorum.m.Epoch++
			k.quorum.m.Generation++
			if err := k.place.Refresh(t.Context()); err != nil {
				t.Error(err)
			}
		}),
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newLargeKey(t)
			k.referee = aroundAll{oneVersion{extent: k.extent}, true}
			if doubt != nil {
				doubt(t, k)
			}
			if cleared := k.clearsTrash(t.Context(), t.Context(), []trash.Entry{{Bucket: k.bucket, Key: "key"}}); cleared != (doubt == nil) {
				t.Errorf("doubt: %s; cleared: %t", name, cleared)
			}
		})
	}
}

func TestTheLastRecoveryIsNeverDatedTooEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now, then := time.Now(), time.Now().Add(-time.Hour)
		generation := uint64(then.UnixMicro())
		for name, c := range map[string]struct {
			m    *topology.Map
			want time.Time
		}{
			"none":       {&topology.Map{}, time.Time{}},
			"finished":   {&topology.Map{Generation: generation}, then},
			"unfinished": {&topology.Map{Generation: generation, Restore: topology.Restore{Unfinished: topology.Unfinished{ID: ashlar.ID{1}}}}, now},
			"undated":    {&topology.Map{Restore: topology.Restore{Run: ashlar.ID{1}}}, now},
		} {
			if got := lastRecovery(c.m); !got.Equal(c.want) {
				t.Errorf("%s: %v, want %v", name, got, c.want)
			}
		}
	})
}
