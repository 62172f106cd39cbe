package journaling

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/replica"
	"ashlar/placement/topology"
)

func (r *rig) wantWitness(want bool) {
	r.Helper()
	if got := len(r.stored("witness")) > 0; got != want {
		r.Errorf("the witness exists: %t, want %t", got, want)
	}
}

func TestTheWitnessIsDeletedWhenResponsesCeaseToWait(t *testing.T) {
	for name, edit := range map[string]func(*topology.Map){
		"a third replica":         func(m *topology.Map) { m.Shards[1].Leaving = make([]topology.Replica, 1) },
		"the map lacks the shard": func(m *topology.Map) { m.Shards = m.Shards[:1] },
	} {
		withJournal(t, 1, 2, func(r *rig) {
			r.wantWitness(true)
			r.put("a", "1")
			r.editMap(edit)
			r.put("a", "2")
			r.wantOrder("write changes", "delete witness", "write changes")
			r.wantWitness(false)
			if w := r.called("write"); len(w) != 2 || !w[0].header.Witnessed || w[1].header.Witnessed {
				r.Errorf("%s: wrote %+v", name, w)
			}
		})
	}
}

func TestTheWitnessFollowsTheChangesThatNobodyWaitedFor(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.wantWitness(false)
		r.setReplicas(1)
		r.delay("write changes", 2*sec)
		r.change("a")
		sleep(sec)
		for range 4 { // the journal never catches up
			r.change("b")
			sleep(2 * sec)
		}
		r.wantAt("write witness", 4*sec)
	})
}

func TestAWitnessThatFailsIsLeftToTheNextRecord(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.setReplicas(1)
		r.delay("write witness", time.Hour)
		r.put("a", "1")
		r.heal()
		r.put("a", "2")
		r.wantAt("write witness", 0, writeEvery)
		r.wantWitness(true)
	})
}

func TestFullDisksAcceptDeletesWithoutTheWitness(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.fail("write changes", errFull)
		r.change("a")
		r.wantWitness(false)
		if err := r.commit(putOf("b", "1")); !ashlar.Is(err, ashlar.Full) {
			r.Errorf("a write: %v", err)
		}
		r.remove("first")
		sleep(time.Minute)
		r.wantAt("delete", 0)
		r.heal()
		r.watch()
		sleep(time.Minute)
		r.wantOrder("write changes", "write changes", "write witness") // the second record has the delete
		r.wantMode(replica.JournalOn)
		r.wantRecovery()
	})
	withJournal(t, 1, 3, func(r *rig) {
		r.fail("write changes", errFull)
		r.change("a")
		r.wantMode(replica.JournalFull)
		r.wantAt("delete")
	})
}

func TestDeletesWaitForASlowDiskWithTheWitness(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.fail("write bypass", errFull) // a marker would end the wait
		r.fail("write changes", errFull)
		release := r.hold("delete witness")
		r.change("a")
		sleep(callMax + sec)
		r.wantMode(replica.JournalOn)
		release()
		r.wantMode(replica.JournalFull)
		r.wantAt("delete", 0, callMax+callBackoff.Min)
	})
}

func TestAWitnessOnAnOfflineDiskIsDeletedLater(t *testing.T) {
	withJournal(t, 1, 1, func(r *rig) {
		r.fail("write changes", errFull)
		r.fail("delete witness", errFault)
		r.change("a")
		r.wantMode(replica.JournalFull)
		sleep(30 * ms)
		r.inject("delete witness", nil)
		sleep(time.Minute)
		r.wantAt("delete", 0, 20*ms, 60*ms)
		r.wantWitness(false)
	})
}
