// Package diskstate names the states of a disk, for the daemon that finds them and the placement
// quorum that reports them. docs/internals/disk-states.md has the table of the states and their changes.
//
// It also holds the terms in which readers, the log and the disk monitor speak of bad blocks, because those
// do not import each other. It decides nothing and does no I/O.
package diskstate

import "errors"

// ErrBadBlock is the cause of a read or write that failed at one place of a device that works elsewhere.
var ErrBadBlock = errors.New("bad block")

// State is what is wrong with a disk. Of several that apply, the greatest is reported.
type State uint8

// The states. The numbers are stored and travel: append only.
const (
	Healthy State = iota
	BadSectors
	Corrupting
	Slow
	Flapping
	Hanging
	ReadOnly
	Overwritten
	Failed
	// The placement quorum derives these.
	Missing
	AwaitingReplacement
)

var names = [...]string{
	"healthy", "bad-sectors", "corrupting", "slow", "flapping", "hanging", "read-only", "overwritten", "failed",
	"missing", "awaiting-replacement",
}

func (s State) String() string {
	if int(s) >= len(names) { // from a later release
		return "unknown"
	}
	return names[s]
}

// Condition is what a daemon reports of a disk's state.
type Condition struct {
	State State
	// Why describes all of the disk's faults, for people.
	Why string
	// Failing is set for a disk that should be emptied, even while it works.
	Failing bool
	// Readable is set for a disk that is reported as failed and still serves reads.
	Readable bool
	// BadBlocks were found unreadable, and Outages is how often the disk stopped working. Both count
	// from the last "ashlar disk clear".
	BadBlocks, Outages uint64
}
