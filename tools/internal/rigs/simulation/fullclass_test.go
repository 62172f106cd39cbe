//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// withTwoMedia runs a test on three hosts that each have two SSDs for otherClass, and two hard disks for STANDARD.
func withTwoMedia(t *testing.T, test func(j *journalRun, ssds, hdds []*disk)) {
	code := ashlar.Code{K: 4, M: 2}
	runJournal(t, Shape{Hosts: 3, Zones: 3, Disks: 4, Large: code, Small: ashlar.Code{K: 1, M: 2}}, func(j *journalRun) {
		media := map[topology.Medium][]*disk{}
		for _, h := range j.hosts {
			media[topology.MediumSSD] = append(media[topology.MediumSSD], h.disks[:2]...)
			media[topology.MediumHDD] = append(media[topology.MediumHDD], h.disks[2:]...)
		}
		for _, medium := range []topology.Medium{topology.MediumSSD, topology.MediumHDD} {
			var numbers []topology.DiskNum
			for _, d := range media[medium] {
				_, n := j.operator.Map().DiskByID(d.id)
				numbers = append(numbers, n)
			}
			if _, err := j.operator.SetMedium(j.ctx, numbers, medium, true); err != nil {
				t.Error(err)
			}
		}
		change := state.ClassChange{Name: otherClass, Create: true, Large: code, Medium: new(topology.MediumSSD), AcceptLess: true}
		if _, err := j.operator.SetClass(j.ctx, change); err != nil {
			t.Error(err)
		}
		j.disturb()
		j.pass(time.Minute)
		test(j, media[topology.MediumSSD], media[topology.MediumHDD])
	})
}

func (j *journalRun) fillDisks(disks ...*disk) {
	j.change(func() {
		for _, d := range disks {
			d.filled++
		}
	})
}

// wantAllPieces checks that every acknowledged stripe survives the loss of m disks.
func (j *journalRun) wantAllPieces(when string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for s, holders := range j.eachStripe((*disk).exists) {
		if !holders.survives(int(s.Code.K), int(s.Code.M), handoffDomains[0].of) {
			j.t.Errorf("%s: stripe %v of %v is on %v", when, s.ID, s.of, holders)
		}
	}
}

func TestAFullClassKeepsItsRedundancy(t *testing.T) {
	withTwoMedia(t, func(j *journalRun, ssds, hdds []*disk) {
		requests := j.result.Counts.Requests
		j.fillDisks(ssds...)
		j.writeToFullDisks(j.fork(), 12)
		if requests["PUT failed"] > 0 || requests[pathHandedOff] == 0 {
			t.Errorf("while the hard disks have space: %v", requests)
		}
		j.wantAllPieces("with full SSDs")
		if st, err := j.operator.Status(j.ctx); err != nil || st.Verdict == health.AtRisk || st.PiecesSurviveDisks != 2 {
			t.Errorf("with whole stripes, the status is %s and survives %d disks: %v", st.Verdict, st.PiecesSurviveDisks, err)
		}

		j.fillDisks(hdds[0])
		j.writeToFullDisks(j.fork(), 12)
		if requests["PUT failed"] == 0 {
			t.Errorf("five disks have space, and no PUT fails: %v", requests)
		}
		j.wantAllPieces("with a full hard disk too")
		for _, o := range j.model.objects {
			if err := j.delete(o); err != nil {
				t.Errorf("DELETE %v: %v", o, err)
			}
		}
	})
}

// No writer learns that the disk is full, so repair must hand the pieces off.
func TestPiecesThatAFullDiskHasMissedAreHandedOff(t *testing.T) {
	withTwoMedia(t, func(j *journalRun, ssds, _ []*disk) {
		j.fillDisks(ssds[0])
		j.change(func() { ssds[0].readOnly++ })
		for range 8 {
			j.put(j.fork(), nil)
		}
		j.change(func() { ssds[0].readOnly-- })
		j.disturb()
		j.hurry(time.Minute)
		j.pass(time.Minute)
		j.wantAllPieces("a minute after the disk's return")
	})
}

// With 4+2 on six disks, nothing could repair such a stripe.
func TestAFullDiskThatDoesNotRespondLacksNoAcknowledgedPiece(t *testing.T) {
	runJournal(t, Shape{Hosts: 6, Zones: 6, Disks: 1, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 5}}, func(j *journalRun) {
		late := j.hosts[5]
		j.fillDisks(late.disks...)
		j.disturb()
		j.pass(reportLag)
		j.change(func() { late.hung++ })
		j.disturb()
		for range 8 { // first its host is late, and then offline
			j.put(j.fork(), nil)
			j.pass(5 * time.Second)
		}
		if st, err := j.operator.Status(j.ctx); err != nil || st.Room == nil || st.Room.GroupsFull != st.Groups {
			t.Errorf("PUTs are rejected, and the status has %+v: %v", st.Room, err)
		}
		j.change(func() { late.hung-- })
		j.disturb()
		j.hurry(time.Minute)
		j.pass(time.Minute)
		j.wantAllPieces("a minute after the host's return")
	})
}

// The pieces stay on their handoff disks until the delete, which no longer looks for them there.
func TestHandedOffPiecesAreFreedAfterTheirDisksGotSpace(t *testing.T) {
	withTwoMedia(t, func(j *journalRun, ssds, _ []*disk) {
		j.fillDisks(ssds...)
		j.writeToFullDisks(j.fork(), 12)
		j.change(func() {
			j.reject = func(r *segment.Record) error {
				if isCopy(r.Written) && !r.Stripe.IsJournal() {
					return errStalled
				}
				return nil
			}
			for _, d := range ssds {
				d.filled--
			}
		})
		j.pass(reportLag)
		for _, o := range j.model.objects {
			if err := j.delete(o); err != nil {
				t.Errorf("DELETE %v: %v", o, err)
			}
		}
		j.nap(napMax) // beyond trash-grace
		j.pass(afterNap)
		if j.result.Counts.Requests[pathHandedOff] == 0 || j.garbage() == "" {
			t.Error("the delete has missed no piece")
		}
		j.change(func() { j.reject = nil })
		j.awaitCleanDisks()
	})
}
