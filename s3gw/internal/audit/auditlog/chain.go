package auditlog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/store/row"
)

const (
	// TargetsMax and chainBytesMax keep a transaction within its limit: each target gets a copy of each record.
	TargetsMax, chainBytesMax = 4, 256 << 10
	// roundsMax keeps steady writers from holding up a reader or the archive.
	roundsMax = 64
)

// chainAll chains the pending records, and returns the state after that. With collect, it also chains
// those that wait in the placement quorum.
func (l *Log) chainAll(ctx context.Context, collect bool) (*state, error) {
	for n := range roundsMax {
		st, err := l.load(ctx)
		if err != nil {
			return nil, err
		}
		if err = l.chain(ctx, st, collect); conflict(err) {
			_ = ashlar.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}.Sleep(ctx, n) // load sees the end of ctx
		} else if err != nil || !st.more {
			return st, err
		}
	}
	return l.load(ctx)
}

// chain numbers some records in one transaction, and advances st.head.
func (l *Log) chain(ctx context.Context, st *state, collect bool) error {
	txn, h := &meta.Txn{}, &st.head.Value
	var records [][]byte
	if generation := l.Map().Generation; generation > h.Generation {
		h.Generation = generation
		records = append(records, l.notice(audit.ActionRecovered, "Generation", strconv.FormatUint(generation, 10)).Append(nil))
	}
	if collect && l.Quorum != nil {
		records = append(records, l.collect(ctx, st)...)
	}
	slices.SortStableFunc(st.pending, func(a, b meta.Row) int { return cmp.Compare(a.Version, b.Version) })
	size := 0
	for _, r := range st.pending {
		if size > chainBytesMax {
			st.more = true
			break
		}
		if !bytes.HasPrefix(r.Value, []byte(`{"time":`)) || !json.Valid(r.Value) {
			r.Value = l.unreadable().Append(nil)
		}
		records, txn.Deletes, size = append(records, r.Value), append(txn.Deletes, r.Key), size+len(r.Value)
	}
	for _, r := range st.markers {
		var m stored[marker]
		if m.decode(&r) != nil || l.Now().After(m.Value.Expires) {
			lost := l.notice(audit.ActionInterrupted, "Since", m.Value.Since.UTC().Format(time.RFC3339))
			lost.Via, lost.Details["Waiting"] = m.Value.Gateway, strconv.FormatInt(m.Value.Records, 10)
			txn.Conds = append(txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
			records, txn.Deletes = append(records, lost.Append(nil)), append(txn.Deletes, r.Key)
		}
	}
	if len(records) == 0 {
		return nil
	}
	for i := range records {
		records[i], h.Last = h.Last.Chain(records[i])
		h.Bytes += int64(len(records[i]))
		txn.Puts = append(txn.Puts, meta.Put{Key: seqKey(sortRecord, h.Last.Seq), Value: records[i]})
	}
	if err := l.indexBlocks(ctx, st, txn, records); err != nil {
		return err
	}
	targets := slices.Compact(slices.Sorted(slices.Values(slices.Concat(h.Notify, st.settings.Value.Notify))))
	h.Notify = st.settings.Value.Notify
	queues, err := l.enqueue(txn, targets, records)
	if err != nil {
		return err
	}
	defer l.Wake(0, queues)
	// This only moves rows, and the log of a full store must stay readable.
	return l.Bind(meta.Options{Removal: true}).Commit(ctx, 0, st.head.replace(txn, sortHead))
}

// notice returns a record of the log about itself.
func (l *Log) notice(action, detail, value string) *audit.Record {
	return &audit.Record{Time: l.Now(), Actor: "ashlar", Via: l.Gateway, Action: action, Result: audit.OK, Details: map[string]string{detail: value}}
}

func (l *Log) unreadable() *audit.Record {
	r := l.notice(audit.ActionLost, "unreadable", "1")
	r.Lost = 1
	return r
}

// collect takes each record of the quorum exactly once: the quorum drops those that the head row
// names before it responds, and the head row changes with the transaction that chains the next.
func (l *Log) collect(ctx context.Context, st *state) (records [][]byte) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := l.Quorum.CollectAudit(ctx, st.head.Value.Collected)
	var ids []string
	for _, value := range found {
		var r audit.Record
		err = errors.Join(err, json.Unmarshal(value, &r))
		ids, records = append(ids, r.Request), append(records, r.Append(nil))
	}
	if err != nil {
		l.Log.Debug("the records of operator commands stay in the placement quorum for now", "error", err)
		return nil
	}
	st.head.Value.Collected, st.more = ids, st.more || len(ids) > 0
	return records
}

// enqueue adds the lines to the event queue of each target. They share one key, so they are sent in order.
// A full queue takes them too, and Admit slows their sources instead.
func (l *Log) enqueue(txn *meta.Txn, targets []string, lines [][]byte) (queues []string, err error) {
	now := l.Now()
	for _, target := range targets {
		queue := notifyqueue.AuditQueue(target)
		queues = append(queues, queue)
		txn.Adds = append(txn.Adds, meta.Add{Key: row.Queued(queue, row.CountEvents), Delta: int64(len(lines))})
		for i, line := range lines {
			value, err := row.Encode(&row.Event{Format: row.Format, AtNs: now.UnixNano(), AuditRecord: line})
			if err != nil {
				return nil, err
			}
			txn.Puts = append(txn.Puts, meta.Put{Key: row.Slot{}.Event(queue, "audit", row.NewVersionID(now.Add(time.Duration(i)))), Value: value})
		}
	}
	return queues, nil
}
