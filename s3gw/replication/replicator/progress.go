package replicator

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

// amount is a quantity of waiting work, and since when it has waited.
type amount struct {
	Objects, Bytes int64
	Since          time.Time `json:",omitzero"`
}

func (a *amount) add(b amount) {
	a.Objects, a.Bytes = a.Objects+b.Objects, a.Bytes+b.Bytes
	if a.Since.IsZero() || !b.Since.IsZero() && b.Since.Before(a.Since) {
		a.Since = b.Since
	}
	if a.Objects <= 0 {
		*a = amount{}
	}
}

// count adds jobs, or with sign -1 subtracts them.
func (a *amount) count(jobs []job, sign int64) {
	for _, j := range jobs {
		a.add(amount{sign, sign * int64(j.Bytes), j.At})
	}
}

// progress is how far a lane is.
type progress struct {
	// Config is the hash of the configuration that it works by.
	Config uint64
	// The changes up to Done are sent or among the failed jobs. Behind is the work in those
	// from there up to Counted.
	Done    store.Cursor
	Counted uint64
	Behind  amount
	// Walk is an estimate of the versions behind the key WalkAfter; zero once all were visited.
	Walk      amount
	WalkAfter string `json:",omitempty"`
	Failed    amount
	// Error says why the remote is offline.
	Error string `json:",omitempty"`
	// Generation is that of the remote; it is 0 after version 2 has saved the progress.
	Generation int64 `json:",omitempty"`
	// Endpoint is where the remote last responded in this generation.
	Endpoint string `json:",omitempty"`
	// Markers is the target's LifecycleMarkers at the start of the last walk.
	Markers bool `json:",omitempty"`
	// Splits is that of the subscription when the amounts were counted.
	Splits int `json:",omitempty"`
	// Checks says that the fields below are kept. An older release drops them when it saves the progress.
	Checks bool `json:",omitempty"`
	witnesses
	// Lacking counts the failed jobs that only a resync can complete. They are not in Failed.
	Lacking amount `json:",omitzero"`
	// Unrecorded says that the remote may lack more. Thorough says that the walk looks for those.
	Unrecorded bool `json:",omitempty"`
	Thorough   bool `json:",omitempty"`
	// Every save renews these.
	Flow    flow         `json:",omitzero"`
	Uploads []openUpload `json:",omitempty"`
}

// setWalk copies the position of the walk.
func (p *progress) setWalk(from *progress) {
	p.Walk, p.WalkAfter, p.Thorough = from.Walk, from.WalkAfter, from.Thorough
}

// countFailed adds a failed job, or with sign -1 subtracts it.
func (p *progress) countFailed(j job, sign int64) {
	if j.Lacking {
		p.Lacking.count([]job{j}, sign)
	} else {
		p.Failed.count([]job{j}, sign)
	}
}

// incomplete reports whether a version has been lacking for too long to be in flight.
func (p *progress) incomplete() bool {
	return p.Lacking.Objects > 0 && time.Since(p.Lacking.Since) > lackingGrace
}

// retries is the number of failed jobs.
func (p *progress) retries() int64 { return p.Failed.Objects + p.Lacking.Objects }

func (p *progress) lag() (sum amount) {
	for _, a := range []amount{p.Behind, p.Walk, p.Failed} {
		sum.add(a)
	}
	return sum
}

// state is what a slot saves: the progress by name of remote.
type state map[string]progress

func stateOf(sub *store.Subscription) state {
	var s state
	if json.Unmarshal(sub.State, &s) != nil {
		return nil // none yet; a walk finds what is missing
	}
	return s
}

// slot is the subscription that the lanes of one slot share.
type slot struct {
	bucket string
	number int
	log    *slog.Logger
	state  atomic.Pointer[state] // replaced under mu
	mu     struct {
		sync.Mutex
		sub *store.Subscription
	}
}

func (s *slot) saveLocked(ctx context.Context, next state, puts []meta.Put, deletes [][]byte) error {
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	var done store.Cursor
	for _, p := range next {
		if done == (store.Cursor{}) || p.Done.Seq < done.Seq {
			done = p.Done
		}
	}
	if len(puts)+len(deletes) > 0 || !bytes.Equal(value, s.mu.sub.State) {
		err = s.mu.sub.Save(ctx, done, value, puts, deletes)
	}
	if err == nil {
		s.state.Store(&next)
	}
	return err
}

// await returns when the slot may have changes after a cursor, or a new configuration.
func (s *slot) await(ctx context.Context, after store.Cursor, limit time.Duration) {
	s.mu.sub.Await(ctx, after, limit) // it needs no lock
}

func (l *lane) progress() progress { return (*l.slot.state.Load())[l.String()] }

// save changes the lane's progress. In the same transaction, jobs with an Error are put among
// the failed ones and the others are taken out.
func (l *lane) save(ctx context.Context, jobs []job, change func(*progress)) error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	p, last := l.progress(), map[string]job{}
	for _, j := range jobs {
		last[string(j.rowKey(l.ID()))] = j
	}
	var puts []meta.Put
	var deletes [][]byte
	for key, j := range last {
		old, _, err := readFailed(ctx, l.slot.mu.sub, l.ID(), []byte(key), 1)
		if err != nil {
			return err
		}
		if len(old) > 0 && old[0].Key == j.Key && old[0].ID == j.ID {
			p.countFailed(old[0], -1)
			j.At, j.Bytes = old[0].At, old[0].Bytes
		}
		full := j.Lacking && p.Lacking.Objects >= lackingMax
		if full || j.Lacking && j.Witness && time.Since(j.At) > lackingGrace {
			p.Unrecorded = true
		}
		if j.Error == "" || full {
			deletes = append(deletes, []byte(key))
			continue
		}
		value, err := json.Marshal(j)
		if err != nil {
			return err
		}
		puts = append(puts, meta.Put{Key: []byte(key), Value: value})
		p.countFailed(j, 1)
	}
	change(&p)
	p.Flow, p.Uploads = l.flowOf(&p), l.uploads.list()
	next := maps.Clone(*l.slot.state.Load())
	next[l.String()] = p
	return l.slot.saveLocked(ctx, next, puts, deletes)
}
