package journaling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
)

// spaceWait is how long the trash waits for a journal that has no space. Older entries, which the
// journal has, are freed meanwhile in all shards. If that did not help, nothing else ever would.
const spaceWait = 2 * time.Minute

// Journaled returns the store as the trash worker must see it: a scan returns only rows that the
// journal has. Otherwise a recovery could bring an object back whose pieces were freed.
func (w *Writer) Journaled() meta.Store { return journaled{w.cfg.Store, w} }

type journaled struct {
	meta.Store
	w *Writer
}

func (j journaled) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := j.Store.Scan(ctx, shard, req)
	if err != nil || len(page.Rows) == 0 {
		return page, err
	}
	var index uint64
	for _, row := range page.Rows {
		index = max(index, row.Version)
	}
	leaders := j.w.listed()
	at := slices.IndexFunc(leaders, func(l *leader) bool { return l.Shard() == shard })
	if at < 0 {
		return meta.ScanPage{}, &wire.NotLeader{Shard: shard}
	}
	l := leaders[at]
	if err := l.Await(ctx, index); err != nil {
		return meta.ScanPage{}, err
	}
	page.Rows = l.freeable(page.Rows)
	if len(page.Rows) == 0 {
		return meta.ScanPage{}, ashlar.E("journal", fmt.Sprintf("shard=%d", shard), ashlar.Busy,
			errors.New("nothing is freed until the journal has the deletions: see ashlar status"))
	}
	return page, nil
}

// freeable returns the rows of the trash whose pieces may be freed: those that a usable journal has. It
// returns all if the shard has no journal, or if that has lacked space for spaceWait.
func (l *leader) freeable(rows []meta.Row) []meta.Row {
	l.mu.Lock()
	defer l.mu.Unlock()
	mode := l.Mode()
	journaled := slices.DeleteFunc(slices.Clone(rows), func(r meta.Row) bool { return l.unusable || r.Version > l.Durable() })
	switch {
	case mode == replica.JournalOff:
		return rows
	case len(journaled) == len(rows) || mode != replica.JournalFull && !l.noSpace: // nothing waits for space
	case l.blocked.IsZero():
		l.blocked = time.Now()
	case time.Since(l.blocked) > spaceWait:
		return rows
	}
	return journaled
}
