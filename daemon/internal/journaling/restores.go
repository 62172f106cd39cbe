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
//
// Rows that a restore has just brought are meant to be older than the journal. A snapshot from during the
// restore looks the same, even after clients have written. So the history also writes a run marker, whose
// name has the id of the restore. It follows the commit of a head: rows without one have gone back.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func markerOf(m *topology.Map, key string, n uint32) ashlar.Stripe {
	return span{Code: m.Settings.JournalCopies()}.extent(n).Stripe(ashlar.JournalBucket(), key, 0)
}

// restoreMarker names marker n of a shard.
func restoreMarker(m *topology.Map, shard ashlar.ShardID, n uint32) ashlar.Stripe {
	return markerOf(m, journal.RestoreKey(shard), n)
}

// runKey is the key of the owner of a run marker.
func runKey(shard ashlar.ShardID, run ashlar.ID) string {
	return fmt.Sprintf("shard-%d/run-%v", shard, run)
}

// justRestored reports whether rows without a head are those of a restore whose history has yet to begin.
// Once any disk responds, the marker's disks have only minorityWait, because a restore often follows their loss.
func (s *session) justRestored(ctx context.Context) (bool, error) {
	for began := time.Now(); !s.overridden(nil); {
		mapChanged := s.w.cfg.MapChanged()
		c := &comparison{w: s.w, m: s.w.cfg.Maps(), responds: map[ashlar.DiskID]bool{}}
		if c.m.Restore.Run.IsZero() {
			return false, nil
		}
		marker := markerOf(c.m, runKey(s.l.Shard(), c.m.Restore.Run), 0)
		if len(c.find(ctx, []ashlar.Stripe{marker})) > 0 {
			return false, nil
		}
		if !slices.Contains(slices.Collect(maps.Values(c.responds)), true) {
			began = time.Now()
		}
		doubt := c.confirmAbsent(false, marker)
		if doubt == nil || time.Since(began) >= minorityWait {
			return true, context.Cause(ctx)
		}
		s.setState(health.JournalComparing, doubt.Error())
		if err := ashlar.SleepUnless(ctx, ashlar.PollPause(ctx, pauseMax), mapChanged); err != nil {
			return false, err
		}
	}
	return false, nil
}

// laterRestore reports whether a marker that the head does not know was written after the rows. If none was,
// absent is the first marker that no disk has shown.
func (c *comparison) laterRestore(ctx context.Context) (later bool, absent ashlar.Stripe, err error) {
	n, since := uint32(0), time.Unix(0, int64(c.lastKnown())) // a session's number follows the clock
	if c.old != nil {
		n = c.old.Restores
		// Under version 4 it does not, but a history's checkpoints are later than its marker too.
		if x := c.old.Checkpoint; x != nil && x.Written.After(since) {
			since = x.Written
		}
	}
	// The rows of a recovery have no head to count the markers, and replace all that was written before it.
	if recovered := c.m.Restore.Adopted; c.imported && recovered.After(since) {
		since = recovered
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

// writeMarkers precedes the first record.
func (s *session) writeMarkers(ctx context.Context) error {
	if !s.markerDue {
		return nil
	}
	err := s.writeMarker(ctx, journal.RestoreKey(s.l.Shard()), s.head.Restores-1)
	if err == nil {
		err = s.writeMarker(ctx, runKey(s.l.Shard(), s.head.Run), 0)
	}
	s.markerDue = err != nil
	return err
}

// writeMarker may be repeated, because a marker always has the same bytes.
func (s *session) writeMarker(ctx context.Context, key string, n uint32) error {
	data := make([]byte, journal.HeaderBytes)
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: key, Part: n}
	journal.Header{First: true, Last: true, Cluster: s.header.Cluster}.Seal(owner, data)
	stripe := markerOf(s.w.cfg.Maps(), key, n)
	stripe.Bytes = uint32(len(data))
	return s.store(ctx, stripe, owner, data)
}
