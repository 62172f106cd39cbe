package stripe

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// deletesMax is the number of stripes of one call that are deleted at once.
const deletesMax = 32

// errSilentHost is the result of a delete that was not sent.
var errSilentHost = errors.New("the host did not respond to an earlier delete")

// deletion is what the deletes of one call share.
type deletion struct {
	// batched deletes wait a moment for others of the same disk.
	batched bool
	// silent holds the ids of the hosts on which a delete timed out. Without it, every
	// stripe would wait for them again.
	silent sync.Map
}

// DeleteStripes deletes every piece of the extents; see wire.Stripes. A disk that fails does
// not keep the others from freeing their pieces.
func (c *Coordinator) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	var all errgroup.Group
	all.SetLimit(deletesMax)
	call := &deletion{batched: true}
	for _, e := range extents {
		for s := range e.Stripes(bucket, key, 0, e.Bytes) {
			if ctx.Err() != nil {
				return errors.Join(all.Wait(), ashlar.E("stripe: delete", s.ID.String(), ashlar.Unavailable, context.Cause(ctx)))
			}
			all.Go(func() error {
				c.deleteHandedOff(ctx, s, call)
				return c.deleteStripe(ctx, s, call)
			})
		}
	}
	return all.Wait()
}

// DeleteStripe deletes every piece of one stripe, whatever extent it belongs to.
// It returns nil only when every disk of its group has confirmed, those included that
// had a seat before and live.
func (c *Coordinator) DeleteStripe(ctx context.Context, id ashlar.StripeID, code ashlar.Code) error {
	return c.deleteStripe(ctx, ashlar.Stripe{ID: id, Code: code}, new(deletion))
}

// deleteStripe deletes the pieces of one stripe. Positions that the map lacks are skipped, but the
// map may be behind a widening. The other disks then reject it as stale, and the delete is repeated.
func (c *Coordinator) deleteStripe(ctx context.Context, s ashlar.Stripe, call *deletion) error {
	was := c.cfg.Maps()
	err := c.deletePieces(ctx, s, call)
	if now := c.cfg.Maps(); err == nil && was.Formed() && !was.Fits(s) && now.Formed() && now.Fits(s) {
		return c.deletePieces(ctx, s, call)
	}
	return err
}

// deletePieces deletes the pieces of one stripe in parallel. All must confirm.
func (c *Coordinator) deletePieces(ctx context.Context, s ashlar.Stripe, call *deletion) error {
	errs := make([]error, s.Code.Pieces())
	var wg sync.WaitGroup
	for i := range errs {
		id := wire.PieceID{Stripe: s.ID, Index: uint8(i)}
		if call.batched { // the batch takes the token
			wg.Go(func() { errs[i] = c.deletePiece(ctx, id, call) })
			continue
		}
		select {
		case c.sweep <- struct{}{}:
		case <-ctx.Done():
			wg.Wait()
			return ashlar.E("stripe: delete", s.ID.String(), ashlar.Unavailable, context.Cause(ctx))
		}
		wg.Go(func() {
			defer func() { <-c.sweep }()
			errs[i] = c.deletePiece(ctx, id, call)
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return ashlar.E("stripe: delete", s.ID.String(), ashlar.Unavailable, err)
	}
	return nil
}

func (c *Coordinator) deletePiece(ctx context.Context, id wire.PieceID, call *deletion) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DeleteTimeout)
	defer cancel()
	m, err := c.formed("stripe: delete")
	for again := false; err == nil; again = true {
		err := c.deleteUnder(ctx, m, id, call)
		if again || !ashlar.Is(err, ashlar.Stale) {
			return err
		}
		if m = c.newer(ctx, m.Epoch); m == nil {
			return err
		}
	}
	return err
}

// deleteUnder deletes a piece where the map says that it may be.
//
// While a seat is being filled, the disk before comes first. Whoever brings a piece from
// there puts it at the seat and then looks whether its own copy still stands: if it does,
// the delete has yet to reach the seat, and finds the piece there; if not, the copy is
// taken back. A disk before that is away is not waited for: its host asks the metadata
// whether a piece is still wanted before it brings it.
func (c *Coordinator) deleteUnder(ctx context.Context, m *topology.Map, id wire.PieceID, call *deletion) error {
	if _, g := m.Group(id.Stripe); int(id.Index) >= len(g.Disks) {
		return nil // its code was retired; a data check finds what an offline disk still has
	}
	if before, ok := m.Before(id.Stripe, int(id.Index)); ok && before.Live {
		if err := c.deleteAt(ctx, m, before, id, call); err != nil {
			return err
		}
	}
	return c.deleteAt(ctx, m, m.Seat(id.Stripe, int(id.Index)), id, call)
}

func (c *Coordinator) deleteAt(ctx context.Context, m *topology.Map, at topology.Seat, id wire.PieceID, call *deletion) error {
	if !at.Live {
		return ashlar.E("stripe: delete", at.Disk.String(), ashlar.Unavailable, errNotUp)
	}
	if _, ok := call.silent.Load(at.Host); ok {
		return ashlar.E("stripe: delete", "host="+at.Host.String(), ashlar.Unavailable, errSilentHost)
	}
	host, err := c.cfg.Dial(at.Host)
	if err != nil {
		return ashlar.E("stripe: delete", "host="+at.Host.String(), ashlar.Unavailable, err)
	}
	began := time.Now()
	if call.batched {
		err = c.deleteInBatch(ctx, host, batchKey{at.Host, at.Disk, m.Epoch}, id)
	} else {
		err = host.DeletePiece(ctx, at.Disk, m.Epoch, id)
	}
	if err != nil && time.Since(began) > c.cfg.DeleteTimeout/2 {
		call.silent.Store(at.Host, true)
	}
	return err
}
