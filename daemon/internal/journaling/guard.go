package journaling

// Step 5 of the migrations (see placement/state). Versions 3 to 6 stored a guard row beside a host that would
// have freed the journal as orphans: a trash entry that names the write id of all journal stripes, and is never due.

import (
	"context"
	"encoding/binary"
	"math"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

func guardKey() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{trash.Kind}, math.MaxInt64), 0)
}

// removeGuard deletes that row once all hosts are upgraded. It is for a leader of shard 0, and ends with its term.
func (w *Writer) removeGuard(ctx context.Context, l *leader) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	for changed := w.cfg.MapChanged(); !w.cfg.Maps().Supports(topology.Level7); changed = w.cfg.MapChanged() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	for w.deleteGuard(ctx) != nil {
		if ashlar.Sleep(ctx, ashlar.PollPause(ctx, callMax)) != nil {
			return
		}
	}
}

func (w *Writer) deleteGuard(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	if _, err := w.cfg.Store.Get(ctx, 0, guardKey()); ashlar.Is(err, ashlar.NotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return w.cfg.Store.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{guardKey()}})
}
