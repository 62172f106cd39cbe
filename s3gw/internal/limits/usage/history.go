package usage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

const historyFormat = 1

// history has the months in which a bucket's size changed, so an idle bucket needs no writes.
type history struct {
	Format   int
	Measured time.Time
	Months   []monthSize
	// Saved is what compression saves now. Only the metrics show it.
	Saved int64 `json:",omitempty"`
}

// monthSize is a bucket's last size in a month. Its ByteHours assume that this size stays until the month ends.
type monthSize struct {
	Start          time.Time
	Bytes, Objects int64
	ByteHours      float64
}

// MonthOf returns the start of a time's month.
func MonthOf(t time.Time) time.Time {
	year, month, _ := t.UTC().Date()
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
}

// Oldest returns the first month that is still kept.
func Oldest(now time.Time) time.Time { return MonthOf(now).AddDate(0, -MonthsKept, 0) }

func hoursLeft(t time.Time) float64 { return MonthOf(t).AddDate(0, 1, 0).Sub(t).Hours() }

func (h *history) last() monthSize {
	if len(h.Months) == 0 {
		return monthSize{}
	}
	return h.Months[len(h.Months)-1]
}

func (h *history) in(month time.Time) monthSize {
	for _, s := range slices.Backward(h.Months) {
		if s.Start.Equal(month) {
			return s
		} else if s.Start.Before(month) {
			return monthSize{month, s.Bytes, s.Objects, float64(s.Bytes) * hoursLeft(month)}
		}
	}
	return monthSize{Start: month}
}

// set records the present size. It also drops later months, which come from a clock that is ahead.
func (h *history) set(now time.Time, bytes, objects int64) {
	s := h.in(MonthOf(now))
	s.ByteHours += float64(bytes-s.Bytes) * hoursLeft(now)
	s.Bytes, s.Objects = bytes, objects
	h.Months = append(slices.DeleteFunc(h.Months, func(o monthSize) bool { return !o.Start.Before(s.Start) }), s)
	h.Format, h.Measured, h.Months = historyFormat, now.UTC(), h.Months[max(len(h.Months)-MonthsKept-1, 0):]
}

func decodeHistory(r *meta.Row) (h history, err error) {
	if r != nil && (json.Unmarshal(r.Value, &h) != nil || h.Format != historyFormat) {
		err = ashlar.E("usage: read", fmt.Sprintf("key=%q", r.Key), ashlar.Corrupt, errors.New("the row is damaged, or from a newer release"))
	}
	return h, err
}

// stored is a history, and the condition that it is unchanged.
type stored struct {
	history
	of   subject
	cond meta.Cond
}

func (m *Meter) load(ctx context.Context, of subject) (*stored, error) {
	s := &stored{of: of, cond: meta.Cond{Key: keyOf(kindHistory, of.String()), Kind: meta.CondAbsent}}
	r, err := m.Get(ctx, 0, s.cond.Key)
	if r != nil {
		s.cond.Kind, s.cond.Version = meta.CondVersion, r.Version
		s.history, err = decodeHistory(r)
	}
	return s, err
}

// measure copies a bucket's size from its counters into its history. If the bucket has changed, it writes the
// history even if the size is the same, because another gateway may be about to store an older size.
func (m *Meter) measure(ctx context.Context, s *stored, changed bool) error {
	now, was := m.Now(), s.last()
	bytes, objects, saved, err := m.SizeOf(ctx, s.of.owner, s.of.bucket)
	if err != nil {
		return err
	}
	txn := &meta.Txn{Conds: []meta.Cond{s.cond}}
	switch {
	case changed || bytes != was.Bytes || objects != was.Objects || saved != s.Saved:
		s.set(now, bytes, objects)
		s.Saved = saved
		value, err := json.Marshal(s.history)
		if err != nil {
			return err
		}
		txn.Puts = []meta.Put{{Key: s.cond.Key, Value: value}}
		txn.Adds = []meta.Add{{Key: keyOf(kindTotal, s.of.owner), Delta: bytes - was.Bytes}}
	case s.Months != nil && bytes == 0 && objects == 0 && was.Start.Before(Oldest(now)):
		txn.Deletes = [][]byte{s.cond.Key}
	default:
		return nil
	}
	return m.Commit(ctx, 0, txn)
}

func isConflict(err error) bool { return errors.As(err, new(*meta.ConditionError)) }
