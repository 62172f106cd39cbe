package memdisks

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/format"
)

// Disk has the methods of segment.Log that the daemon's packages use. It does not look at contexts,
// like a device that completes what it was given.
type Disk struct {
	ID ashlar.DiskID

	cluster *Cluster
	number  int

	mu     sync.Mutex
	pieces map[segment.Key]*stored
}

type stored struct {
	segment.Record
	damage   Op // the kind of call that finds the piece corrupt, if any
	badCells []int
}

// Put is Append without a call.
func (d *Disk) Put(r segment.Record) {
	r.Data = bytes.Clone(r.Data)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pieces[r.Key] = &stored{Record: r}
}

// Lose is Delete without a call.
func (d *Disk) Lose(key segment.Key) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.pieces, key)
}

// Damage makes Read or Describe find a stored piece corrupt, until it is written again.
func (d *Disk) Damage(key segment.Key, op Op) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pieces[key].damage = op
}

// DamageCell makes the reads of one cell of a stored piece find it corrupt, until the piece is written again.
func (d *Disk) DamageCell(key segment.Key, cell int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pieces[key].badCells = append(d.pieces[key].badCells, cell)
}

// Intact reports whether a piece is stored, and has no damaged cell within n bytes from off.
func (d *Disk) Intact(key segment.Key, off, n int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pieces[key] != nil && d.pieces[key].intact(off, n)
}

func (p *stored) intact(off, n int) bool {
	return !slices.ContainsFunc(p.badCells, func(cell int) bool { return off/format.CellBytes <= cell && cell*format.CellBytes < off+n })
}

// Record returns a copy of a piece that is stored and not damaged, and otherwise the zero value.
func (d *Disk) Record(key segment.Key) (r segment.Record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p := d.pieces[key]; p != nil && p.damage == "" && p.badCells == nil {
		r = p.Record
		r.Data = bytes.Clone(r.Data)
	}
	return r
}

// Has reports whether a piece is stored.
func (d *Disk) Has(key segment.Key) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pieces[key] != nil
}

// Append stores a piece.
func (d *Disk) Append(ctx context.Context, r *segment.Record) error {
	err := d.cluster.enter(ctx, Call{Op: Append, Disk: d.number, Key: r.Key})
	if err == nil {
		d.Put(*r)
	}
	return err
}

// Delete deletes a piece.
func (d *Disk) Delete(ctx context.Context, key segment.Key) error {
	err := d.cluster.enter(ctx, Call{Op: Delete, Disk: d.number, Key: key})
	if err == nil {
		d.Lose(key)
	}
	return err
}

// ReadAt fills dst with bytes of a piece.
func (d *Disk) ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error {
	r, err := d.find(ctx, Call{Op: Read, Disk: d.number, Key: key, Bytes: len(dst)}, int(off))
	if err != nil {
		return err
	}
	if int(off)+len(dst) > len(r.Data) {
		return ashlar.E("memdisks: read", key.String(), ashlar.Invalid, nil)
	}
	copy(dst, r.Data[off:])
	return nil
}

// Describe returns a record without its data.
func (d *Disk) Describe(ctx context.Context, key segment.Key) (segment.Record, error) {
	r, err := d.find(ctx, Call{Op: Describe, Disk: d.number, Key: key}, 0)
	r.Data = nil
	return r, err
}

func (d *Disk) find(ctx context.Context, call Call, off int) (none segment.Record, _ error) {
	if err := d.cluster.enter(ctx, call); err != nil {
		return none, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch p := d.pieces[call.Key]; {
	case p == nil:
		return none, ashlar.E("memdisks: "+string(call.Op), call.Key.String(), ashlar.NotFound, nil)
	case p.damage == call.Op || !p.intact(off, call.Bytes):
		return none, ashlar.E("memdisks: "+string(call.Op), call.Key.String(), ashlar.Corrupt, nil)
	default:
		return p.Record, nil
	}
}

// EachFrom lists the pieces from a stripe on, in the order of their keys, until fn returns false.
func (d *Disk) EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	if err := d.cluster.enter(ctx, Call{Op: List, Disk: d.number}); err != nil {
		return err
	}
	var all []segment.Info
	d.mu.Lock()
	for key, p := range d.pieces {
		if bytes.Compare(key.Stripe[:], from[:]) >= 0 {
			all = append(all, segment.Info{Key: key, Group: p.Group, Code: p.Code, StripeBytes: p.StripeBytes, Bytes: uint32(len(p.Data)), Written: p.Written})
		}
	}
	d.mu.Unlock()
	slices.SortFunc(all, func(a, b segment.Info) int {
		return cmp.Or(bytes.Compare(a.Stripe[:], b.Stripe[:]), cmp.Compare(a.Piece, b.Piece))
	})
	for _, i := range all {
		if !fn(i) {
			break
		}
	}
	return nil
}
