package changefeed

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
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
		err := s.trimFeed(ctx, pt, rules)
		if _, _, rulesChanged := metadb.ConditionAt(err); rulesChanged || err == storeerr.ErrPartitionMoved {
			return nil
		}
		return err
	case series[0] == row.KindDerived && slices.ContainsFunc(rules.Feed.GetReaders(), func(r *row.Reader) bool { return r.Id == id }):
		return nil
	}
	return s.DB.DeleteRange(ctx, shard, series, row.Successor(series))
}

func (s *Service) trimFeed(ctx context.Context, pt metadb.Partition, rules catalog.Rules) error {
	feed := rules.Feed
	last, err := s.lastChange(ctx, pt, feed.Id)
	if err != nil || last == 0 {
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
		if len(page.Rows) == 0 && page.Next == nil { // if version 5 has trimmed them, nothing better is known
			return s.dropChanges(ctx, pt, rules, nil, &row.Trimmed{Last: last, ChangedNs: s.DB.Now().UnixNano()})
		}
		var keys [][]byte
		dropped := &row.Trimmed{}
		req.Start = page.Next
		for i, r := range page.Rows {
			m, err := decodeChange(&page.Rows[i])
			if err != nil {
				return err
			}
			seq := binary.BigEndian.Uint64(r.Key[row.SeriesBytes:])
			if needed(seq, rowconv.FromNS(m.AtNs)) {
				req.Start = nil
				break
			}
			keys = append(keys, r.Key)
			dropped.Last, dropped.ChangedNs = seq, max(dropped.ChangedNs, m.AtNs)
		}
		if len(keys) > 0 {
			if err := s.dropChanges(ctx, pt, rules, keys, dropped); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropChanges deletes changes, and records up to which number and time they are gone.
func (s *Service) dropChanges(ctx context.Context, pt metadb.Partition, rules catalog.Rules, keys [][]byte, dropped *row.Trimmed) error {
	trimmed, err := s.readTrimmed(ctx, pt, rules.Feed.Id)
	if err != nil || len(keys) == 0 && trimmed.Last >= dropped.Last {
		return err
	}
	trimmed.Last, trimmed.ChangedNs = max(trimmed.Last, dropped.Last), max(trimmed.ChangedNs, dropped.ChangedNs)
	value, err := row.Encode(trimmed)
	if err != nil {
		return err
	}
	return s.With(metadb.Options{Removal: true}).DB.CommitIn(ctx, pt, &meta.Txn{
		Conds:   []meta.Cond{rules.Cond(pt)}, // the mark must not outlast its feed
		Deletes: keys,
		Puts:    []meta.Put{{Key: pt.Mark(row.MarkTrimmed), Value: value}},
	})
}

// readTrimmed returns the mark of a feed, or an empty one.
func (s *Service) readTrimmed(ctx context.Context, pt metadb.Partition, feed uint64) (*row.Trimmed, error) {
	trimmed := &row.Trimmed{}
	r, err := s.DB.GetIn(ctx, pt, pt.Mark(row.MarkTrimmed))
	if r != nil {
		err = row.Decode(r.Key, r.Value, trimmed)
	}
	if trimmed.Feed != feed {
		trimmed = &row.Trimmed{Format: row.Format, Feed: feed}
	}
	return trimmed, err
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
