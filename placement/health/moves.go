package health

import (
	"time"

	"ashlar"
)

// Moves is a host's report about pieces that belong on other disks.
type Moves struct {
	// Done counts the bytes that the host has brought to their positions since it started, and Left
	// those that it knows to remain.
	Done, Left uint64
	// PiecesDone counts the pieces of Done.
	PiecesDone uint64
	Listed     Listed
	// Stalled says why the moves make no progress; empty if they do.
	Stalled string
	// Filled positions are complete as far as the host can tell.
	Filled []Filled
	// Compares is false for an older release, which compares only positions whose previous
	// disk is lost, and lists them in Filled.
	Compares bool
	// Compared positions lack no piece of a stripe on this host, other than those that the
	// previous disk still has, as of the map of epoch ComparedAt.
	Compared   []Filled
	ComparedAt ashlar.Epoch
}

// MoveFacts is what the leader has seen of positions that are being filled. All fields but
// NoDisk are zero if there are none.
type MoveFacts struct {
	// Bytes were moved, and Filled positions were completed, since the first position was reassigned
	// or since this leader took over.
	Bytes  uint64
	Filled int
	// Returned positions are back on a disk that has nearly everything.
	Returned int
	// Rate is in bytes per second, over the last minutes. Idle is the time since the last progress.
	Rate uint64
	Idle time.Duration
	// EffortRate is Rate in the unit of Work.Effort.
	EffortRate uint64
	// Listed is the sum of the hosts that are up.
	Listed Listed
	// Stalled lists the hosts that make no progress, each with its reason.
	Stalled []Stalled
	// NoDisk says why some positions find no disk; empty if all do.
	NoDisk string
}

// Stalled is a host's reason for not moving pieces.
type Stalled struct{ Host, Why string }

// Displaced is a host's report of the pieces on a disk that belong on other disks and are missing
// there. This disk may have their only copy.
type Displaced struct {
	Known bool
	Bytes uint64
}

// Filled names a position that was filled.
type Filled struct {
	Group    ashlar.GroupID
	Position uint8
	// Since is the epoch in which the position got its disk.
	Since ashlar.Epoch
}
