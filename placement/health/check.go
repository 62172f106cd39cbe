package health

import (
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// Check is what a host reports of the data check, which compares the metadata rows with the
// indexes of the disks (daemon/census). A host of an older release reports none.
type Check struct {
	// Leads: the host runs the checks, because it leads metadata shard 0. Only then is the rest
	// set.
	Leads bool `json:"-"`
	// Epoch is that of the map with which the last complete check began; 0 if there was none.
	Epoch ashlar.Epoch `json:"epoch"`
	// Filled positions, in a table of GroupBits, had a piece of every stripe that a row refers to.
	Filled    []Filled `json:"filled,omitempty"`
	GroupBits uint8    `json:"group_bits"`
	// Unreadable stripes of objects had fewer pieces than they need. Objects names some.
	Unreadable uint64   `json:"unreadable"`
	Objects    []string `json:"objects,omitempty"`
	// Error says why the last check was incomplete.
	Error string `json:"error,omitempty"`
	// Stored is what the last complete check has found. It began at Began, which is zero if that
	// is not known.
	Stored []Stored      `json:"stored,omitempty"`
	Began  time.Time     `json:"began,omitzero"`
	Took   time.Duration `json:"took_ns,omitempty"`
}

// CheckRequest is how the placement leader asks for a data check.
type CheckRequest struct {
	// Epoch is the oldest map with which the check may begin.
	Epoch ashlar.Epoch
	// Filled positions wait for nothing but the check.
	Filled []Filled
}

// CheckFacts is the state of the data check.
type CheckFacts struct {
	// Pending: something failed, and no complete check has begun since.
	Pending bool
	// Awaited is the number of positions that are rebuilt, but not confirmed by a check.
	Awaited int
	// Error says why the last check was incomplete.
	Error string
	// Counted is when the last complete check began.
	Counted time.Time
	// KeepsReplaced is what the function of that name says of the map.
	KeepsReplaced bool
}

// KeepsReplaced reports whether the hosts keep the trash and the orphans of keys with a version that may be
// unreadable. A restore of disks may have taken the pieces of that version, and those that it replaced
// are then the last copy. Below Level3 no data check may run, and nothing would end the wait.
func KeepsReplaced(m *topology.Map) bool { return m.Supports(topology.Level3) && m.CheckDue }

// Accounted reports whether every object is known to be readable without the disks that are
// offline. Until then, any of those may hold the only copy of something.
func (f Facts) Accounted() bool { return !f.Check.Pending && f.Unreadable == 0 }

// checkLine says what the data check is doing, or nothing.
func (st Status) checkLine() string {
	switch {
	case st.CheckError != "":
		return "incomplete, and is repeated: " + st.CheckError
	case st.CheckPending:
		return "the metadata is being compared with the disks"
	}
	return ""
}

// trashLine says why replaced data is not freed, or nothing.
func (st Status) trashLine() string {
	switch {
	case !st.KeepsReplaced:
		return ""
	case st.UnreadableStripes > 0:
		return "replaced data is not freed for the keys of the unreadable objects, because it may be their last copy; run `ashlar recover` before you delete them"
	}
	return "replaced data is not freed for keys with an unreadable version, if there are any; the data checks have not ended"
}
