package replica

import (
	"context"

	"ashlar/daemon/meta"
)

// guarded is read, if the guard of the call holds.
func guarded[T any](ctx context.Context, h *Host, op string, r *replica, read func() (T, error)) (none T, err error) {
	g := meta.GuardOf(ctx)
	if g.Exists { // a follower may not have come so far
		if err := h.holds(op, r, g); err != nil {
			return none, err
		}
	}
	result, err := read()
	if g.Key != nil {
		if err := h.holds(op, r, g); err != nil {
			return none, err
		}
	}
	return result, err
}

func (h *Host) holds(op string, r *replica, g meta.Guard) error {
	switch _, found, err := h.findRow(op, r, g.Key); {
	case err != nil:
		return err
	case found != g.Exists:
		return &meta.ConditionError{}
	}
	return nil
}
