package simulation

// A restore of devices can take the pieces of a rewrite or an overwrite. Those that it replaced are
// then the last copy, and must stay while the status names the loss.

import (
	"slices"
	"time"

	"ashlar/placement/health"
	"ashlar/segment"
)

// undoneWrite is a stripe that a restore has made unreadable. All functions of this file need mu.
type undoneWrite struct {
	lost *liveStripe
	// previous are the pieces that its key had at the snapshot, and that survived the restore.
	previous map[segment.Key]bool
	// named is since when the status names it, and recoveries what the model's count was then.
	named      time.Time
	recoveries int
}

func (w *world) isLost(s *liveStripe) bool {
	has := func(d *disk, key segment.Key) bool { return d.exists() && d.pieces[key] != nil }
	return w.model.stripes[s.ID] == s && w.countPieces(s.Stripe, has) < int(s.Code.K)
}

// findUndone follows the restore of a snapshot.
func (w *world) findUndone(s *snapshot) {
	for _, u := range w.undone {
		u.named = time.Time{} // a restored quorum has to learn of it again
	}
	if len(s.devices) == 0 {
		return
	}
	for _, lost := range w.model.stripes {
		if s.live[lost.ID] != nil || !w.isLost(lost) {
			continue
		}
		u := &undoneWrite{lost: lost, previous: map[segment.Key]bool{}}
		for _, d := range w.disks {
			for key := range d.pieces {
				if old := s.live[key.Stripe]; old != nil && old.of.key == lost.of.key && w.model.stripes[key.Stripe] == nil {
					u.previous[key] = true
				}
			}
		}
		w.undone = append(w.undone, u)
	}
}

// noteNamed records which of those losses a status names.
func (w *world) noteNamed(st *health.Status) {
	for _, u := range w.undone {
		if !slices.Contains(st.UnreadableObjects, u.lost.of.String()) {
			u.named = time.Time{}
		} else if u.named.IsZero() || u.recoveries != w.model.recoveries {
			u.named, u.recoveries = time.Now(), w.model.recoveries
		}
	}
}

// checkPrevious follows the delete of the last copy of a piece.
func (w *world) checkPrevious(from *disk, key segment.Key) {
	for _, u := range w.undone {
		known := !u.named.IsZero() && time.Since(u.named) > searchLag && w.model.undisturbed(u.recoveries)
		if u.previous[key] && known && w.isLost(u.lost) && !w.isPart(u.lost.of) {
			w.failLocked(SafeDelete, "%s deletes the previous piece %v of %v, whose new pieces a restore has taken", from.name, key, u.lost.of)
		}
	}
}

// isPart reports whether o is a part of an upload. What that has replaced was never in a version.
func (w *world) isPart(o *object) bool {
	return slices.ContainsFunc(w.model.uploads, func(u *upload) bool { return slices.Contains(u.parts, o) })
}
