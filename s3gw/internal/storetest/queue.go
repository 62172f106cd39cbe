package storetest

import (
	"context"
	"errors"
	"strings"
	"sync"

	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
)

var AllEvents = []string{"s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:LifecycleExpiration:*", "s3:ObjectTagging:*", "s3:ObjectAcl:*"}

// Tells has a bucket tell everything to target "ear".
func (r *Rig) Tells(t Tester, bucket string, rules ...notify.Rule) {
	t.Helper()
	if rules == nil {
		rules = []notify.Rule{{ID: "all", ARN: notify.ARN("ear", "webhook"), Events: AllEvents}}
	}
	Want(t, r.SetNotification(r.Ctx, bucket, &notify.Config{Rules: rules}, false), nil)
}

// Ear is a target.
type Ear struct {
	mu    sync.Mutex
	Heard []notify.Event
	Deaf  func(*notify.Event) error // if set, says which it does not take
}

func (e *Ear) Deliver(_ context.Context, ev *notify.Event) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.Deaf != nil {
		if err := e.Deaf(ev); err != nil {
			return err
		}
	}
	e.Heard = append(e.Heard, *ev)
	return nil
}

// Said are the events of each key, in the order in which they came first.
func (e *Ear) Said() map[string][]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	out, seen := map[string][]string{}, map[string]bool{}
	for _, ev := range e.Heard {
		if !seen[ev.ID] {
			seen[ev.ID] = true
			out[ev.Key] = append(out[ev.Key], strings.TrimPrefix(ev.Name, "s3:"))
		}
	}
	return out
}

// Pour sends what is queued for "ear" once.
func Pour(ctx context.Context, s *store.Store, e *Ear) (sent, failed int64, err error) {
	return NewSender(s, "ear", e.Deliver).Once(ctx)
}

// sender sends the events of a target when a test says so.
type sender struct {
	s      *store.Store
	target string
	worker *job.Worker
}

func NewSender(s *store.Store, target string, deliver store.Deliver) sender {
	return sender{s, target, s.Events().Sender(target, deliver)}
}

// Once goes through the queues of all shards.
func (q sender) Once(ctx context.Context) (sent, failed int64, err error) {
	for more := true; more; {
		var failure error
		more, failure = q.worker.Round(ctx)
		err = errors.Join(err, failure)
	}
	st := q.s.QueueStats(q.target)
	return st.Sent, st.Failed, err
}
