package rowrepair

// A rewrite gives a version other extents, and frees those that it had. No row tells which of two histories has
// done that, because the ids of writes have no order. So the disks decide.

import (
	"bytes"
	"context"
	"slices"

	"ashlar"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// PieceCounter returns how many disks have their piece of a stripe, and how many say that they do not.
// It must be safe for concurrent use.
type PieceCounter func(context.Context, ashlar.Stripe) (held, lacking int)

// CountPiecesWith lets Add replace the extents of a version that are freed. It must be called before Add.
func (a *Adopter) CountPiecesWith(count PieceCounter) { a.countPieces = count }

// usableContent returns the content of a version, and its encryption. In place of an extent that is freed it
// has that of another row of the version, if that is on the disks. An extent is freed as a whole, so its first
// stripe stands for all.
func (a *Adopter) usableContent(ctx context.Context, ch *keytxn.Change, own, other keytxn.Version) (content.Content, *row.Encryption) {
	if a.countPieces == nil || !sameContent(own, other) {
		return own.Content, own.Row.Encryption
	}
	missing := func(x ashlar.Extent) bool {
		if x.Bytes == 0 {
			return false
		}
		first := x.Stripe(ch.Bucket.ID, ch.Key, 0)
		held, _ := a.countPieces(ctx, first)
		return held < int(first.Code.K)
	}
	sameSeal := bytes.Equal(own.Row.Encryption.GetSealed(), other.Row.Encryption.GetSealed())
	c := own.Clone()
	for i, x := range other.Extents {
		if x == c.Extents[i] || x.Bytes == 0 || !a.isFreed(ctx, c.Extents[i].Stripe(ch.Bucket.ID, ch.Key, 0)) || missing(x) {
			continue
		}
		// Another seal and another salt come from a rewrap and a conversion, or from another data key.
		part := other.Part(i)
		if !sameSeal && !bytes.Equal(part.Salts, own.Part(i).Salts) {
			if !slices.ContainsFunc(other.Extents, missing) {
				return other.Content, other.Row.Encryption
			}
			if !sameWrite(own, other) { // a part that cannot be decrypted would pass for intact
				continue
			}
		}
		c.SetPart(i, part)
	}
	return c, own.Row.Encryption
}

// sameWrite reports whether two rows of an encrypted version are known to come from one write, and so have one
// data key. A write chooses a random id. But a replica or an import has that of its source, and each history may
// have received it by itself. Then only a common salt tells.
func sameWrite(a, b keytxn.Version) bool {
	received := func(v keytxn.Version) bool { return v.Row.Replication.GetReplica() || v.Row.Replication.GetImported() }
	if !received(a) && !received(b) {
		return true
	}
	for i, x := range a.Extents {
		if x.Bytes > 0 && bytes.Equal(a.Part(i).Salts, b.Part(i).Salts) {
			return true
		}
	}
	return false
}

// isFreed reports whether a stripe cannot be read, and silent disks are not the reason: too many for its code,
// or most, say that they lack it. A disk that was away while it was freed may still have a piece.
func (a *Adopter) isFreed(ctx context.Context, s ashlar.Stripe) bool {
	held, lacking := a.countPieces(ctx, s)
	return held < int(s.Code.K) && (lacking > int(s.Code.M) || 2*lacking > s.Code.Pieces())
}

// sameContent reports whether two rows of a version have the same content in the same parts, as after a rewrite
// or a conversion.
func sameContent(a, b keytxn.Version) bool {
	if len(a.Extents) != len(b.Extents) || a.Row.Encryption.GetMode() != b.Row.Encryption.GetMode() {
		return false
	}
	for i, x := range a.Extents {
		if x.Part != b.Extents[i].Part || a.PartBytes(i) != b.PartBytes(i) {
			return false
		}
	}
	return bytes.Equal(a.Row.EtagMd5, b.Row.EtagMd5) && bytes.Equal(a.Sums, b.Sums)
}
