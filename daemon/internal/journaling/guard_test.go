package journaling

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

// killedAtGuard holds the commit that deletes the guard row until its caller ends.
type killedAtGuard struct {
	meta.Store
	reached *bool
}

func (s killedAtGuard) Commit(ctx context.Context, _ ashlar.ShardID, _ *meta.Txn) error {
	*s.reached = true
	<-ctx.Done()
	return ctx.Err()
}

func TestStep5RemovesTheGuardAfterTheUpgradeAndAKill(t *testing.T) {
	withJournal(t, 0, 3, func(r *rig) {
		guard, err := trash.Row(trash.Entry{Bucket: ashlar.JournalBucket(), Key: "metadata journal", Extents: []ashlar.Extent{{Write: ashlar.JournalWrite}}})
		r.must(err)
		guard.Key = guardKey()
		r.must(r.commit(meta.Txn{Puts: []meta.Put{guard}}))
		want := func(exists bool, when string) {
			sleep(time.Minute)
			if _, err := r.host.Get(r.Context(), 0, guard.Key); ashlar.Is(err, ashlar.NotFound) == exists {
				r.Errorf("%s, reading the guard gives %v", when, err)
			}
		}
		r.restart()
		want(true, "while a host may be older")

		r.stopWriter()
		r.editMap(func(m *topology.Map) { m.Level = topology.Level7 })
		cfg, reached := r.config(), false
		cfg.Store = killedAtGuard{r.host, &reached}
		ctx, kill := context.WithTimeout(r.Context(), sec)
		defer kill()
		New(cfg).removeGuard(ctx, &leader{Tenure: r.term})
		if !reached {
			r.Error("the kill came before the deletion")
		}
		want(true, "after the kill")
		r.restart()
		want(false, "after the next start")
	})
}
