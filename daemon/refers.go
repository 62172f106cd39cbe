package daemon

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/owners"
	"ashlar/daemon/wire"
)

// namer is what a Referee may know besides: the names of buckets.
type namer interface {
	Name(context.Context, ashlar.BucketID) (string, error)
}

// walker is what a Referee may know besides: the owners of writes, by all rows.
type walker interface {
	Owners(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error)
}

// lister is what a Referee may know besides: the extents of all rows.
type lister interface {
	Extents(context.Context, []ashlar.ShardID, func(ashlar.BucketID, string, []ashlar.Extent) error) error
}

// findOwners makes what finds owners, nil where nobody knows the rows.
func (h *Host) findOwners() *owners.Finder {
	if w, ok := h.referee.(walker); ok {
		return owners.New(w.Owners, h.log)
	}
	return nil
}

// ownerOf is how repair asks whose a stripe without a readable record is.
func (h *Host) ownerOf() func(ashlar.StripeID) (ashlar.Owner, bool, bool) {
	if h.owners == nil {
		return nil
	}
	return func(id ashlar.StripeID) (ashlar.Owner, bool, bool) {
		if id.IsJournal() {
			return ashlar.Owner{}, false, true
		}
		a, looked := h.owners.Ask(id.Write(), time.Time{})
		return a.Owner, a.Refers, looked
	}
}

// deleting lets repair read the owner of a piece before it goes.
func (h *Host) deleting(ctx context.Context, disks wire.Pieces, at wire.PieceRange) {
	if q := h.repairs.Load(); q != nil {
		q.Deleting(ctx, disks, at)
	}
}

// referred is how the search for orphans asks. Where nobody knows, nothing is freed.
func (h *Host) referred(id ashlar.StripeID, since time.Time) (refers, looked bool) {
	if h.owners == nil {
		return true, true
	}
	if id.IsJournal() { // without a record that names it, no reader can use it
		return false, true
	}
	a, looked := h.owners.Ask(id.Write(), since)
	return a.Refers, looked
}

// refers returns how repair asks whether a stripe still belongs to an object; nil where
// nobody knows the rows.
func (h *Host) refers() func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
	if h.referee == nil {
		return nil
	}
	return func(ctx context.Context, id ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
		if id.IsJournal() { // what cannot be rebuilt of it is replaced by a checkpoint
			return "", false, nil
		}
		refers, err := h.referee.Refers(ctx, o.Bucket, o.Key, []ashlar.Extent{{Write: id.Write(), Part: o.Part}})
		if err != nil || !refers[0] {
			return "", false, err
		}
		bucket := o.Bucket.String()
		if n, ok := h.referee.(namer); ok {
			if name, err := n.Name(ctx, o.Bucket); err == nil && name != "" {
				bucket = name
			}
		}
		return bucket + "/" + o.Key, true, nil
	}
}
