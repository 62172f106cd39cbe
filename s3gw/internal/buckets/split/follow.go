package split

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// follow replays the redo log and copies the feed.
func (c *copier) follow(ctx context.Context, b *batch, p *row.Copy, fenced bool) (done bool, err error) {
	if done, err = c.replay(ctx, b, p); !done {
		return false, err
	}
	if p.Stage == row.Copy_REPLAYING {
		p.Stage = row.Copy_COUNTING
		return false, nil
	}
	if done, err = c.copyFeed(ctx, b, p); !done || !fenced {
		return done, err
	}
	if err := c.copyKinds(ctx, b, row.KindOpen, row.KindClosed, row.KindMark, row.KindSubscription); err != nil {
		return false, err
	}
	p.Stage = row.Copy_CLOSED
	b.put(c.to.Guard(c.to.GuardID), guardValue(false))
	return true, c.shareLimits(ctx, b)
}

// replay reports whether it has reached the end of the log.
func (c *copier) replay(ctx context.Context, b *batch, p *row.Copy) (done bool, err error) {
	log := c.from.Series(row.KindRedo, c.from.GuardID)
	page, err := c.source(ctx, meta.SequenceKey(log, p.Replayed+1), row.Successor(log), c.page())
	if err != nil {
		return false, err
	}
	readers := c.readers(ctx)
	for n, r := range page.Rows {
		if b.full() {
			c.fit(b, n)
			return false, nil
		}
		var m row.Redo
		p.Replayed++
		if !bytes.Equal(r.Key, meta.SequenceKey(log, p.Replayed)) {
			return false, ashlar.E("store: redo", fmt.Sprintf("key=%x", r.Key), ashlar.Corrupt, fmt.Errorf("entry %d is missing", p.Replayed))
		}
		if err := row.Decode(r.Key, r.Value, &m); err != nil {
			return false, err
		}
		if len(m.Key) > 0 && !c.wants(string(m.Key)) {
			continue
		}
		for _, key := range m.Deletes {
			b.delete(c.rekey(key))
		}
		for _, put := range m.Puts {
			taken, err := c.take(b, put.Key, put.Value, readers)
			var manifest []byte
			if taken { // a version that became current may have moved behind the cursor, unseen
				_, manifest, err = companions(c.from, &meta.Row{Key: put.Key, Value: put.Value})
			}
			if err == nil {
				err = c.copyManifest(ctx, b, manifest)
			}
			if err != nil {
				return false, err
			}
		}
		if p.Stage == row.Copy_FOLLOWING { // before that, the count of the rows includes these changes
			for _, add := range m.Adds {
				b.adds[byte(add.Counter)] += add.Delta
			}
		}
	}
	if page.Next != nil {
		c.fit(b, len(page.Rows))
	}
	return page.Next == nil, nil
}

// copyFeed copies changes under their numbers, so that a cursor of the source is one of the
// target too. Those of other keys become empty. It reports whether it has reached the last.
func (c *copier) copyFeed(ctx context.Context, b *batch, p *row.Copy) (done bool, err error) {
	feed, err := c.readers(ctx)()
	if feed == nil {
		return err == nil, err
	}
	if p.Feed != feed.Id {
		p.Feed, p.FeedCopied = feed.Id, 0
	}
	series := c.from.Series(row.KindChange, feed.Id)
	head, err := c.reads.Get(ctx, c.from.Shard, series)
	if head == nil {
		return err == nil, err
	}
	last, err := metadb.Counter(head)
	if err != nil {
		return false, err
	}
	c.feedEnd = uint64(last)
	page, err := c.source(ctx, meta.SequenceKey(series, p.FeedCopied+1), meta.SequenceKey(series, c.feedEnd+1), max(c.page(), copyRows))
	if err != nil {
		return false, err
	}
	for n, r := range page.Rows {
		if b.full() {
			c.feedRows = max(n, 1)
			return false, nil
		}
		var m row.Change
		if row.Decode(r.Key, r.Value, &m) == nil && (m.Key == "" || !c.wants(m.Key)) {
			if r.Value, err = row.Encode(&row.Change{Format: row.Format, AtNs: m.AtNs}); err != nil {
				return false, err
			}
		}
		b.put(c.rekey(r.Key), r.Value)
		p.FeedCopied = binary.BigEndian.Uint64(r.Key[row.SeriesBytes:])
	}
	b.put(c.rekey(series), head.Value)
	return page.Next == nil, nil
}

// shareLimits gives the target its share of what the quota lets the source add.
func (c *copier) shareLimits(ctx context.Context, b *batch) error {
	read := func(pt metadb.Partition) (quotas.Holding, bool, error) {
		page, err := c.reads.Scan(ctx, pt.Shard, metadb.Under(pt.Header(row.KindCounter), 0))
		if err != nil {
			return quotas.Holding{}, false, err
		}
		h, _, limited, err := quotas.HoldingOf(page.Rows)
		return h, limited, err
	}
	source, limited, err := read(c.from)
	if !limited {
		return err
	}
	target, _, err := read(c.to)
	for counter, n := range b.adds {
		target.Held.Note(counter, n)
	}
	share := func(limit, held, own int64) int64 {
		if limit == math.MaxInt64 {
			return limit
		}
		return own + (limit-held)/c.halves
	}
	l := quotas.Limits{Amount: quotas.Pinned, By: source.By}
	if !source.Amount.Lacks(source.Held) {
		l.Amount = quotas.Amount{Bytes: share(source.Bytes, source.Held.Bytes, target.Held.Bytes), Objects: share(source.Objects, source.Held.Objects, target.Held.Objects)}
	}
	b.put(c.to.Counter(row.CountLimit), l.Encode())
	return err
}
