package journaling

// The history that a restore begins continues no session, so it leaves none of the traces by which the
// metadata from before it finds a newer journal (compare.go). A placement quorum that goes back in time
// starts that metadata again. So each such history writes the next restore marker, and a head has the
// number of markers that it knows. The earlier metadata thus finds one marker more than it knows.
//
// A further marker proves nothing: an operator may have abandoned its history, and version 4 drops the
// number. It only makes the comparison list the disks to the end.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

// restoreMarker names marker n of a shard.
func restoreMarker(m *topology.Map, shard ashlar.ShardID, n uint32) ashlar.Stripe {
	return span{Code: m.Settings.JournalCopies()}.extent(n).Stripe(ashlar.JournalBucket(), journal.RestoreKey(shard), 0)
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
func (s *session) noteRestores(ctx context.Context, first bool) {
	s.markerDue = first && !s.head.Run.IsZero()
	if s.markerDue || s.sawMarker {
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
