package replica

import "ashlar/daemon/meta"

// guarded returns the result of read if the guard held while it ran, and a *meta.ConditionError otherwise.
func guarded[T any](h *Host, op string, r *replica, g meta.Guard, read func() (T, error)) (none T, err error) {
	if g.Exists { // a follower may not have applied the row yet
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
