package segment

// A writer acknowledges an object without its slowest disks, unless it knows that they are nearly full. A rejection
// that has waited in the queue, or for compaction, would come after all the writes of that time. So the log warns
// such a writer on arrival, before any I/O, and while it still has space for the pieces that are under way. The
// writer then sends the piece again, and waits for the outcome.
//
// A file system that another program fills leaves no such margin. There, admit rejects on arrival.

import (
	"errors"

	"ashlar"
)

// The margin is the smaller of these. It is below those of compaction and of the cluster map, so that a log
// warns only if one of them has fallen behind.
const (
	marginBytesMax = 8 * ashlar.GiB
	marginShare    = freeShareShort / 2
)

var errMayRunOut = errors.New("the disk is nearly full, and the writer does not wait for it")

// mayRunOut reports whether the pending bytes would leave less than the margin. Records do not span segments,
// so they may take twice their length, and each writer may need another segment for its next one.
func (l *Log) mayRunOut(pending int64) bool {
	margin := min(marginBytesMax, int64(marginShare*float64(int64(len(l.table))*l.segBytes)))
	free := int64(l.freeSegments()-l.reserve()) * l.segBytes
	return free-2*pending < max(margin, int64(l.opt.Writers)*l.segBytes)
}
