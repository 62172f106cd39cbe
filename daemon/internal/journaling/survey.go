package journaling

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const surveyPage = 8192

// position is a point in the journal of a shard: a session, and how many stripes of changes it had written.
type position struct{ session, stripes uint64 }

func (p position) before(q position) bool {
	return p.session < q.session || p.session == q.session && p.stripes < q.stripes
}

// survey lists the disks to find how far the journals go. The shards of a host share it, and each
// continues where another has stopped. It can miss stripes that are written meanwhile. That does no harm,
// because those come from the rows that are serving now.
type survey struct {
	cfg   *Config
	turn  chan struct{} // of capacity 1: held while listing
	hosts map[ashlar.HostID]*listing

	mu          sync.Mutex
	newest      map[ashlar.ShardID]position
	checkpoints map[ashlar.ShardID]position   // the newest of each shard, complete or not
	copies      map[ashlar.ShardID]listedCopy // the newest of each shard
	seen        map[ashlar.StripeID]bool
}

// listedCopy is a piece that holds its entire stripe, so that one disk can show its header.
type listedCopy struct {
	position
	holder
}

// listing is how far the disks of one host have been listed.
type listing struct {
	disks map[ashlar.DiskID]bool
	from  ashlar.StripeID
	done  bool
}

func newSurvey(cfg *Config) *survey {
	return &survey{
		cfg: cfg, turn: make(chan struct{}, 1), hosts: map[ashlar.HostID]*listing{}, copies: map[ashlar.ShardID]listedCopy{},
		newest: map[ashlar.ShardID]position{}, checkpoints: map[ashlar.ShardID]position{}, seen: map[ashlar.StripeID]bool{},
	}
}

// found returns the newest position that has been seen so far.
func (v *survey) found(shard ashlar.ShardID) position {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.newest[shard]
}

// checkpoint is like found, but considers only checkpoints.
func (v *survey) checkpoint(shard ashlar.ShardID) position {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.checkpoints[shard]
}

// newestCopy is like found, but considers only copies.
func (v *survey) newestCopy(shard ashlar.ShardID) listedCopy {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.copies[shard]
}

// after lists the disks that respond, until it finds a position after known or the time is up.
func (v *survey) after(ctx context.Context, shard ashlar.ShardID, known position, responds map[ashlar.DiskID]bool, limit time.Duration) (position, error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	case <-limited.Done():
		return v.found(shard), ctx.Err()
	}
	m := v.cfg.Maps()
	var g errgroup.Group
	g.SetLimit(askedMax)
	for _, h := range m.Hosts {
		l := v.listingOf(m, h.ID, responds)
		g.Go(func() error {
			for l != nil && !l.done && !known.before(v.found(shard)) {
				if err := v.page(limited, h.ID, l); err != nil {
					return fmt.Errorf("the disks of %s cannot be listed: %w", h.Name, err)
				}
			}
			return nil
		})
	}
	err := g.Wait()
	if limited.Err() != nil || limit == surveyShort { // a short listing may fail: the search by name was conclusive
		err = ctx.Err()
	}
	return v.found(shard), err
}

// listingOf returns nil if no disk of the host responds. A disk that has opened late starts it again.
func (v *survey) listingOf(m *topology.Map, host ashlar.HostID, responds map[ashlar.DiskID]bool) *listing {
	disks, l := map[ashlar.DiskID]bool{}, v.hosts[host]
	for _, d := range m.Disks {
		if d.Host == host && responds[d.ID] {
			disks[d.ID] = true
			if l != nil && !l.disks[d.ID] {
				l = nil
			}
		}
	}
	if len(disks) == 0 {
		return nil
	}
	if l == nil {
		l = &listing{disks: disks}
		v.hosts[host] = l
	}
	return l
}

// page lists the next pieces of a host's disks.
func (v *survey) page(ctx context.Context, id ashlar.HostID, l *listing) error {
	lists, err := peer.Call(ctx, v.cfg.Counters, id, callMax, wire.Counter.ListPieces, wire.ListRequest{From: l.from, Max: surveyPage})
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	for _, list := range lists {
		wg.Go(func() { v.describe(ctx, id, list) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	next := nextPage(lists)
	l.done = next == nil
	if !l.done {
		l.from = *next
	}
	return nil
}

// nextPage returns where the listing of a host continues, or nil: at the lowest id at which a disk's list was cut.
func nextPage(lists []wire.DiskList) (next *ashlar.StripeID) {
	for _, list := range lists {
		if last := len(list.Pieces) - 1; list.More && (next == nil || bytes.Compare(list.Pieces[last].Stripe[:], next[:]) < 0) {
			next = &list.Pieces[last].Stripe
		}
	}
	return next
}

// positionOf returns how far the journal was when a stripe had been written.
func positionOf(stream journal.Stream, owner ashlar.Owner) position {
	switch stream.Kind {
	case journal.Changes:
		return position{stream.Session, uint64(owner.Part) + 1}
	case journal.Checkpoint:
		return position{stream.Session, stream.Number}
	}
	return position{session: stream.Session}
}

// describe notes the positions of a disk's journal stripes. What it cannot read is left to other disks.
func (v *survey) describe(ctx context.Context, host ashlar.HostID, list wire.DiskList) {
	for _, p := range list.Pieces {
		if !p.Stripe.IsJournal() || v.knows(p.Stripe) {
			continue
		}
		at := wire.PieceRange{PieceID: p.PieceID, Disk: list.Disk, Epoch: v.cfg.Maps().Epoch}
		told, err := peer.Call(ctx, v.cfg.Dial, host, compareCall, wire.Pieces.DescribePiece, at)
		if err == nil {
			v.note(holder{PieceID: p.PieceID, At: topology.Seat{Host: host, Disk: list.Disk}}, p.Code, told.Owner)
		} else if !gone(err) {
			return
		}
	}
}

func (v *survey) knows(id ashlar.StripeID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.seen[id]
}

func (v *survey) note(h holder, code ashlar.Code, owner ashlar.Owner) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.seen[h.Stripe] = true
	stream, ok := journal.ParseKey(owner.Key)
	at := positionOf(stream, owner)
	if ok && stream.Kind == journal.Checkpoint && v.checkpoints[stream.Shard].before(at) {
		v.checkpoints[stream.Shard] = at
	}
	if ok && v.newest[stream.Shard].before(at) {
		v.newest[stream.Shard] = at
	}
	if ok && code.K == 1 && v.copies[stream.Shard].before(at) {
		v.copies[stream.Shard] = listedCopy{at, h}
	}
}
