package journaling

// The history that a restore begins continues no session, so it leaves none of the traces by which the
// metadata from before it finds a newer journal (compare.go). A placement quorum that goes back in time
// starts that metadata again. So each such history writes the next restore marker, and a head has the
// number of markers that it knows. The earlier metadata thus finds one marker more than it knows.
//
// A further marker that was written after the rows stops the shard. It may be the only trace in reach: the
// journal of its history can be on disks that are offline, or that the older map lacks. An earlier marker
// proves nothing: an operator may have abandoned its history, and version 4 drops the number. It only makes
// the comparison list the disks to the end.

import (
	"context"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// restoreMarker names marker n of a shard.
func restoreMarker(m *topology.Map, shard ashlar.ShardID, n uint32) ashlar.Stripe {
	return span{Code: m.Settings.JournalCopies()}.extent(n).Stripe(ashlar.JournalBucket(), journal.RestoreKey(shard), 0)
}

// laterRestore reports whether a marker that the head does not know was written after the rows. If none was,
// absent is the first marker that no disk has shown.
func (c *comparison) laterRestore(ctx context.Context) (later bool, absent ashlar.Stripe, err error) {
	n, since := uint32(0), time.Unix(0, int64(c.last)) // a session's number follows the clock
	if c.old != nil {
		n = c.old.Restores
		// Under version 4 it does not, but a history's checkpoints are later than its marker too.
		if x := c.old.Checkpoint; x != nil && x.Written.After(since) {
			since = x.Written
		}
	}
	for ; ; n++ {
		marker := restoreMarker(c.m, c.shard, n)
		copies := c.find(ctx, []ashlar.Stripe{marker})[marker.ID]
		if len(copies) == 0 {
			return false, marker, err
		}
		c.sawMarker = true
		written, failure := c.written(ctx, copies)
		if written.After(since) {
			return true, ashlar.Stripe{}, nil
		}
		if written.IsZero() && failure != nil {
			err = fmt.Errorf("the record of a restore cannot be read: %w", failure)
		}
	}
}

// written returns the latest time at which one of the copies was written. Repairs and moves keep that time.
// The error is that of a disk which may respond later.
func (c *comparison) written(ctx context.Context, copies []holder) (latest time.Time, failure error) {
	for _, h := range copies {
		at := wire.PieceRange{PieceID: h.PieceID, Disk: h.At.Disk, Epoch: c.m.Epoch}
		p, err := peer.Call(ctx, c.w.cfg.Dial, h.At.Host, c.readLimit(), wire.Pieces.DescribePiece, at)
		if err == nil && p.Written.After(latest) {
			latest = p.Written
		} else if err != nil && !ashlar.Is(err, ashlar.Corrupt) {
			failure = err
		}
	}
	return latest, failure
}

// countRestores returns the number of the first marker, from n on, that no disk has.
func (s *session) countRestores(ctx context.Context, n uint32) uint32 {
	c := &comparison{w: s.w, m: s.w.cfg.Maps(), responds: map[ashlar.DiskID]bool{}}
	for len(c.find(ctx, []ashlar.Stripe{restoreMarker(c.m, s.l.Shard(), n)})) > 0 {
		n++
	}
	return n
}

// noteRestores brings the head's number of markers up to date. First says that the session begins a history.
// After an override all markers count as known, because a clock that went back would make them look later.
func (s *session) noteRestores(ctx context.Context, first, overridden bool) {
	s.markerDue = first && !s.head.Run.IsZero()
	if s.markerDue || s.sawMarker || overridden {
		s.head.Restores = s.countRestores(ctx, s.head.Restores)
	}
	if s.markerDue {
		s.head.Restores++
	}
}

// writeRestoreMarker precedes the first record. All markers have the same bytes, so one may be written twice.
func (s *session) writeRestoreMarker(ctx context.Context) error {
	if !s.markerDue {
		return nil
	}
	n, data := s.head.Restores-1, make([]byte, journal.HeaderBytes)
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.RestoreKey(s.l.Shard()), Part: n}
	journal.Header{First: true, Last: true, Cluster: s.header.Cluster}.Seal(owner, data)
	stripe := restoreMarker(s.w.cfg.Maps(), s.l.Shard(), n)
	stripe.Bytes = uint32(len(data))
	err := s.store(ctx, stripe, owner, data)
	s.markerDue = err != nil
	return err
}
