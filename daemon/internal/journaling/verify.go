package journaling

// The data check of the journal: a stripe that has no piece left is known to nobody but the head.

import (
	"context"
	"iter"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// The stripes are looked for at the start of a session, every verifyEvery, and when disks were
	// replaced or lost data, but not within verifyPause of the last time.
	verifyEvery = 6 * time.Hour
	verifyPause = 10 * time.Second
	// verifyMax stripes are looked for at once.
	verifyMax = 1024
)

// fingerprint changes when pieces may have been lost, or their loss may have become known.
func fingerprint(m *topology.Map) (sum uint64) {
	for n := range m.Disks {
		if sum = sum*31 + uint64(m.Disks[n].Doubt); m.Live(topology.DiskNum(n)) {
			sum += 1 << 40
		}
	}
	for g := range m.Groups {
		sum = sum*31 + uint64(m.Groups[g].Moved) + uint64(len(m.Groups[g].Fills))<<40
	}
	return sum
}

func (s *session) verifyAt() time.Time {
	if s.seenDisks != s.disks {
		return s.verified.Add(verifyPause)
	}
	return s.verified.Add(verifyEvery)
}

func (s *session) startVerify(ctx context.Context) {
	s.disks = s.seenDisks
	changes, checkpoint, cluster := slices.Clone(s.head.Changes), s.head.Checkpoint, s.head.Map
	s.start(ctx, &s.checkpoint, func() func() {
		broken := s.w.lacks(ctx, checkpoint.stripes())
		for _, c := range changes {
			broken = broken || s.w.lacks(ctx, c.stripes(s.l.Shard()))
		}
		mapLost := cluster != nil && s.w.lacks(ctx, cluster.stripes())
		return func() {
			s.checkpoint.busy, s.verified = false, time.Now()
			if broken {
				s.log.Warn("journal: writing a new checkpoint", "cause", "a stripe has too few pieces")
				s.head.Broken = true
				s.touch(true)
			}
			if mapLost && s.head.Map == cluster && !s.mapping.busy && cluster.Stream.Session == s.id {
				s.epoch, s.attempted = 0, nil
				if cluster.Stream.Number == uint64(s.w.cfg.Maps().Epoch) {
					s.attempted = cluster
				}
			}
		}
	})
}

func (x *extent) stripes() iter.Seq[ashlar.Stripe] {
	return x.Extent.Stripes(ashlar.JournalBucket(), x.Stream.Key(), 0, x.Extent.Bytes)
}

func (s span) stripes(shard ashlar.ShardID) iter.Seq[ashlar.Stripe] {
	return func(yield func(ashlar.Stripe) bool) {
		key := journal.Stream{Shard: shard, Session: s.Session}.Key()
		for n := s.From; n < s.End && yield(s.extent(n).Stripe(ashlar.JournalBucket(), key, 0)); n++ {
		}
	}
}

// lacks reports whether a stripe has too few pieces where the map says. A disk that does not respond
// is assumed to have its pieces until it is replaced.
func (w *Writer) lacks(ctx context.Context, all iter.Seq[ashlar.Stripe]) bool {
	var some []ashlar.Stripe
	for s := range all {
		if some = append(some, s); len(some) == verifyMax {
			if w.lacksAny(ctx, some) {
				return true
			}
			some = some[:0]
		}
	}
	return w.lacksAny(ctx, some)
}

// lacksAny asks position by position, and only for the stripes that do not have enough pieces yet.
func (w *Writer) lacksAny(ctx context.Context, stripes []ashlar.Stripe) bool {
	m := w.cfg.Maps()
	found := map[ashlar.StripeID]int{}
	for index := 0; ctx.Err() == nil; index++ {
		stripes = slices.DeleteFunc(stripes, func(s ashlar.Stripe) bool { return found[s.ID] >= int(s.Code.K) })
		if len(stripes) == 0 {
			break
		}
		ask := map[topology.Seat][]wire.PieceID{}
		for _, s := range stripes {
			if index == s.Code.Pieces() {
				return true
			}
			id, at := wire.PieceID{Stripe: s.ID, Index: uint8(index)}, m.Seat(s.ID, index)
			ask[at] = append(ask[at], id)
			if before, ok := m.Before(s.ID, index); ok && before.Live {
				ask[before] = append(ask[before], id)
			}
		}
		present := map[ashlar.StripeID]bool{}
		for at, ids := range ask {
			has := w.has(ctx, at, ids)
			for i, id := range ids {
				if !present[id.Stripe] && (has == nil || has[i]) {
					present[id.Stripe] = true
					found[id.Stripe]++
				}
			}
		}
	}
	return false
}

// has returns nil if the disk does not respond.
func (w *Writer) has(ctx context.Context, at topology.Seat, ids []wire.PieceID) []bool {
	if !at.Live {
		return nil
	}
	host, err := w.cfg.Dial(at.Host)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	has, err := host.HasPieces(ctx, at.Disk, ids)
	if err != nil || len(has) != len(ids) {
		return nil
	}
	return has
}
