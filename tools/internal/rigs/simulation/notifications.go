package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
)

// Event notifications. The sender polls, so it runs only after the first objects and at the end.

const (
	targetName = "receiver"
	// sendTime is enough for the sender to look at each shard once.
	sendTime = 3 * time.Second
	// eventsKept is less than the time after which the cluster may drop an event.
	eventsKept = 6 * 24 * time.Hour
)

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
			if o.live() && o.modified.After(w.setbacks.damaged) && time.Since(o.modified) < eventsKept && !slices.ContainsFunc(w.received, func(e notification) bool {
				return e.Key == o.key && e.Version == o.version && e.Bytes == uint64(len(o.contents[0]))
			}) {
				return fmt.Errorf("there is none for %v", o)
			}
		}
		return nil
	})
}
