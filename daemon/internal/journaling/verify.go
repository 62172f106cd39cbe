package journaling

// The data check of the journal. Only the head knows which stripes should exist: nobody else misses
// one that has no piece left, and the data check of objects leaves young ones out.

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// The stripes are checked at the start of a session, every verifyEvery, when disks have changed or a host
	// has started, and until a check leaves nothing open. To bound the load, the pause after a check is
	// verifyRest times its duration, and at least verifyPause unless a host has started.
	verifyEvery = 6 * time.Hour
	verifyPause = 10 * time.Second
	verifyRest  = 4
	// verifyMax stripes are looked for at once, on askedMax disks at a time.
	verifyMax = 4096
	askedMax  = 16
)

// verification is what a session knows from its last check.
type verification struct {
	// confirmed: disks that responded had enough pieces of every stripe.
	confirmed bool
	disks     uint64 // the fingerprint of the disks when the last check began
	boots     uint64 // the result of boots when the last check that has ended began
	// The next is due at rested if a host has started, at earliest if the disks have changed, and otherwise at latest.
	rested, earliest, latest time.Time
	open                     int // checks in a row that left something open
}

// fingerprint changes when pieces may have been lost, or their loss may have become known.
func fingerprint(m *topology.Map) (sum uint64) {
	for n := range m.Disks {
		sum = sum*31 + uint64(m.Disks[n].Doubt)
		if m.Live(topology.DiskNum(n)) {
			sum += 1 << 40
		}
	}
	for g := range m.Groups {
		sum = sum*31 + uint64(m.Groups[g].Moved) + uint64(len(m.Groups[g].Fills))<<40
	}
	return sum
}

// boots returns a number that changes when a host starts. That needs a check, because the host may have run
// a release in between that deletes the journal as orphans.
func boots(m *topology.Map) (sum uint64) {
	for _, h := range m.Hosts {
		sum = sum*31 + binary.LittleEndian.Uint64(h.Boot[:])
	}
	return sum
}

func (s *session) verifyAt() time.Time {
	if s.seenBoots != s.verified.boots {
		return s.verified.rested
	}
	if s.seenDisks != s.verified.disks {
		return s.verified.earliest
	}
	return s.verified.latest
}

// startVerify checks in the background that the stripes which the head lists exist. A lost checkpoint or
// change makes a new checkpoint due, and a lost map a new map.
func (s *session) startVerify(ctx context.Context) {
	began, v, runs := time.Now(), &s.verified, s.seenBoots
	v.disks = s.seenDisks
	changes, checkpoint, cluster := slices.Clone(s.head.Changes), s.head.Checkpoint, s.head.Map
	s.start(ctx, &s.checkpoint, func() func() {
		rows, maps := s.w.newCheck(), s.w.newCheck()
		rows.look(ctx, rowStripes(s.l.Shard(), checkpoint, changes))
		if cluster != nil {
			maps.look(ctx, cluster.stripes())
		}
		holders := s.w.holders(ctx, checkpoint)
		return func() {
			if !slices.Equal(holders, s.head.Holders) {
				s.head.Holders = holders
				s.touch(false)
			}
			s.checkpoint.busy = false
			if rows.lost {
				s.log.Warn("journal: writing a new checkpoint", "reason", "a stripe has too few pieces")
				s.head.Broken = true
				s.touch(true)
			}
			current := s.head.Map == cluster // else it may have been deleted meanwhile
			if maps.lost && current && !s.mapping.busy && cluster.Stream.Session == s.id {
				s.writeMapAgain(s.w.cfg.Maps().Epoch)
			}
			v.confirmed, v.boots = !rows.short && !(maps.short && current), runs
			v.ended(began, rows.open || maps.open || !v.confirmed)
		}
	})
}

// writeMapAgain makes a map due, because the session's last one is lost. A failed attempt at a later
// epoch stays known: its pieces may be on the disks, so the next attempt must have the same bytes.
func (s *session) writeMapAgain(current ashlar.Epoch) {
	s.epoch = 0
	if lost := s.head.Map; lost.Stream.Number == uint64(current) {
		s.attempted = lost
	} else if s.attempted != nil && s.attempted.Stream == lost.Stream {
		s.attempted = nil // the head still names it, so it is not old yet
	}
}

// ended schedules the next check.
func (v *verification) ended(began time.Time, open bool) {
	now, rest := time.Now(), max(verifyPause, verifyRest*time.Since(began))
	wait := verifyEvery
	if open {
		wait = ashlar.Backoff{Min: verifyPause, Max: retryMax}.Pause(v.open)
		v.open++
	} else {
		v.open = 0
	}
	v.rested = now.Add(verifyRest * time.Since(began))
	v.earliest, v.latest = now.Add(rest), now.Add(max(rest, wait))
}

func (x *extent) stripes() iter.Seq[ashlar.Stripe] {
	return x.Extent.Stripes(ashlar.JournalBucket(), x.Stream.Key(), 0, x.Extent.Bytes)
}

// rowStripes yields the stripes from which the rows of a shard are recovered.
func rowStripes(shard ashlar.ShardID, checkpoint *extent, changes []span) iter.Seq[ashlar.Stripe] {
	return func(yield func(ashlar.Stripe) bool) {
		for st := range checkpoint.stripes() {
			if !yield(st) {
				return
			}
		}
		for _, c := range changes {
			key := journal.Stream{Shard: shard, Session: c.Session}.Key()
			for n := c.From; n < c.End; n++ {
				if !yield(c.extent(n).Stripe(ashlar.JournalBucket(), key, 0)) {
					return
				}
			}
		}
	}
}

// check looks for pieces where the map says, and hands those that are missing to repair.
type check struct {
	w *Writer
	// short says that too few pieces of a stripe were found, and lost that the disks that did not respond
	// cannot have the rest. open says that an online disk did not respond, or that repair has work to do.
	short, lost, open bool

	silent map[ashlar.DiskID]bool // these are not asked again
}

func (w *Writer) newCheck() *check { return &check{w: w, silent: map[ashlar.DiskID]bool{}} }

// look checks stripes in batches. It stops at a lost one, because a new checkpoint then replaces them all.
func (c *check) look(ctx context.Context, all iter.Seq[ashlar.Stripe]) {
	var some []ashlar.Stripe
	for s := range all {
		some = append(some, s)
		if len(some) == verifyMax {
			c.batch(ctx, some)
			if c.lost || ctx.Err() != nil {
				return
			}
			some = some[:0]
		}
	}
	c.batch(ctx, some)
}

func (c *check) batch(ctx context.Context, stripes []ashlar.Stripe) {
	m := c.w.cfg.Maps()
	found := c.find(ctx, m, stripes)
	for _, s := range stripes {
		var holder wire.PieceID
		var have, unknown int
		var missing []uint8
		for i := range s.Code.Pieces() {
			id, at := wire.PieceID{Stripe: s.ID, Index: uint8(i)}, m.Seat(s.ID, i)
			before, filling := m.Before(s.ID, i)
			switch _, there := found[id]; {
			case there:
				holder = id
				have++
			case !at.Live || c.silent[at.Disk] || c.silent[before.Disk]:
				unknown++
			case !filling: // else a move or a rebuild brings it, and its end causes another check
				missing = append(missing, id.Index)
			}
		}
		if have < int(s.Code.K) {
			c.short = true
			if have+unknown < int(s.Code.K) {
				c.lost = true
			}
		} else if len(missing) > 0 {
			c.repair(ctx, m, found[holder], holder, missing)
		}
	}
	c.open = c.open || len(c.silent) > 0
}

// find returns a disk for each piece that one has.
func (c *check) find(ctx context.Context, m *topology.Map, stripes []ashlar.Stripe) map[wire.PieceID]topology.Seat {
	var queries []holder
	for _, s := range stripes {
		for i := range s.Code.Pieces() {
			for _, at := range locate.Piece(m, s.ID, i).Live {
				if !c.silent[at.Disk] {
					queries = append(queries, holder{PieceID: wire.PieceID{Stripe: s.ID, Index: uint8(i)}, At: at})
				}
			}
		}
	}
	found := map[wire.PieceID]topology.Seat{}
	silent := peer.Ask(ctx, c.w.cfg.Dial, askedMax, callMax, queries, func(q holder, has bool) {
		if has {
			found[q.PieceID] = q.At
		}
	})
	for _, disk := range silent {
		c.silent[disk] = true
	}
	return found
}

// repair queues missing pieces. It takes the stripe's length from another piece, because the head does not
// record the lengths of changes.
func (c *check) repair(ctx context.Context, m *topology.Map, at topology.Seat, other wire.PieceID, missing []uint8) {
	c.open = true
	host, err := c.w.cfg.Dial(at.Host)
	if err != nil || c.silent[at.Disk] {
		return
	}
	// After a client's read, a hard disk would serve the reads of a rebuild in slices.
	ctx, cancel := context.WithTimeout(ashlar.WithIOClass(ctx, ashlar.IORepair), callMax)
	defer cancel()
	p, err := host.DescribePiece(ctx, wire.PieceRange{PieceID: other, Disk: at.Disk, Epoch: m.Epoch})
	if err != nil {
		c.silent[at.Disk] = ctx.Err() != nil
		return
	}
	for _, i := range missing {
		c.w.cfg.Missing(stripe.Missed{
			PieceID: wire.PieceID{Stripe: other.Stripe, Index: i}, Code: p.Code, StripeBytes: p.StripeBytes, Owner: p.Owner, Written: p.Written,
		})
	}
}
