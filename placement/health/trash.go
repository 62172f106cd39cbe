package health

import (
	"slices"
	"time"

	"ashlar"
)

// trashBacklogMax is how long due trash may wait before TRASH_BEHIND is raised.
const trashBacklogMax = time.Hour

// TrashBacklog says for how long a host has not finished freeing the due trash of a shard. Error is its last failure.
type TrashBacklog struct {
	Shard ashlar.ShardID
	For   time.Duration
	Error string
}

// trash raises the hosts that do not free deleted data in time. An entry also waits for each of its disks
// that is offline, which other codes report.
func (r *raiser) trash() {
	if r.st.Worst.Missing > 0 {
		return
	}
	behind := slices.DeleteFunc(slices.Clone(r.f.Hosts), func(h HostFacts) bool { return h.Trash.For < trashBacklogMax })
	each(r, TrashBehind, behind, func(h HostFacts) {
		cause, remedy := "More was deleted than it has been able to free", "check with `ashlar gc status` that the trash shrinks; if not, delete more slowly"
		if h.Trash.Error != "" {
			cause, remedy = "The last failure: "+oneLine(h.Trash.Error), "remove that cause; see the log of the daemon on "+h.Name
		}
		r.add(TrashBehind, h.Name, remedy, "Deleted data keeps its space: %s has been behind with the trash of shard %d for %s. %s.",
			h.Name, h.Trash.Shard, roughly(h.Trash.For), cause)
	})
}
