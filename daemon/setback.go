package daemon

import (
	"time"

	"ashlar"
	placement "ashlar/placement/client"
)

// setBacks makes sure that the quorum notices when a disk is replaced by an older copy. The quorum recognizes
// that by a sequence number that decreases between two heartbeats, and it may have missed the higher one. So
// after a decrease, the host reports the higher number and then the lower one, each until the quorum has
// responded. It belongs to the goroutine of the heartbeats.
type setBacks map[ashlar.DiskID]*setBack

type setBack struct {
	last   uint64
	from   uint64    // the sequence before the last decrease, until takeHeard returns it
	replay []uint64  // the sequences that the quorum has yet to hear, in order
	heard  time.Time // the last response before replay[0] was reported
}

// replay replaces the sequence numbers in a heartbeat by those that the quorum has yet to hear. Heard is when
// the quorum last responded to a heartbeat.
func (s setBacks) replay(disks []placement.Disk, heard time.Time) []placement.Disk {
	for i := range disks {
		d := &disks[i]
		b := s[d.ID]
		if b == nil {
			b = &setBack{}
			s[d.ID] = b
		}
		if len(b.replay) > 0 && !heard.Equal(b.heard) {
			b.replay = b.replay[1:]
		}
		b.heard = heard
		if d.Failed {
			continue
		}
		if d.Sequence < b.last && len(b.replay) == 0 {
			b.replay, b.from = []uint64{b.last, d.Sequence}, b.last
		}
		b.last = d.Sequence
		if len(b.replay) > 0 {
			d.Sequence = b.replay[0]
		}
	}
	return disks
}

// replaying reports whether the quorum has yet to hear of a set-back.
func (s setBacks) replaying() bool {
	for _, b := range s {
		if len(b.replay) > 0 {
			return true
		}
	}
	return false
}

// takeHeard returns the set-backs that the quorum has heard since the last call, with the sequence before each.
func (s setBacks) takeHeard() map[ashlar.DiskID]uint64 {
	heard := map[ashlar.DiskID]uint64{}
	for id, b := range s {
		if b.from != 0 && len(b.replay) == 0 {
			heard[id], b.from = b.from, 0
		}
	}
	return heard
}

// confirmSetBacks tells the logs which of their set-backs the quorum has heard.
func (d *disks) confirmSetBacks(heard map[ashlar.DiskID]uint64) {
	if len(heard) == 0 {
		return
	}
	for _, s := range d.all() {
		s.mu.Lock()
		if from, ok := heard[s.id]; ok && s.wal != nil {
			s.wal.SetBackReported(from)
			if s.wal.Run() != 0 && from >= s.wal.SetBackFrom() {
				s.faults.SetRun(s.wal.Run(), false)
			}
		}
		s.mu.Unlock()
	}
}
