package store

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/feeds"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	// trimRows is how many rows one transaction deletes.
	trimRows = 1000
	// trimGrace is the age up to which a change is kept though its reader is done with it: a
	// query that began before may need it.
	trimGrace = 15 * time.Minute
)

func (s *Store) trimWorker() *job.Worker {
	return s.jobs.Worker(feeds.Trimmer{Runner: s.jobs, DeleteRange: s.deleteRange, TrimSeries: s.trimSeries}.Job())
}

func (s *Store) trimSeries(ctx context.Context, shard ashlar.ShardID, series []byte) error {
	at, rest, _ := row.CutHeader(series)
	id := binary.BigEndian.Uint64(rest)
	sl, rules, err := s.rulesAt(ctx, shard, at)
	switch {
	case err == errFilling || err == ErrRelocated: // the relocation removes what is left
		return nil
	case err != nil:
		return err
	case series[0] == row.KindChange && rules.feed.GetId() == id:
		if err := s.trimFeed(ctx, sl, rules.feed); err != ErrRelocated {
			return err
		}
		return nil
	case series[0] == row.KindDerived && slices.ContainsFunc(rules.feed.GetReaders(), func(r *row.Reader) bool { return r.Id == id }):
		return nil
	}
	return s.deleteRange(ctx, shard, series, row.Successor(series))
}

func (s *Store) trimFeed(ctx context.Context, sl slot, feed *row.Feed) error {
	last, err := s.lastChange(ctx, sl, feed.Id)
	if err != nil {
		return err
	}
	needed, err := s.neededChanges(ctx, sl, feed, last)
	if err != nil {
		return err
	}
	series := sl.Series(row.KindChange, feed.Id)
	// Usually the oldest change stays, so the first look is a short one.
	req := meta.ScanRequest{Start: meta.SequenceKey(series, 1), End: meta.SequenceKey(series, last+1), Limit: 1}
	for ; req.Start != nil; req.Limit = trimRows {
		page, err := s.scanIn(ctx, sl, req)
		if err != nil {
			return err
		}
		txn := &meta.Txn{}
		req.Start = page.Next
		for i, r := range page.Rows {
			m, err := decodeChange(&page.Rows[i])
			if err != nil {
				return err
			}
			if needed(binary.BigEndian.Uint64(r.Key[row.SeriesBytes:]), fromNS(m.AtNs)) {
				req.Start = nil
				break
			}
			txn.Deletes = append(txn.Deletes, r.Key)
		}
		if len(txn.Deletes) > 0 {
			if err := s.commitIn(ctx, sl, txn); err != nil {
				return err
			}
		}
	}
	return nil
}

// neededChanges returns what tells whether any reader wants a change kept.
func (s *Store) neededChanges(ctx context.Context, sl slot, feed *row.Feed, last uint64) (func(seq uint64, at time.Time) bool, error) {
	done, now := map[string]uint64{}, s.now()
	for _, r := range feed.Readers {
		m, _, err := s.readSubscription(ctx, sl, r.Name)
		if err != nil && err != ErrNoFeed {
			return nil, err
		}
		if m.GetDoneEpoch() == s.restored(feed.Id) {
			done[r.Name] = m.GetDoneSeq()
		}
	}
	return func(seq uint64, at time.Time) bool {
		age := now.Sub(at)
		return slices.ContainsFunc(feed.Readers, func(r *row.Reader) bool {
			return (seq > done[r.Name] || age < trimGrace) && age < time.Duration(r.KeepNs) && last-seq < r.KeepChanges
		})
	}, nil
}
