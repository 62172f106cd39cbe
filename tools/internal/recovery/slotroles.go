package recovery

// During a split, its source and its target both have a version, and only one of them gets its changes. The other
// may name pieces that a rewrite has freed. So the rows of a second history are saved with the role of their slot.

import (
	"bytes"
	"errors"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// slotRole is higher for the slot whose rows are the later ones. It is zero for a fenced source, for a slot that
// has had no split, and if it is unknown.
type slotRole int8

const (
	// slotFills is a target that has not served yet.
	slotFills slotRole = -1
	// slotLogs is a source before its fence.
	slotLogs slotRole = 1
	// slotServes is a target after the switch, or a source whose split was cancelled.
	slotServes slotRole = 2
)

var errPastGuards = errors.New("no guard follows")

// slotRoles returns the roles that the slots have in the history whose rows are added. If only its changes since the fork
// are known, a slot whose guard is older has none. That is still below a target that has begun to serve since.
func (k *fork) slotRoles() (map[row.Slot]slotRole, error) {
	roles := map[row.Slot]slotRole{}
	err := k.guards(func(r meta.Row) error {
		if r.Key[0] > row.KindGuard {
			return errPastGuards
		}
		slot, _, ok := row.CutHeader(r.Key)
		if r.Key[0] != row.KindGuard || !ok {
			return nil
		}
		var guard row.Guard
		var progress row.Copy
		switch id, isGuard := row.GuardOf(r.Key); {
		case isGuard:
			if id == 0 || row.Decode(r.Key, r.Value, &guard) != nil {
				break
			}
			roles[slot] = slotServes // the last guard decides
			if guard.Logged {
				roles[slot] = slotLogs
			}
		case roles[slot] > 0:
		case !bytes.HasPrefix(r.Key, slot.Copies()) || row.Decode(r.Key, r.Value, &progress) != nil:
		case progress.Stage == row.Copy_CLOSED: // the last copy decides
			delete(roles, slot)
		default:
			roles[slot] = slotFills
		}
		return nil
	})
	if errors.Is(err, errPastGuards) {
		err = nil
	}
	return roles, err
}
