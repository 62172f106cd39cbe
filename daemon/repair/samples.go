package repair

// Stripes that are whole with the help of handoff disks need no repair. They are queued because the cluster map does
// not show what the loss of such a disk costs. A full class has millions of them, but on few sets of disks. So beyond
// handedOffMax pieces, one stripe of each set stays as a sample for the others. When it leaves, the set still
// counts, until a data check has found those again.

import (
	"time"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	handedOffMax = QueueMax / 20
	// sampleAgeMax is how long a set without a queued stripe waits for the periodic data check.
	sampleAgeMax = 36 * time.Hour
	// sampleKept is how long a set counts after it has asked for a data check. By then the quorum has heard that, and
	// keeps the figure until the check has ended.
	sampleKept = time.Minute
)

// diskSet is equal for the stripes that lie on the same disks.
type diskSet struct {
	groups    int // of the map, because their numbers change when they are doubled
	group     ashlar.GroupID
	code      ashlar.Code
	handedOff locate.HandedOff
}

// sample stands for the stripes of a diskSet that have left the queue.
type sample struct {
	stripe ashlar.StripeID
	queued time.Time // when a stripe of the set last was
	asked  time.Time // for a data check; zero until then

	epoch    ashlar.Epoch // of the map that the rest is computed for
	survives health.Survival
	changed  bool // a handoff disk is offline or unsuitable, or a position has space
}

// handedOffPieces is the state of this file. Queue.mu guards it.
type handedOffPieces struct {
	count   int
	stripes map[diskSet]int // that are queued
	samples map[diskSet]*sample
}

// setHandedOffLocked records which of a stripe's missing pieces are on handoff disks.
func (q *Queue) setHandedOffLocked(j *job, handedOff locate.HandedOff) {
	all, was := &q.mu.handedOff, j.set
	if handedOff == was.handedOff {
		return
	}
	j.set, j.weight.epoch = diskSet{}, 0
	if m := q.cfg.Maps(); handedOff != "" && m.Formed() {
		group, _ := m.Group(j.missed.Stripe)
		j.set = diskSet{len(m.Groups), group, j.missed.Code, handedOff}
		all.stripes[j.set]++
	}
	all.count += j.set.handedOff.Len() - was.handedOff.Len()
	if was.handedOff == "" {
		return
	}
	all.stripes[was]--
	if all.stripes[was] == 0 {
		delete(all.stripes, was)
	}
}

// leaveToSampleLocked takes a whole stripe off the queue if there are too many, and another lies on the same disks.
func (q *Queue) leaveToSampleLocked(j *job) {
	all, set := &q.mu.handedOff, j.set
	if all.count <= handedOffMax || j.count != set.handedOff.Len() || all.stripes[set] < 2 {
		return
	}
	all.samples[set] = &sample{stripe: j.missed.Stripe, queued: time.Now()}
	id := j.missed.PieceID
	for i, missing := range j.missing {
		if missing {
			id.Index = uint8(i)
			q.forgetLocked(id)
		}
	}
}

// weighSamplesLocked returns what the sets survive of which no stripe is queued any more. It asks for a data check
// once their other stripes need attention.
func (q *Queue) weighSamplesLocked(m *topology.Map) (worst *health.Survival) {
	all, now := &q.mu.handedOff, time.Now()
	for set, s := range all.samples {
		if all.stripes[set] > 0 {
			s.queued, s.asked = now, time.Time{}
			continue
		}
		if s.epoch != m.Epoch {
			s.weigh(m, set)
		}
		if s.asked.IsZero() && (s.changed || now.Sub(s.queued) > sampleAgeMax) {
			s.asked, q.mu.overflowed = now, true
			q.endOverflowLocked()
		}
		if !s.asked.IsZero() && !q.mu.overflowed && now.Sub(s.asked) > sampleKept {
			delete(all.samples, set)
			continue
		}
		if worst == nil {
			worst = new(s.survives)
		}
		*worst = worst.Worst(s.survives)
	}
	return worst
}

func (s *sample) weigh(m *topology.Map, set diskSet) {
	var missing [ashlar.PiecesMax]bool
	s.changed = !spreadsAsWell(m, s.stripe, set.code, set.handedOff)
	for i := range set.code.Pieces() {
		if id, handedOff := set.handedOff.Disk(i); handedOff {
			disk, n := m.DiskByID(id)
			missing[i] = true
			s.changed = s.changed || disk == nil || !m.Live(n) || !nearlyFull(m, s.stripe, i)
		}
	}
	s.epoch, s.survives = m.Epoch, survives(m, s.stripe, set.code, missing, set.handedOff)
}
