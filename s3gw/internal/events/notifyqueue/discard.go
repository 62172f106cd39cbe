package notifyqueue

// The events of a rule that was removed are still sent if the target keeps up. They are discarded only from a queue
// that is behind or full, so that removing the rule frees it.

import (
	"context"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

const (
	// DiscardAfter is how long a rule must have been absent. Some tools remove a rule to replace it.
	DiscardAfter = 15 * time.Second
	// discardRows are deleted at once, and discardPages of them for a bucket in one turn.
	discardRows, discardPages = 1000, 100
	// surveyPause is the pause between two surveys of a queue, for each bucket in it.
	surveyPause = 100 * time.Millisecond
)

// survey is what the watch knows of the buckets in a queue.
type survey struct {
	// buckets are the names of some. For a full queue, they are among those that it rejects.
	buckets []string
	// unwanted says since when the events of a bucket have been so.
	unwanted map[ashlar.BucketID]time.Time
	next     time.Time
}

// surveyBuckets goes through the buckets of a queue, and discards the events that have been unwanted for long enough.
func (qs *Queues) surveyBuckets(ctx context.Context, t *job.Turn, target string, declared bool, b *backlog) error {
	now, last := qs.Now(), &b.survey
	if now.Before(last.next) {
		return nil
	}
	s, end := survey{unwanted: map[ashlar.BucketID]time.Time{}, next: now}, row.Successor(row.Queue(target))
	for start := row.Queue(target); ; {
		page, err := qs.Scan(ctx, t.Shard, meta.ScanRequest{Start: start, End: end, Limit: 1})
		if err != nil {
			return err
		}
		if len(page.Rows) == 0 {
			*last = s
			return nil
		}
		entry, _ := row.ParseEvent(page.Rows[0].Key)
		e, err := Decode(&page.Rows[0])
		if err != nil { // it names no bucket
			start = append(slices.Clone(page.Rows[0].Key), 0)
			continue
		}
		at := queuePart{t.Shard, target, entry.Bucket}
		start, s.next = row.Successor(at.prefix()), s.next.Add(surveyPause)
		if e.Bucket != "" && len(s.buckets) < bucketsNamed && (!b.full || qs.Admit(ctx, t.Shard, target, at.bucket) != nil) {
			s.buckets = append(s.buckets, e.Bucket)
		}
		wanted := func() (bool, error) { return qs.wanted(ctx, at, e.Bucket, declared) }
		is, err := wanted()
		if err != nil {
			return err
		}
		if is {
			continue
		}
		since, known := last.unwanted[at.bucket]
		if !known {
			since = now
		}
		s.unwanted[at.bucket] = since
		if now.Sub(since) >= DiscardAfter {
			if err := qs.discard(ctx, t, at, wanted); err != nil {
				return err
			}
		}
	}
}

// wanted reports whether a bucket's events must stay in a queue. A deleted bucket has no rule that its owner could
// remove, and the audit log owes a former target its last records. So those stay while the target is declared.
func (qs *Queues) wanted(ctx context.Context, at queuePart, bucket string, declared bool) (bool, error) {
	if target, ofAudit := strings.CutPrefix(at.target, AuditQueue("")); ofAudit {
		if declared || qs.AuditTargets == nil {
			return true, nil
		}
		targets, err := qs.AuditTargets(ctx)
		return slices.Contains(targets, target), err
	}
	config, exists, err := qs.Rules(ctx, bucket, at.bucket)
	if !exists {
		return declared, err
	}
	return config != nil && slices.ContainsFunc(config.Rules, func(r notify.Rule) bool { return r.Target() == at.target }), err
}

// discard deletes events of a bucket, and counts them as lost. It asks wanted after it has read each page, so it
// spares the events of a rule that is set again meanwhile.
func (qs *Queues) discard(ctx context.Context, t *job.Turn, at queuePart, wanted func() (bool, error)) error {
	if mine, err := t.HoldWith(ctx, freesSpace); !mine {
		return err
	}
	events := 0
	defer func() {
		if events > 0 {
			qs.Log.Warn("store: unsent events were discarded, because their rule was removed", "target", at.target, "shard", at.shard, "events", events)
		}
	}()
	start, end := at.prefix(), row.Successor(at.prefix())
	for pages := 0; start != nil && pages < discardPages; pages++ {
		page, err := qs.Scan(ctx, at.shard, meta.ScanRequest{Start: start, End: end, Limit: discardRows, KeysOnly: true})
		if err != nil {
			return err
		}
		if is, err := wanted(); is || err != nil {
			return err
		}
		if err := qs.dequeue(ctx, at.shard, at.target, nil, page.Rows); err != nil {
			return err
		}
		start, events = page.Next, events+len(page.Rows)
	}
	return nil
}
