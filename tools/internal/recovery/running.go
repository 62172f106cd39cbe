package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
)

const (
	hostsAtOnce = 16
	listPieces  = 8192
)

// running returns the disks of the hosts that are up, through their daemons.
func (r *Run) running(ctx context.Context, m *topology.Map) (all []Disk, err error) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(hostsAtOnce)
	for _, h := range m.Hosts {
		if h.State != topology.HostUp {
			continue
		}
		g.Go(func() error {
			disks, err := r.disksOf(ctx, h)
			if err != nil {
				return fmt.Errorf("the pieces on host %s cannot be listed: %w", h.Name, err)
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, disks...)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return r.tolerateBadBlocks(ctx, all), nil
}

// disksOf lists the journal's pieces on the disks of one running host.
func (r *Run) disksOf(ctx context.Context, h topology.Host) ([]Disk, error) {
	host, err := r.Hosts.Pieces(h.ID)
	if err != nil {
		return nil, err
	}
	lister, ok := host.(wire.Counter)
	if !ok {
		return nil, errors.New("it does not list them")
	}
	listed, err := journalPieces(ctx, lister)
	if err != nil {
		return nil, err
	}
	disks := make([]Disk, 0, len(listed))
	var describing errgroup.Group
	for id, ids := range listed {
		at := func(p wire.PieceID) wire.PieceRange {
			return wire.PieceRange{PieceID: p, Disk: id, Epoch: r.Place.Map().Epoch}
		}
		disks = append(disks, Disk{ID: id, Where: h.Name})
		d := &disks[len(disks)-1]
		describing.Go(func() error {
			for _, p := range ids {
				told, err := host.DescribePiece(ctx, at(p))
				if ashlar.Is(err, ashlar.Unavailable) { // a bad block fails again
					told, err = host.DescribePiece(ctx, at(p))
				}
				if ashlar.Is(err, ashlar.Corrupt) {
					d.Problem = "record headers cannot be read"
					d.Headless = append(d.Headless, p)
				}
				if absent(err) {
					continue
				}
				if ashlar.Is(err, ashlar.Unavailable) && len(d.undescribed) < undescribedMax {
					// Its index is still read. That fails if the host is silent, or the disk hangs.
					if _, err := host.HasPieces(ctx, id, []wire.PieceID{p}); err != nil {
						return fmt.Errorf("%w\nRun the command again when that disk responds, or has failed", err)
					}
					d.undescribed = append(d.undescribed, undescribed{p.Stripe, err})
					continue
				}
				if err != nil {
					return err
				}
				d.Pieces = append(d.Pieces, Piece{PieceID: p, Code: told.Code, StripeBytes: told.StripeBytes, Owner: told.Owner})
			}
			return nil
		})
		d.read = func(ctx context.Context, i int) ([]byte, error) {
			p := d.Pieces[i]
			b := make([]byte, ec.NewLayout(p.Code, int(p.StripeBytes)).PieceBytes())
			if err := host.GetPiece(ctx, at(p.PieceID), b); err != nil {
				return nil, err
			}
			return b, nil
		}
		d.readPart = func(ctx context.Context, p wire.PieceID, off int, dst []byte) error {
			part := at(p)
			part.Off = uint32(off)
			return host.GetPiece(ctx, part, dst)
		}
	}
	return disks, describing.Wait()
}

func absent(err error) bool { return ashlar.Is(err, ashlar.NotFound) || ashlar.Is(err, ashlar.Corrupt) }

// journalPieces pages through the indexes of a host's disks.
func journalPieces(ctx context.Context, host wire.Counter) (map[ashlar.DiskID][]wire.PieceID, error) {
	all := map[ashlar.DiskID][]wire.PieceID{}
	for from, more := (ashlar.StripeID{}), true; more; {
		lists, err := host.ListPieces(ctx, wire.ListRequest{From: from, Max: listPieces})
		if err != nil {
			return nil, err
		}
		// The next page begins at the lowest id at which a disk's list was cut. Later pieces are left to that page.
		more = false
		for _, l := range lists {
			if last := len(l.Pieces) - 1; l.More && (!more || slices.Compare(l.Pieces[last].Stripe[:], from[:]) < 0) {
				from, more = l.Pieces[last].Stripe, true
			}
		}
		for _, l := range lists {
			ids := all[l.Disk]
			for _, p := range l.Pieces {
				if p.Stripe.IsJournal() && (!more || slices.Compare(p.Stripe[:], from[:]) < 0) {
					ids = append(ids, p.PieceID)
				}
			}
			all[l.Disk] = ids
		}
	}
	return all, nil
}
