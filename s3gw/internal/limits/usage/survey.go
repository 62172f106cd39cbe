package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// The survey measures at least surveyRows in a turn, and more if a pass would take over surveyTurns.
	// It rests after each pass.
	surveyRows, surveyTurns = 200, 24 * 60
	surveyRest              = time.Hour
)

// position is how far the survey has come. A pass reads the bucket records first, and then the histories, whose
// buckets may have been deleted.
type position struct {
	Next  []byte
	Ended time.Time
	// Rows is how many rows this pass has read, and RowsBefore how many the previous pass read. They only set the
	// pace. Version 4 drops them.
	Rows, RowsBefore int `json:",omitempty"`
}

var positionKey = row.LeaseKey("usage position")

func (m *Meter) survey(ctx context.Context, t *job.Turn) error {
	var at position
	if _, err := m.readJSON(ctx, 0, positionKey, &at); err != nil || m.Now().Sub(at.Ended).Abs() < surveyRest {
		return err
	}
	if mine, err := t.Hold(ctx); !mine {
		return err
	}
	var failed error // one bucket must not hold up the others
	for left := max(max(at.Rows, at.RowsBefore)/surveyTurns, surveyRows); left > 0; left -= surveyRows {
		rows, last, err := m.nextRows(ctx, &at, min(left, surveyRows))
		if err != nil {
			return err
		}
		failed = cmp.Or(failed, parallel.Try(measuresAtOnce, len(rows), func(i int) error {
			if err := m.surveyRow(ctx, &rows[i]); !isConflict(err) {
				return err
			}
			return nil
		}))
		if at.Next == nil {
			at = position{Ended: m.Now(), RowsBefore: at.Rows}
			failed = cmp.Or(failed, m.expire(ctx))
		}
		value, err := json.Marshal(at)
		if err == nil { // also after a failure, so that the next turn moves on
			err = m.Commit(ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: positionKey, Value: value}}})
		}
		if err != nil || last {
			return cmp.Or(failed, err)
		}
	}
	return failed
}

// nextRows advances a position, and reports whether the rows are the last of their kind.
func (m *Meter) nextRows(ctx context.Context, at *position, limit int) (rows []meta.Row, last bool, err error) {
	prefix, following := []byte{row.KindBucket}, keyOf(kindHistory, "")
	if len(at.Next) == 0 {
		at.Next = prefix
	} else if at.Next[0] == row.KindUsage {
		prefix, following = following, nil
	}
	page, err := m.Scan(ctx, 0, meta.ScanRequest{Start: at.Next, End: row.Successor(prefix), Limit: limit})
	if err != nil {
		return nil, false, err
	}
	*at = position{Next: page.Next, Rows: at.Rows + len(page.Rows), RowsBefore: at.RowsBefore}
	if last = page.Next == nil; last {
		at.Next = following
	}
	return page.Rows, last, nil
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
