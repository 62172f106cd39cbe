//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// eraseJournal takes the stripes that match from all disks.
func (w *world) eraseJournal(matches func(*journalStripe) bool) {
	w.change(func() {
		for _, d := range w.disks {
			for key := range d.pieces {
				if j := w.model.journal[key.Stripe]; j != nil && j.Kind != journal.Map && matches(j) {
					d.drop(key)
				}
			}
		}
	})
}

// Each report is made up. It must fail the run if and only if the disks contradict it.
func TestCheckerDoubtsReports(t *testing.T) {
	shape := threeHosts
	shape.Groups, shape.Shards, shape.Objects, shape.Fill = 2, 1, 3, 2
	run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		w.pass(time.Minute)
		middle := time.Now()
		for range 2 {
			w.put(w.fork(), nil)
			w.pass(time.Minute)
		}
		expect := func(name string, fails, isPlan bool, report recovery.Report) {
			w.checkReport(&report, isPlan, w.findEvidence())
			w.change(func() {
				if f := w.result.Failure; (f != nil) != fails || fails && f.Property != NotOverstated {
					t.Errorf("%s: the failure is %v", name, f)
				}
				w.result.Failure = nil
			})
		}
		expectPlan := func(name string, fails bool, sh recovery.Shard, losses ...string) {
			expect(name, fails, true, recovery.Report{Findings: recovery.Findings{Shards: []recovery.Shard{sh}, Losses: losses}})
		}
		expectPlan("the truth", false, recovery.Shard{Until: time.Now()})
		expectPlan("no bound", true, recovery.Shard{})
		expectPlan("an early bound", true, recovery.Shard{Until: middle})
		expectPlan("damage", true, recovery.Shard{Until: time.Now(), Damaged: true})
		expectPlan("a loss", true, recovery.Shard{Until: time.Now()}, "something")
		expect("a missing disk", true, true, recovery.Report{Findings: recovery.Findings{DisksMissing: []string{w.operator.Map().Disks[0].Name}}})

		stripe := w.model.objects[0].stripes[0]
		unreadable := recovery.Report{Check: wire.Count{Objects: []wire.CountObject{{Stripe: stripe.ID.String()}}}}
		expect("a readable object", true, false, unreadable)
		w.change(func() {
			for _, d := range w.disks {
				for piece := range uint8(stripe.Code.M) + 1 {
					d.drop(segment.Key{Stripe: stripe.ID, Piece: piece})
				}
			}
		})
		expect("a lost object", false, false, unreadable)

		w.eraseJournal(func(j *journalStripe) bool {
			return !j.written.Before(middle) && j.written.Before(middle.Add(time.Minute))
		})
		expectPlan("a gap", false, recovery.Shard{Until: middle, Damaged: true}, "something")
		expectPlan("a bound before the gap", true, recovery.Shard{Until: w.began, Damaged: true}, "something")
		w.eraseJournal(func(j *journalStripe) bool { return j.Kind == journal.Checkpoint })
		expectPlan("no checkpoint", false, recovery.Shard{Damaged: true}, "something")
	})
}
