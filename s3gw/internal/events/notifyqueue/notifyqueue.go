// Package notifyqueue has the queues of event notifications, and the jobs that empty them.
//
// Package store writes an event into its shard's queue in the transaction that causes it. Each
// target has a job in every gateway that knows it. It sends the events of a key one after the
// other, and deletes a row when the target has acknowledged it. A key whose event is rejected waits
// alone. If the target accepts nothing, all keys wait. Package courier speaks the targets' protocols.
package notifyqueue

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

const (
	// LookEvery is for how long the length of a queue is cached, for up to looksMax queues.
	LookEvery, looksMax = time.Second, 4096
	// The sequencer of an event has its log index in the low bits, and above them the moves of its partition.
	logIndexBits = 48
)

// Queues is what a gateway knows of the queues of all targets.
type Queues struct {
	*job.Runner
	// Max is how many events of a target a shard keeps.
	Max int64

	mu      sync.Mutex
	looks   map[shardQueue]look
	senders map[string]*sender // by target
}

type shardQueue struct {
	shard  ashlar.ShardID
	target string
}

type look struct {
	full  bool
	until time.Time
}

// AuditQueue names the queue of a target's audit records. No target's name has a colon.
func AuditQueue(target string) string { return "audit:" + target }

// shardsOf returns on how many shards a queue lies, or 0 for all.
func shardsOf(queue string) int {
	if strings.HasPrefix(queue, AuditQueue("")) {
		return 1
	}
	return 0
}

// Decode returns the event in a queue row.
func Decode(r *meta.Row) (*notify.Event, error) {
	at, ok := row.ParseEvent(r.Key)
	if !ok {
		return nil, ashlar.E("store: queue", hex.EncodeToString(r.Key), ashlar.Corrupt, nil)
	}
	var m row.Event
	if err := row.Decode(r.Key, r.Value, &m); err != nil {
		return nil, err
	}
	return &notify.Event{
		Name: m.Name, At: time.Unix(0, m.AtNs).UTC(), Rule: m.Rule, Bucket: m.Bucket, Owner: m.Owner, Key: at.Key, Version: m.Version, ETag: m.Etag,
		Bytes: m.Bytes, Principal: m.Principal, Source: m.Source, Request: m.Request, Host: m.Host,
		ID: at.ID.String(), Sequence: uint64(m.Moves)<<logIndexBits | r.Version, AuditRecords: string(m.AuditRecord), MinIO: m.Minio,
	}, nil
}

// Full reports whether a queue of a shard holds Max events. More may arrive within LookEvery.
func (qs *Queues) Full(ctx context.Context, shard ashlar.ShardID, target string) (bool, error) {
	at, now := shardQueue{shard, target}, qs.Now()
	qs.mu.Lock()
	seen := qs.looks[at]
	qs.mu.Unlock()
	if now.Before(seen.until) {
		return seen.full, nil
	}
	n, err := qs.count(ctx, shard, target)
	if err != nil {
		return false, err
	}
	seen = look{full: n.events >= qs.Max, until: now.Add(LookEvery)}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.looks == nil || len(qs.looks) >= looksMax {
		qs.looks = map[shardQueue]look{}
	}
	if seen.full && !qs.looks[at].full {
		qs.Log.Error("store: an event queue is full: new events are dropped and counted until it has space", "target", target, "shard", shard)
	}
	qs.looks[at] = seen
	return seen.full, nil
}

// counts are the counters of a queue of a shard.
type counts struct{ events, lost int64 }

func (qs *Queues) count(ctx context.Context, shard ashlar.ShardID, target string) (n counts, err error) {
	start := row.Queued(target, 0)
	page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: start, End: row.Successor(start[:len(start)-1])})
	if err != nil {
		return n, err
	}
	for _, r := range page.Rows {
		switch v, err := row.DecodeCounter(r.Key, r.Value); {
		case err != nil:
			return n, err
		case r.Key[len(r.Key)-1] == row.CountEvents:
			n.events = v
		case r.Key[len(r.Key)-1] == row.CountLost:
			n.lost = v
		}
	}
	return n, nil
}

// Wake tells this gateway's senders that a shard has new events.
func (qs *Queues) Wake(shard ashlar.ShardID, targets []string) {
	for _, target := range targets {
		if q := qs.sender(target); q != nil {
			q.worker.Wake(shard)
		}
	}
}

func (qs *Queues) sender(target string) *sender {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.senders[target]
}

// Queue is a store.Queue.
type Queue struct {
	Target        string
	Pending, Lost int64
	Oldest        time.Time
}

// List returns the queues of all targets that ever had an event, by name.
func (qs *Queues) List(ctx context.Context, shards int) (list []Queue, err error) {
	queues := map[string]*Queue{}
	for shard := range ashlar.ShardID(shards) {
		if err := qs.add(ctx, shard, queues); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		list = append(list, *queues[name])
	}
	return list, nil
}

// add adds what a shard has.
func (qs *Queues) add(ctx context.Context, shard ashlar.ShardID, queues map[string]*Queue) error {
	page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: []byte{row.KindQueued}, End: []byte{row.KindQueued + 1}})
	if err != nil {
		return err
	}
	for i := range page.Rows {
		name, which, ok := bytes.Cut(page.Rows[i].Key[1:], []byte{0})
		n, err := row.DecodeCounter(page.Rows[i].Key, page.Rows[i].Value)
		if err != nil || !ok || len(which) != 1 {
			return errors.Join(err, ashlar.E("store: queue", hex.EncodeToString(page.Rows[i].Key), ashlar.Corrupt, nil))
		}
		q := queues[string(name)]
		if q == nil {
			q = &Queue{Target: string(name)}
			queues[q.Target] = q
		}
		switch which[0] {
		case row.CountLost:
			q.Lost += n
		case row.CountEvents:
			q.Pending += n
			if n > 0 {
				if err := qs.oldest(ctx, shard, q); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// oldest looks for the oldest event of a queue of a shard.
func (qs *Queues) oldest(ctx context.Context, shard ashlar.ShardID, q *Queue) error {
	prefix := row.Queue(q.Target)
	page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), KeysOnly: true})
	if err != nil {
		return err
	}
	for i := range page.Rows {
		if at, ok := row.ParseEvent(page.Rows[i].Key); ok && (q.Oldest.IsZero() || at.ID.Time().Before(q.Oldest)) {
			q.Oldest = at.ID.Time()
		}
	}
	return nil
}
