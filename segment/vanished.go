package segment

// A device that is older than its index may be a snapshot, or may have lied about its flushes. The
// rebuilt index would forget what it lost. So the newest of those pieces are kept in memory and
// reported. Older ones are many, and are left to the comparison with the other disks.

import (
	"errors"
	"slices"
	"sync"

	"ashlar"
	"ashlar/segment/format"
)

var errVanished = errors.New("the device acknowledged the piece, and has lost it")

// vanished has the keys that Open reported as lost, that the index lacks, and that nobody has deleted.
type vanished struct{ keys sync.Map }

// SetBackFrom returns how far the index had seen the log, if Open found the device to be older. If a writable
// Open cannot tell what the device lacks (see reportAsSetBack), it is a number that Sequence does not reach in this run.
// Otherwise it is 0. See also SetBackReported.
func (l *Log) SetBackFrom() uint64 { return l.setBackFrom }

// Run identifies this opening of the log, for Options.LastRun. It is 0 if the log is read-only.
func (l *Log) Run() uint64 { return l.run }

// isOtherCopy reports whether the device may have missed the last run that is known here, as an original does while
// its clone serves. Its sequence may be the greater one, so that tells nothing. Id is zero if the index is lost.
func (r *recovery) isOtherCopy(id identity) bool {
	if id.disk != r.log.opt.Disk || id.run == 0 {
		id.run, id.next = r.log.opt.LastRun, r.log.opt.LastRun
	}
	return id.run != 0 && !slices.Contains(r.runs, id.run) && !slices.Contains(r.runs, id.next)
}

// newestPieces returns what a known index has in the segments that were written last.
func (r *recovery) newestPieces() (pieces []Info, err error) {
	l := r.log
	newest := map[int]bool{}
	for _, i := range l.Recent() {
		newest[i] = true
	}
	err = l.index.rows(func(x *row, old bool) (bool, error) {
		i := int(x.segment)
		if !old && x.Type == format.Piece && i < len(l.table) && (newest[i] || l.table[i].is(segOpen)) {
			pieces = append(pieces, x.info())
		}
		return true, nil
	})
	return pieces, err
}

// noteVanished reports those of the pieces that the rebuilt index lacks.
func (r *recovery) noteVanished(pieces []Info) error {
	l := r.log
	for _, p := range pieces {
		current, ok, err := get(l.index.db, p.Key)
		if err != nil {
			return err
		}
		if !ok || current.Type != format.Piece {
			l.lost = append(l.lost, p)
			l.vanished.keys.Store(p.Key, true)
		}
	}
	return nil
}

// explainAbsence turns the NotFound of a read into Corrupt if the piece has vanished.
func (l *Log) explainAbsence(key Key, err error) error {
	if !ashlar.Is(err, ashlar.NotFound) {
		return err
	}
	if _, ok := l.vanished.keys.Load(key); ok {
		return l.fail("read", key, ashlar.Corrupt, errVanished)
	}
	return err
}
