package rewrap

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store/row"
)

// recovering has a recovery just before the first commit of an object's row. Like a host, it then
// rejects the commits of the earlier generation.
type recovering struct {
	meta.Store
	rig *rig
	// recovered has the rows as the recovery left them.
	recovered snapshot
}

func (r *recovering) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if r.recovered == nil && len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindObject {
		r.recovered = r.rig.snapshot()
		next := *r.rig.cluster.Load() // the rows keep their versions, so the conditions hold
		next.Generation++
		r.rig.cluster.Store(&next)
	}
	if fence := meta.OptionsOf(ctx).Generation; fence != nil && *fence < r.rig.cluster.Load().Generation {
		return errOffline
	}
	return r.Store.Commit(ctx, shard, txn)
}

func TestARewrapStopsAtARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, old := newRig(t), line(keyring.KindS3, "old")
		g := r.start("g1", old)
		defer g.stop()
		pass()
		must(g.put("object", ""))
		full := old + line(keyring.KindS3, "new")
		g.copy(full)
		pass()

		rows, req := &recovering{Store: r.Meta, rig: r}, Request{Ring: must(keyring.Parse([]byte(full)))}
		r.Meta = Bind(rows, r.cluster.Load())
		if _, err := r.Rewrap(t.Context(), req); !ashlar.Is(err, ashlar.Unavailable) || rows.recovered == nil {
			t.Fatalf("a rewrap across a recovery: %v", err)
		}
		for key, value := range r.snapshot() {
			if key[0] == row.KindObject && !bytes.Equal(value, rows.recovered[key]) {
				t.Errorf("row %q was changed after the recovery", key)
			}
		}

		r.Meta = Bind(rows, r.cluster.Load())
		if report, err := r.Rewrap(t.Context(), req); err != nil || report.Rewrapped != 1 {
			t.Errorf("the next command: %+v, %v", report, err)
		}
	})
}
