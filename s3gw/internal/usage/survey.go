package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// The survey measures surveyRows buckets in a turn, however many there are, and then rests.
const surveyRows, surveyRest = 200, time.Hour

// position is in the bucket records, and then in the histories, whose buckets may be gone.
type position struct {
	Next  []byte
	Ended time.Time
}

func (m *Meter) survey(ctx context.Context, t *job.Turn) error {
	key, at := row.LeaseKey("usage position"), position{}
	r, err := m.Get(ctx, 0, key)
	if err != nil || r != nil && json.Unmarshal(r.Value, &at) == nil && m.Now().Sub(at.Ended).Abs() < surveyRest {
		return err
	}
	if mine, err := t.Hold(ctx); !mine {
		return err
	}
	prefix, following := []byte{row.KindBucket}, keyOf(kindHistory, "")
	if len(at.Next) == 0 {
		at.Next = prefix
	} else if at.Next[0] == row.KindUsage {
		prefix, following = following, nil
	}
	page, err := m.Scan(ctx, 0, meta.ScanRequest{Start: at.Next, End: row.Successor(prefix), Limit: surveyRows})
	if err != nil {
		return err
	}
	var failed error // one bucket must not hold up the others
	for i := range page.Rows {
		if err := m.surveyRow(ctx, &page.Rows[i]); !isConflict(err) {
			failed = cmp.Or(failed, err)
		}
	}
	if at = (position{Next: page.Next}); at.Next == nil {
		at.Next = following
	}
	if at.Next == nil {
		at.Ended = m.Now()
		if err := m.expire(ctx); failed == nil {
			failed = err
		}
	}
	value, err := json.Marshal(at)
	if err != nil {
		return err
	}
	// The position is saved after a failure too, so that the next turn moves on.
	err = m.Commit(ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: key, Value: value}}})
	return cmp.Or(failed, err)
}

func (m *Meter) surveyRow(ctx context.Context, r *meta.Row) error {
	of := parseSubject(r.Key[2:])
	if r.Key[0] == row.KindBucket {
		var b row.Bucket
		if err := row.Decode(r.Key, r.Value, &b); err != nil {
			return err
		}
		of = subject{b.Owner, string(r.Key[1:])}
	}
	s, err := m.load(ctx, of)
	if err != nil || r.Key[0] == row.KindBucket && s.Months != nil { // it has its turn among the histories
		return err
	}
	return m.measure(ctx, s, false)
}

// expire deletes the requests of the three months before the oldest. A clock that is years ahead
// thus cannot delete all of them.
func (m *Meter) expire(ctx context.Context) error {
	end := Oldest(m.Now())
	for _, kind := range []byte{kindTraffic, kindBatch} {
		req := meta.ScanRequest{Start: keyOf(kind, end.AddDate(0, -3, 0).Format(account.MonthLayout)), End: keyOf(kind, end.Format(account.MonthLayout)), Limit: pageRows, KeysOnly: true}
		for page, err := range m.Shard(0).Pages(ctx, req) {
			txn := &meta.Txn{}
			for _, r := range page.Rows {
				txn.Deletes = append(txn.Deletes, r.Key)
			}
			if txn.Deletes != nil {
				err = m.Commit(ctx, 0, txn)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
