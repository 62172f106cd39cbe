package stripe

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// class returns the storage class of a write, and the map that defines it. The caller may have a
// newer map, with a class that this host does not know yet.
func (c *Coordinator) class(ctx context.Context, m *topology.Map, req wire.WriteRequest) (*topology.Map, topology.Class) {
	class, defined := m.Class(req.Class)
	mayHideNames := m.NamesKey() != nil && !m.HidesNames() // the disks learn of that by the epoch of the pieces
	if (!defined || mayHideNames) && req.Epoch > m.Epoch {
		if newer := c.newer(ctx, req.Epoch-1); newer != nil {
			m = newer
			class, _ = m.Class(req.Class)
		}
	}
	return m, class
}

var errRetired = errors.New("the erasure code of the storage class has changed during the upload")

// retired reports whether a stripe of an extent in that table has more pieces than positions.
func retired(m *topology.Map, s ashlar.Stripe, table uint8) bool {
	return !m.Fits(s) && s.ID.Table() == table
}

// placeable rejects a stripe that would have no id of its own, or no positions.
func (u *upload) placeable(m *topology.Map, s ashlar.Stripe) error {
	const op = "stripe: write"
	switch {
	case u.ext.Table != 0 && s.Offset/uint64(u.ext.StripeBytes) >= ashlar.TableStripesMax:
		return ashlar.E(op, u.class.Name, ashlar.Invalid, fmt.Errorf("the body has more than %d stripes: upload it in parts", ashlar.TableStripesMax))
	case retired(m, s, u.ext.Table):
		return ashlar.E(op, u.class.Name, ashlar.Unavailable, errRetired)
	}
	return nil
}

// stillPlaceable rejects an upload whose code was retired while its body arrived. Nobody would
// rebuild or move its pieces at the positions that are gone.
func (u *upload) stillPlaceable() error {
	m, err := u.c.formed("stripe: write")
	for i := 0; i < len(u.flights) && err == nil; i++ {
		err = u.placeable(m, u.flights[i].stripe)
	}
	return err
}

// mapFor returns the map for reading a stripe. It waits a moment if the stripe was written under a
// newer one, with a new table or wider groups.
func (c *Coordinator) mapFor(ctx context.Context, s ashlar.Stripe) (*topology.Map, error) {
	m, err := c.formed("stripe: read")
	if err == nil && !m.Fits(s) {
		if newer := c.newer(ctx, m.Epoch); newer != nil {
			m = newer
		}
	}
	return m, err
}
