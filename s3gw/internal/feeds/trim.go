package feeds

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadb"
	"ashlar/s3gw/internal/rowconv"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// trimRows is how many rows one transaction deletes.
	trimRows = 1000
	// TrimGrace is the age up to which a change is kept though its reader is done with it: a
	// query that began before may need it.
	TrimGrace = 15 * time.Minute
)

func (s *Service) TrimWorker() *job.Worker {
	return s.DB.Jobs.Worker(trimmer{Runner: s.DB.Jobs, DeleteRange: s.DB.DeleteRange, TrimSeries: s.trimSeries}.Job())
}

func (s *Service) trimSeries(ctx context.Context, shard ashlar.ShardID, series []byte) error {
	at, rest, _ := row.CutHeader(series)
	id := binary.BigEndian.Uint64(rest)
	pt, rules, err := s.Catalog.RulesAt(ctx, shard, at)
	switch {
	case err == catalog.ErrFilling || err == storeerr.ErrPartitionMoved: // the split removes what is left
		return nil
	case err != nil:
		return err
	case series[0] == row.KindChange && rules.Feed.GetId() == id:
		if err := s.trimFeed(ctx, pt, rules.Feed); err != storeerr.ErrPartitionMoved {
			return err
		}
		return nil
	case series[0] == row.KindDerived && slices.ContainsFunc(rules.Feed.GetReaders(), func(r *row.Reader) bool { return r.Id == id }):
		return nil
	}
	return s.DB.DeleteRange(ctx, shard, series, row.Successor(series))
}

func (s *Service) trimFeed(ctx context.Context, pt metadb.Partition, feed *row.Feed) error {
	last, err := s.lastChange(ctx, pt, feed.Id)
	if err != nil {
		return err
	}
	needed, err := s.neededChanges(ctx, pt, feed, last)
	if err != nil {
		return err
	}
	series := pt.Series(row.KindChange, feed.Id)
	// Usually the oldest change stays, so the first look is a short one.
	req := meta.ScanRequest{Start: meta.SequenceKey(series, 1), End: meta.SequenceKey(series, last+1), Limit: 1}
	for ; req.Start != nil; req.Limit = trimRows {
		page, err := s.DB.ScanIn(ctx, pt, req)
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
			if needed(binary.BigEndian.Uint64(r.Key[row.SeriesBytes:]), rowconv.FromNS(m.AtNs)) {
				req.Start = nil
				break
			}
			txn.Deletes = append(txn.Deletes, r.Key)
		}
		if len(txn.Deletes) > 0 {
			if err := s.DB.CommitIn(ctx, pt, txn); err != nil {
				return err
			}
		}
	}
	return nil
}

// neededChanges returns what tells whether any reader wants a change kept.
func (s *Service) neededChanges(ctx context.Context, pt metadb.Partition, feed *row.Feed, last uint64) (func(seq uint64, at time.Time) bool, error) {
	done, now := map[string]uint64{}, s.DB.Now()
	for _, r := range feed.Readers {
		m, _, err := s.readSubscription(ctx, pt, r.Name)
		if err != nil && err != storeerr.ErrNoFeed {
			return nil, err
		}
		if m.GetDoneEpoch() == s.restored(feed.Id) {
			done[r.Name] = m.GetDoneSeq()
		}
	}
	return func(seq uint64, at time.Time) bool {
		age := now.Sub(at)
		return slices.ContainsFunc(feed.Readers, func(r *row.Reader) bool {
			return (seq > done[r.Name] || age < TrimGrace) && age < time.Duration(r.KeepNs) && last-seq < r.KeepChanges
		})
	}, nil
}
