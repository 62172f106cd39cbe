package placement

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// The leader keeps a short history beside the map: the latest events, and how full the cluster was.
// It is one key, which members of the first release neither read nor change. What happens while one
// of them leads is missing.
//
// Nothing depends on the history. It is written a few seconds late, so a leader that dies loses its
// last events. The next leader adds the health codes among those, because the history says which
// ones were already recorded.
const keyHistory = "ashlar-history" // a health.History as JSON

// past is the history as the leader has it.
type past struct {
	sync.Mutex
	health.History
	codes   raised // as History.Raised has them
	changed bool
}

// open continues with the history that the last leader stored.
func (p *past) open(h health.History) {
	p.History, p.codes = h, raised{told: map[subject]health.Severity{}, before: map[subject]bool{}}
	for _, e := range h.Raised {
		s := subject{e.Code, e.Subject}
		p.codes.told[s], p.codes.before[s] = e.Severity, true
	}
}

func (p *past) note(e health.Event) {
	p.Lock()
	defer p.Unlock()
	p.Note(e)
	p.changed = true
}

// look notes which health codes begin and end, and now and then how full the cluster is.
func (p *past) look(now time.Time, st *health.Status) {
	p.Lock()
	defer p.Unlock()
	begun, ended := p.codes.look(st.Codes)
	for _, c := range begun {
		e := health.Event{At: now, Code: c.Code, Severity: c.Severity(), Subject: c.Subject, Text: c.Summary}
		p.Note(e)
		e.Text = ""
		p.forget(subject{c.Code, c.Subject})
		p.Raised = append(p.Raised, e)
	}
	for _, s := range ended {
		e := health.Event{At: now, Code: s.code, Severity: health.Notice, Over: true, Subject: s.name, Text: "It is over"}
		if took := now.Sub(p.forget(s)); took > 0 {
			e.Text += fmt.Sprintf(" after %v", took.Round(time.Second))
		}
		// A host that was down and is now marked out has not come back.
		if i := slices.IndexFunc(begun, func(c health.Code) bool { return s.name != "" && c.Subject == s.name }); i >= 0 {
			e.Text += ": " + begun[i].Code + " takes its place"
		}
		e.Text += "."
		p.Note(e)
	}
	if p.Measure(now, st) || len(begun)+len(ended) > 0 {
		p.changed = true
	}
	if p.changed && st.Formed && p.Backups.Since.IsZero() { // not worth a write of its own
		p.Backups.Since = now.UTC().Truncate(time.Second)
	}
}

// forget takes a code out of those that are raised, and returns when it began.
func (p *past) forget(s subject) (since time.Time) {
	p.Raised = slices.DeleteFunc(p.Raised, func(e health.Event) bool {
		found := e.Code == s.code && e.Subject == s.name
		if found {
			since = e.At
		}
		return found
	})
	return since
}

// news returns what is to be written, nil if nothing is.
func (p *past) news() []byte {
	p.Lock()
	defer p.Unlock()
	if !p.changed {
		return nil
	}
	p.changed = false
	b, err := json.Marshal(p.History)
	if err != nil {
		return nil // it has only types that JSON can encode
	}
	return b
}

// keepHistory writes what is new. A failed write is repeated with the next check of the health codes.
func (s *scheduler) keepHistory(ctx context.Context) {
	b := s.past.news()
	if b == nil {
		return
	}
	if err := putHistory(ctx, s.m.cli, s.claim.term, b); err != nil {
		s.m.log.Debug("the history was not kept", "error", err)
		s.past.Lock()
		s.past.changed = true
		s.past.Unlock()
	}
}

// history reads what the last leader kept. A new history begins if that cannot be read.
func (c *claim) history(ctx context.Context) (h health.History, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	got, err := c.cli.Get(ctx, keyHistory)
	if err != nil {
		return h, ashlar.E("placement: read history", c.member, ashlar.Unavailable, err)
	}
	for _, kv := range got.Kvs {
		if json.Unmarshal(kv.Value, &h) != nil {
			h = health.History{}
		}
	}
	return h, nil
}

// putHistory stores the history of the scheduler of a term, unless a later one has taken over. It does
// not need the claim, so that maps and commands do not wait for it.
func putHistory(ctx context.Context, cli *clientv3.Client, term uint64, value []byte) error {
	const op = "placement: write history"
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	seen, err := cli.Get(ctx, keyScheduler)
	if err != nil {
		return ashlar.E(op, "", ashlar.Unavailable, err)
	}
	stale := ashlar.E(op, "", ashlar.Stale, fmt.Errorf("another member schedules now"))
	if len(seen.Kvs) == 0 {
		return stale
	}
	_, text := cutFormat(seen.Kvs[0].Value)
	if m, err := parseMandate(text); err != nil || m.term != term {
		return stale
	}
	txn, err := cli.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(keyScheduler), "=", seen.Kvs[0].ModRevision)).
		Then(clientv3.OpPut(keyHistory, string(value))).
		Commit()
	if err != nil {
		return ashlar.E(op, "", ashlar.Unavailable, err)
	}
	if !txn.Succeeded {
		return stale
	}
	return nil
}

// History responds from the store, which every member has. Without a leader it returns this member's copy.
func (s *service) History(ctx context.Context, _ *wire.HistoryRequest) (*wire.HistoryReply, error) {
	const op = "placement: history"
	if s.m.engine() == nil {
		return nil, wire.Status(ashlar.E(op, s.m.cfg.Name, ashlar.Unavailable, errNoLeader))
	}
	var how []clientv3.OpOption
	if s.m.Leader() == "" {
		how = append(how, clientv3.WithSerializable())
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	got, err := s.m.cli.Get(ctx, keyHistory, how...)
	if err != nil {
		return nil, wire.Status(ashlar.E(op, s.m.cfg.Name, ashlar.Unavailable, err))
	}
	reply := &wire.HistoryReply{}
	for _, kv := range got.Kvs {
		reply.History = kv.Value
	}
	return reply, nil
}

// eventOf turns the fields of a log record into a sentence.
func eventOf(e state.Event, now time.Time) health.Event {
	out := health.Event{At: now, Code: e.Code, Severity: health.Notice}
	if e.Bad {
		out.Severity = health.Warning
	}
	var more []string
	for i := 0; i+1 < len(e.Fields); i += 2 {
		switch name, v := e.Fields[i], e.Fields[i+1]; name {
		case "disk":
			out.Subject = fmt.Sprint(v)
		case "cause":
			more = append(more, fmt.Sprint(v))
		case "bytes":
			more = append(more, sizeOf(v))
		case "bytes_per_second":
			more = append(more, sizeOf(v)+"/s")
		default: // "groups 5", "serial X", "took 3m0s"
			more = append(more, fmt.Sprint(name, " ", v))
		}
	}
	out.Text = e.Text
	if more = slices.DeleteFunc(more, func(s string) bool { return s == "" }); len(more) > 0 {
		out.Text += " (" + strings.Join(more, ", ") + ")"
	}
	return out
}

func sizeOf(v any) string {
	n, _ := v.(uint64)
	return health.Size(n)
}
