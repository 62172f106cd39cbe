package salvage

// A rewrite gives a version other extents, and frees those that it had. No row tells which of two histories has
// done that, because the ids of writes have no order. So the disks decide.

import (
	"bytes"
	"context"
	"slices"

	"ashlar"
	"ashlar/s3gw/internal/keytxn"
)

// PieceCounter returns how many disks have their piece of a stripe, and how many say that they do not.
// It must be safe for concurrent use.
type PieceCounter func(context.Context, ashlar.Stripe) (held, lacking int)

// CountPiecesWith lets Add replace the extents of a version that are freed. It must be called before Add.
func (a *Adopter) CountPiecesWith(count PieceCounter) { a.countPieces = count }

// usableExtents returns the extents of a version. In place of one that is freed it has that of another row of
// the version, if that is on the disks. An extent is freed as a whole, so its first stripe stands for all.
func (a *Adopter) usableExtents(ctx context.Context, ch *keytxn.Change, own, other keytxn.Version) []ashlar.Extent {
	if a.countPieces == nil || !sameContent(own, other) {
		return own.Extents
	}
	extents := slices.Clone(own.Extents)
	for i, x := range other.Extents {
		if x == extents[i] || x.Bytes == 0 {
			continue
		}
		if !a.isFreed(ctx, extents[i].Stripe(ch.Bucket.ID, ch.Key, 0)) {
			continue
		}
		first := x.Stripe(ch.Bucket.ID, ch.Key, 0)
		if held, _ := a.countPieces(ctx, first); held >= int(first.Code.K) {
			extents[i] = x
		}
	}
	return extents
}

// isFreed reports whether a stripe cannot be read, and silent disks are not the reason: too many for its code,
// or most, say that they lack it. A disk that was away while it was freed may still have a piece.
func (a *Adopter) isFreed(ctx context.Context, s ashlar.Stripe) bool {
	held, lacking := a.countPieces(ctx, s)
	return held < int(s.Code.K) && (lacking > int(s.Code.M) || 2*lacking > s.Code.Pieces())
}

// sameContent reports whether the extents of two rows of a version store the same bytes, as after a rewrite.
func sameContent(a, b keytxn.Version) bool {
	samePart := func(x, y ashlar.Extent) bool { return x.Part == y.Part && x.Bytes == y.Bytes }
	return slices.EqualFunc(a.Extents, b.Extents, samePart) &&
		bytes.Equal(a.Row.EtagMd5, b.Row.EtagMd5) && bytes.Equal(a.Sums, b.Sums) && bytes.Equal(a.Salts, b.Salts)
}
