//go:build integration

package simulation

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store"
)

// damages say which stripes of the journal are destroyed.
var damages = map[string]func(*journalStripe) bool{
	"everything":     func(*journalStripe) bool { return true },
	"the checkpoint": func(j *journalStripe) bool { return j.Kind == journal.Checkpoint },
	"some changes":   func(j *journalStripe) bool { return j.Kind == journal.Changes && j.place%4 == 3 },
}

// recoverFromDamage sends requests, destroys a part of the journal, and loses and recovers a shard.
func (w *world) recoverFromDamage(r *rand.Rand, destroyed func(*journalStripe) bool) {
	for range 3 {
		w.requests(r, 8, time.Second)
		w.pass(requestTimeout)
	}
	w.eraseJournal(destroyed)
	w.apply(Event{Kind: "recover-shard", Count: hostsMax, Pick: r.Uint64()})
}

func damagedShape() Shape {
	shape := threeHosts
	shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.DiskDelay = 2, 1, 6, 2, time.Millisecond
	shape.Versioned, shape.Clients = true, Clients{Gateways: 1, Feed: true, Tenants: true}
	return shape
}

func TestCheckerStaysOnAfterDamage(t *testing.T) {
	for name, destroyed := range damages {
		r := run(t, Scenario{Shape: damagedShape()}, nil, func(w *world) {
			w.populate()
			w.recoverFromDamage(w.fork(), destroyed)
			w.requests(w.fork(), 8, eventPace)
			w.pass(requestTimeout)
			w.recover()
		})
		counts := r.Counts.Requests
		if r.Failure != nil || r.Stopped != "" || counts[adoptions] != 1 || name == "everything" && counts[bucketsLost] != 1 {
			t.Errorf("without %s: %d adoptions, %d lost buckets\n%s", name, counts[adoptions], counts[bucketsLost], strings.Join(r.History, "\n"))
		}
	}
}

func TestCheckerNoticesTheLossOfAnAdoptedObject(t *testing.T) {
	r := run(t, Scenario{Shape: damagedShape()}, nil, func(w *world) {
		w.populate()
		w.recoverFromDamage(w.fork(), damages["the checkpoint"])
		for _, o := range w.model.objects {
			if o.live() {
				_, err := w.s3.DeleteObject(w.ctx, bucket, o.key, o.version, account, store.Conditions{})
				if err != nil || w.get(o) != nil {
					t.Errorf("%v cannot be deleted and read: %v", o, err)
				}
				return
			}
		}
	})
	if r.Failure == nil || r.Failure.Property != HonestLoss {
		t.Errorf("the failure is %v\n%s", r.Failure, strings.Join(r.History, "\n"))
	}
}

// The gaps lie at different places among the steps of a split, and among new versions of older objects.
func TestABucketWorksAfterGapsInItsJournal(t *testing.T) {
	for _, splits := range []bool{false, true} {
		for lost := range uint64(3) {
			r := run(t, Scenario{Shape: damagedShape()}, nil, func(w *world) {
				w.populate()
				if splits {
					w.apply(Event{Kind: "split-partition", Pick: lost})
				}
				w.recoverFromDamage(w.fork(), func(j *journalStripe) bool { return j.Kind == journal.Changes && j.place > 1 && j.place%3 == lost })
				w.requests(w.fork(), 8, eventPace)
				w.pass(requestTimeout)
				w.recover()
			})
			if r.Failure != nil || r.Stopped != "" || r.Counts.Requests[adoptions] != 1 {
				t.Errorf("with a split: %t, without part %d: %d adoptions\n%s", splits, lost, r.Counts.Requests[adoptions], strings.Join(r.History, "\n"))
			}
		}
	}
}
