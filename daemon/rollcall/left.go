package rollcall

import (
	"math/bits"

	"ashlar"
	"ashlar/ec"
	"ashlar/placement/health"
)

// Listed returns this host's share of the rebuilds, as far as it is listed and not yet queued for repair.
func (r *Roll) Listed() (all health.Listed) {
	m := r.cfg.Maps()
	if !m.Formed() {
		return all
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	sharing := map[*backlog][]fillKey{}
	for key, f := range r.mu.fills {
		all.Count(m, key.Group, key.Position, f.listed, health.Work{})
		if f.backlog.openLocked() {
			sharing[f.backlog] = append(sharing[f.backlog], key)
		}
	}
	for b, keys := range sharing {
		n := uint64(len(keys))
		for _, key := range keys {
			all.Count(m, key.Group, key.Position, 0, health.Work{Bytes: b.bytes / n, Pieces: uint64(b.unqueued) / n})
		}
	}
	return all
}

// share returns the fraction of a position that this host rebuilds. It is 0 if the previous disk copies it.
func (b basis) share(position uint8) float64 {
	if b.online&(1<<(ashlar.PiecesMax+position)) != 0 {
		return 0
	}
	filling := b.used >> ashlar.PiecesMax
	survivors := b.online &^ filling
	return float64(bits.OnesCount64(survivors&b.local)) / float64(max(bits.OnesCount64(survivors), 1))
}

// pieceBytes returns the length of so many pieces of the same stripe.
func (h Held) pieceBytes(pieces int) uint64 {
	return uint64(pieces * ec.NewLayout(h.Code, int(h.Bytes)).PieceBytes())
}
