package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
)

// Event notifications. The sender polls, so it runs only after the first objects, while the receiver
// is down, and at the end.

const (
	targetName = "receiver"
	// sendTime is enough for the sender to look at each shard once.
	sendTime = 3 * time.Second
	// deadTargetFor bounds an outage of the receiver, during which the senders poll.
	deadTargetFor = 2 * time.Minute
	// targetStream is the random stream that nothing else draws from.
	targetStream = 0x746172676574

	pathQueueFull = "write that a full event queue rejects"
)

func addDeadTarget(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, targetStream))
	if s.Seed > olderSeeds && s.Shape.Events && r.IntN(3) > 0 {
		s.insert(r.IntN(len(s.Events)+1), Event{Kind: "target-dies", After: randomSpan(r), For: randomSpan(r), Count: 1, Pick: r.Uint64(), Requests: 4})
	}
}

// targetDies has the receiver reject all events for a while, and leaves space for only a few. finishEvents
// still requires an event for each object.
func (w *world) targetDies(c choice) string {
	if !w.shape.Events {
		return ""
	}
	gateways, limit, length := slices.Clone(w.gateways), 1+c.Int64N(8), 2*eventPace+min(c.For, deadTargetFor)
	dead := map[string]store.Deliver{targetName: func(context.Context, *notify.Event) error { return errors.New("the receiver is down") }}
	for _, g := range gateways {
		g.Events().SetMax(limit)
		w.wg.Go(func() {
			defer g.Events().SetMax(0)
			ctx, cancel := context.WithTimeout(g.process.ctx, length)
			defer cancel()
			w.inBackground(func() { g.RunQueues(ctx, dead) })
		})
	}
	w.putSoon(c.Rand, 4)
	w.requests(c.Rand, 6, 2*eventPace)
	w.after(length, func() { w.note("the receiver is back") })
	return fmt.Sprintf("for %v, with space for %d events", length, limit)
}

func (w *world) sendEvents() {
	ctx, cancel := context.WithTimeout(w.ctx, sendTime)
	defer cancel()
	w.s3.RunQueues(ctx, map[string]store.Deliver{targetName: w.receive})
}

// notification is an event as the receiver got it.
type notification struct {
	notify.Event
	sequencer string // padded with zeros
}

// receive requires that the sequencers of a key grow. The times of two events tell their order
// only if the requests cannot have overlapped. A recovery gives queued events new sequencers.
func (w *world) receive(_ context.Context, e *notify.Event) error {
	var message struct {
		Records [1]struct {
			S3 struct{ Object struct{ Sequencer string } }
		}
	}
	text, err := e.Record("")
	must(errors.Join(err, json.Unmarshal(text, &message)))
	got := notification{*e, fmt.Sprintf("%064s", message.Records[0].S3.Object.Sequencer)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("event", nil)
	for _, other := range w.received {
		a, b := other, got
		if b.At.Before(a.At) && a.Generation == b.Generation {
			a, b = b, a
		}
		// Two joined histories may both have deleted a version. Their events state the same fact.
		deletedTwice := w.model.recoveries > 0 && a.Name == notify.Delete && b.Name == notify.Delete &&
			a.Version == b.Version && a.Version != "" && a.Version != "null"
		if a.Key == b.Key && !deletedTwice && b.At.Sub(a.At) > requestTimeout && a.sequencer >= b.sequencer {
			w.failLocked(Consistent, "the sequencer of %s goes from %s to %s within %v", e.Key, a.sequencer, b.sequencer, b.At.Sub(a.At))
		}
	}
	w.received = append(w.received, got)
	return nil
}

// finishEvents writes one of the first keys again, and requires an event for each object.
func (w *world) finishEvents() {
	if !w.shape.Events {
		return
	}
	if o := w.acquire(0); o != nil {
		w.put(w.fork(), o)
		w.release(o)
	}
	w.insist(Consistent, "sending the events", func() error {
		w.sendEvents()
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, o := range w.model.objects {
			if o.live() && o.modified.After(w.setbacks.damaged) && !slices.ContainsFunc(w.received, func(e notification) bool {
				return e.Key == o.key && e.Version == o.version && e.Bytes == uint64(len(o.contents[0]))
			}) {
				return fmt.Errorf("there is none for %v", o)
			}
		}
		return nil
	})
}
