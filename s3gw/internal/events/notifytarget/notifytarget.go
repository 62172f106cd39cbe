// Package notifytarget connects the event queues of the store to the webhooks and brokers that
// gateway.toml declares.
//
// The store keeps the queues and knows a target only as a function that delivers one event. Package
// courier knows the protocols. This package joins the two, so that neither imports the other.
package notifytarget

import (
	"context"
	"errors"
	"sync"

	"ashlar/s3gw/notify"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/store"
)

// Open returns a function for each target, by name, that sends an event as a record of region. The
// caller calls end when nobody sends any more. If some targets are invalid, or share a name, Open
// returns only a problem for each of them, and leaves nothing open.
func Open(list []courier.Config, region string) (targets map[string]store.Deliver, end func(), problems []error) {
	var opened []courier.Target
	end = func() {
		var all sync.WaitGroup
		for _, t := range opened {
			all.Go(t.Close)
		}
		all.Wait()
	}
	targets = map[string]store.Deliver{}
	for _, c := range list {
		t, err := courier.Open(c)
		if err == nil {
			opened = append(opened, t)
			if targets[c.Name] != nil {
				err = errors.New("the target " + c.Name + " is declared twice")
			}
		}
		if err != nil {
			problems = append(problems, err)
			continue
		}
		targets[c.Name] = func(ctx context.Context, e *notify.Event) error {
			record, err := e.Record(region)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, courier.SendTimeout)
			defer cancel()
			return t.Send(ctx, e, record)
		}
	}
	if len(problems) > 0 {
		end()
		return nil, nil, problems
	}
	return targets, end, nil
}
