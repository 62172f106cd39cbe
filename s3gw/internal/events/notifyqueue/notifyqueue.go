// Package notifyqueue has the queues of event notifications, and the jobs that empty them.
//
// Package store writes an event into its shard's queue in the transaction that causes it. Each
// target has a job in every gateway that knows it. It sends the events of a key one after the
// other, and deletes a row when the target has acknowledged it. A key whose event is rejected waits
// alone. If the target accepts nothing, all keys wait. Package courier speaks the targets' protocols.
//
// No event is dropped for its age or for lack of space. A full queue rejects the changes that fill it (bound.go).
// The watch reports queues that are behind, and frees the events whose rules were removed (watch.go).
package notifyqueue

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store/row"
)

// The sequencer of an event has its log index in the low bits, and above them the moves of its partition.
const logIndexBits = 48

// Queues is what a gateway knows of the queues of all targets. Set the exported fields before any other use.
type Queues struct {
	*job.Runner
	// FreeBytes, if set, returns the space that is left for metadata.
	FreeBytes func(context.Context) (uint64, error)
	// Rules reads the notification rules of a bucket from the metadata. exists is false if it was deleted.
	Rules func(ctx context.Context, name string, id ashlar.BucketID) (rules *notify.Config, exists bool, err error)
	// AuditTargets, if set, reads the targets of the audit log.
	AuditTargets func(context.Context) ([]string, error)

	max atomic.Int64 // see SetMax

	mu      sync.Mutex
	looks   map[queuePart]look
	space   space
	senders map[string]*sender // by target
	// filled are the shards in which this gateway has counted events since the watch last looked.
	filled  map[ashlar.ShardID]bool
	watched map[ashlar.ShardID]shardBacklogs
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
	if n.events > 0 {
		qs.noteFilled(shard)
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
	Target string
	// Pending events wait, Lost ones were not kept, ever.
	Pending, Lost int64
	// Oldest is when the oldest one happened, of up to 10,000 on each shard; zero: none
	// waits.
	Oldest time.Time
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
	all, err := qs.countAll(ctx, shard)
	if err != nil {
		return err
	}
	for target, n := range all {
		q := cmp.Or(queues[target], &Queue{Target: target})
		queues[target] = q
		q.Pending, q.Lost = q.Pending+n.events, q.Lost+n.lost
		if n.events <= 0 {
			continue
		}
		key, at, err := qs.oldest(ctx, shard, target, meta.ScanRowsMax)
		if err != nil {
			return err
		}
		if key != nil && (q.Oldest.IsZero() || at.Before(q.Oldest)) {
			q.Oldest = at
		}
	}
	return nil
}

// countAll returns the counters of a shard's queues, by target.
func (qs *Queues) countAll(ctx context.Context, shard ashlar.ShardID) (map[string]counts, error) {
	page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: []byte{row.KindQueued}, End: []byte{row.KindQueued + 1}})
	if err != nil {
		return nil, err
	}
	all := map[string]counts{}
	for _, r := range page.Rows {
		name, which, ok := bytes.Cut(r.Key[1:], []byte{0})
		value, err := row.DecodeCounter(r.Key, r.Value)
		if err != nil || !ok || len(which) != 1 {
			return nil, errors.Join(err, ashlar.E("store: queue", hex.EncodeToString(r.Key), ashlar.Corrupt, nil))
		}
		n := all[string(name)]
		switch which[0] {
		case row.CountLost:
			n.lost = value
		case row.CountEvents:
			n.events = value
		}
		all[string(name)] = n
	}
	return all, nil
}

// oldest returns the row key and the time of the oldest among the first events of a queue, or nil.
func (qs *Queues) oldest(ctx context.Context, shard ashlar.ShardID, target string, among int) (key []byte, at time.Time, err error) {
	prefix := row.Queue(target)
	page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: among, KeysOnly: true})
	for _, r := range page.Rows {
		if e, ok := row.ParseEvent(r.Key); ok && (key == nil || e.ID.Time().Before(at)) {
			key, at = r.Key, e.ID.Time()
		}
	}
	return bytes.Clone(key), at, err
}
