package replica

import (
	"bytes"
	"context"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/meta"
)

// answered reports whether the shard is known to remember the outcome of a request id.
func (h *Host) answered(ctx context.Context, opts meta.Options, r *replica, id ashlar.RequestID) bool {
	const op = "meta: commit"
	// A new leader may not have applied the first attempt yet.
	if _, err := h.readable(ctx, opts, op, r.shard); err != nil || h.pin(op) != nil {
		return false
	}
	defer h.readers.RUnlock()
	m := r.machine
	m.mu.RLock()
	defer m.mu.RUnlock()
	prefix := append(machinePrefix(m.id, m.state.generation), partAnswers)
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: successor(prefix)})
	if err != nil {
		return false
	}
	defer it.Close()
	// Only the applier may read the numbers of the dedupe generations, so take them from the keys.
	for ok := it.First(); ok; {
		dedupe := bytes.Clone(it.Key()[:len(prefix)+8])
		if key := append(bytes.Clone(dedupe), id[:]...); it.SeekGE(key) && bytes.Equal(it.Key(), key) {
			return true
		}
		ok = it.SeekGE(successor(dedupe))
	}
	return false
}
