package replicator

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The pause between two passes over the failed jobs grows while they keep failing.
var retryBackoff = ashlar.Backoff{Min: 2 * time.Second, Max: 5 * time.Minute}

// retries is a lane's pass over its failed jobs.
type retries struct {
	next    []byte // where it continues; nil between passes
	at      time.Time
	pauses  int      // since a job last succeeded
	again   progress // counts the jobs that failed again
	running bool     // the window has a batch of them
	// lost are the witnesses that were found lacking since its start. Its results must not erase them.
	lost []job
}

// soon schedules an early pass for new failures, unless that would also repeat old ones.
func (r *retries) soon() {
	if r.pauses == 0 {
		r.at = time.Now().Add(retryBackoff.Pause(0))
		r.pauses = 1
	}
}

func failedPrefix(remote uint64) []byte { return binary.BigEndian.AppendUint64(nil, remote) }

func (j *job) rowKey(remote uint64) []byte {
	return slices.Concat(failedPrefix(remote), []byte(j.Key), []byte{0}, j.ID[:])
}

// Subject returns the object key that the row of a failed job is about.
func Subject(rowKey []byte) string {
	key, _, _ := bytes.Cut(rowKey[min(len(failedPrefix(0)), len(rowKey)):], []byte{0})
	return string(key)
}

// recount counts the failed jobs of a remote.
func (p *progress) recount(ctx context.Context, sub *store.Subscription, remote uint64) (err error) {
	p.Failed, p.Lacking = amount{}, amount{}
	for start := []byte(nil); ; {
		var jobs []job
		jobs, start, err = readFailed(ctx, sub, remote, start, 0)
		for _, j := range jobs {
			p.countFailed(j, 1)
		}
		if err != nil || start == nil {
			return err
		}
	}
}

// readFailed reads failed jobs of a remote from a row on, or from the first one.
func readFailed(ctx context.Context, sub *store.Subscription, remote uint64, start []byte, limit int) (jobs []job, next []byte, err error) {
	if start == nil {
		start = failedPrefix(remote)
	}
	page, err := sub.Scan(ctx, start, row.Successor(failedPrefix(remote)), limit)
	jobs = make([]job, len(page.Rows))
	for i := 0; i < len(jobs) && err == nil; i++ {
		err = json.Unmarshal(page.Rows[i].Value, &jobs[i])
	}
	return jobs, page.Next, err
}

// retry runs the next failed jobs again.
func (l *lane) retry(ctx context.Context) (busy bool, err error) {
	r := &l.retries
	if r.running {
		return false, nil
	}
	if p := l.progress(); p.retries() == 0 {
		*r = retries{}
		return false, nil
	}
	if r.next == nil && time.Now().Before(r.at) {
		return false, nil
	}
	l.slot.mu.Lock()
	jobs, next, err := readFailed(ctx, l.slot.mu.sub, l.ID(), r.next, batchJobs)
	l.slot.mu.Unlock()
	if err != nil {
		return false, err
	}
	// A version with a newer job waits for the next pass: its result would replace the failure of that job.
	var due, skipped []job
	for _, j := range jobs {
		if l.window.holds(j.Key, j.ID) {
			skipped = append(skipped, j)
		} else {
			due = append(due, j)
		}
	}
	r.running, r.lost = true, nil
	l.start(ctx, &batch{jobs: due, retried: true, advance: func(p *progress) { r.advance(p, slices.Concat(due, skipped), next) }})
	return true, nil
}

// advance counts the results of jobs, and continues the pass at the row next. If next is nil, the pass ends.
func (r *retries) advance(p *progress, jobs []job, next []byte) {
	for _, j := range jobs {
		if j.Error == "" {
			r.pauses = 0
		} else {
			r.again.countFailed(j, 1)
		}
	}
	r.next, r.running = next, false
	if next != nil {
		return
	}
	if r.again.Failed.Objects > 0 {
		p.Failed.Since = r.again.Failed.Since
	}
	if r.again.Lacking.Objects > 0 {
		p.Lacking.Since = r.again.Lacking.Since
	}
	*r = retries{pauses: r.pauses + 1, at: time.Now().Add(retryBackoff.Pause(r.pauses))}
}
