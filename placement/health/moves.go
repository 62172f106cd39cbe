package health

import (
	"time"

	"ashlar"
)

// Moves is what a host says of pieces that belong on other disks.
type Moves struct {
	// Done bytes of pieces were brought to their seats since the host started, Left are
	// those that it knows to be left.
	Done, Left uint64
	// Stalled says why it does not go on; empty if it does.
	Stalled string
	// Filled seats are complete as far as the host can tell.
	Filled []Filled
	// Compares is false for an older release, which compares only positions whose previous
	// disk is lost, and lists them in Filled.
	Compares bool
	// Compared positions lack no piece of a stripe on this host, other than those that the
	// previous disk still has, as of the map of epoch ComparedAt.
	Compared   []Filled
	ComparedAt ashlar.Epoch
}

// MoveFacts is what a leader saw of seats that are being filled. All but Older and NoDisk
// is zero if there are none.
type MoveFacts struct {
	// Bytes were brought to their seats and Filled seats got everything since the first of
	// them was given away, or since this leader listens.
	Bytes  uint64
	Filled int
	// Returned seats are back on a disk that has nearly everything.
	Returned int
	// Rate is the bytes in a second over the last minutes, Idle the time since something
	// was last done.
	Rate uint64
	Idle time.Duration
	// Stalled hosts say why they do not go on.
	Stalled []Stalled
	// Older names who is of a release that knows no moving seats: nothing moves then.
	Older string
	// NoDisk says why some seats find no disk; empty if all do.
	NoDisk string
}

// Stalled is what a host says keeps it from moving pieces.
type Stalled struct{ Host, Why string }

// Displaced is what a host knows of pieces on a disk that belong on others and are not
// there: they may lie on this disk alone.
type Displaced struct {
	Known bool
	Bytes uint64
}

// Filled names a seat that was filled.
type Filled struct {
	Group    ashlar.GroupID
	Position uint8
	// Since is the epoch in which the seat got its disk.
	Since ashlar.Epoch
}
