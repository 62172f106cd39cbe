package daemon

import (
	"context"
	"iter"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/owners"
	"ashlar/daemon/wire"
)

// References knows which metadata rows refer to which stripes. The gateway's store.References is one.
type References interface {
	trash.Referee
	// Extents calls fn for every version and part on some shards. It continues past a shard that
	// fails, and returns the error at the end.
	Extents(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error
	// ListPartitions calls fn with an entry for every partition, and ListedExtents is Extents for some entries.
	ListPartitions(ctx context.Context, fn func(ashlar.ShardID, []byte) error) error
	ListedExtents(ctx context.Context, entries iter.Seq2[[]byte, error], fn func(ashlar.BucketID, string, []ashlar.Extent) error) error
	// Owners reads all rows, and returns the owners of those writes that one refers to.
	Owners(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error)
	// Name returns the name of a bucket, empty if it is gone.
	Name(context.Context, ashlar.BucketID) (string, error)
	// VersionExtents returns the extents of all versions of a key. It is linearizable.
	VersionExtents(context.Context, ashlar.BucketID, string) ([]ashlar.Extent, error)
	// VersionsAround is VersionExtents for the few versions that can refer to some trash entries of one key,
	// or can need their pieces. It reports false unless it is certain that nothing refers to an entry.
	VersionsAround(ctx context.Context, entries []trash.Entry, recovered time.Time) ([]ashlar.Extent, bool)
}

func (h *Host) openReferences(opt Options) {
	if opt.References == nil {
		return
	}
	// Lost objects must be named although the journal has lost its disks too.
	unjournaled := meta.Bind(h.rows, meta.Options{Unjournaled: true})
	h.referee, h.checker = opt.References(h.rows), opt.References(unjournaled)
	h.owners = owners.New(h.referee.Owners, h.log)
}

// ownerOf returns repair's lookup for the owner of a stripe that has no readable record. Its results are the
// owner, whether a row refers to the stripe, and whether the rows have been searched yet.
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

// deleting lets repair read the owner of a piece before the piece is deleted.
func (h *Host) deleting(ctx context.Context, disks wire.Pieces, at wire.PieceRange) {
	if q := h.repairs.Load(); q != nil {
		q.Deleting(ctx, disks, at)
	}
}

// referred tells the orphan search whether a row refers to a stripe, according to a walk through the rows that
// began after since. Without a referee, every stripe counts as referenced.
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

// refers returns the lookup that tells whether a stripe still belongs to an object, and to which. It is nil on
// a host without a referee.
func (h *Host) refers() func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
	return lookupIn(h.referee)
}

func lookupIn(referee References) func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
	if referee == nil {
		return nil
	}
	return func(ctx context.Context, id ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
		if id.IsJournal() { // what cannot be rebuilt of it is replaced by a checkpoint
			return "", false, nil
		}
		refers, err := referee.Refers(ctx, o.Bucket, o.Key, []ashlar.Extent{{Write: id.Write(), Part: o.Part}})
		if err != nil || !refers[0] {
			return "", false, err
		}
		bucket := o.Bucket.String()
		if name, err := referee.Name(ctx, o.Bucket); err == nil && name != "" {
			bucket = name
		}
		return bucket + "/" + o.Key, true, nil
	}
}
