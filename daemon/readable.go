package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
)

const (
	// stripesPerLookup is the number of stripes whose pieces are looked up together, on disksPerLookup disks at a time.
	stripesPerLookup = 512
	disksPerLookup   = 64
	// lookupTimeout bounds the wait for one disk's index, and verifyTimeout that for verifyBytes of a piece.
	lookupTimeout = 2 * time.Second
	verifyTimeout = 10 * time.Second
	verifyBytes   = ashlar.MiB
)

// pieceLookup finds out whether stripes are readable. A piece counts if a disk confirms it at its
// position, or at the previous one during a move.
type pieceLookup struct {
	m    *topology.Map
	dial peer.Dial
	// handoffs says that a piece on any other disk counts too.
	handoffs bool
	// silent has the disks that did not respond. They are not asked again.
	silent []ashlar.DiskID
	buffer []byte
}

// depth says how closely survives looks at a key.
type depth int

const (
	// someIndexed looks for a sample of the stripes in the indexes, and allIndexed for all. Handoff disks
	// count: their pieces cannot move to a full disk before garbage is freed there.
	someIndexed depth = iota
	allIndexed
	// allReadable requires k good pieces of each stripe at their positions. It is for a suspected restore.
	allReadable
)

// survives reports whether the extents need none of their key's garbage. The other signs of a restore take
// seconds to arrive, so the disks are asked even if none is suspected.
func survives(ctx context.Context, m *topology.Map, dial peer.Dial, bucket ashlar.BucketID, key string, extents []ashlar.Extent, d depth) bool {
	if !m.Formed() {
		return false
	}
	l := pieceLookup{m: m, dial: dial, handoffs: d != allReadable}
	if d == someIndexed && l.indexed(ctx, sampleStripes(bucket, key, extents)) {
		return true
	}
	if d == allIndexed && everyBatch(ctx, bucket, key, extents, l.indexed) {
		return true
	}
	return everyBatch(ctx, bucket, key, extents, l.enough)
}

// everyBatch reports whether all stripes of the extents pass the check, which gets stripesPerLookup at a time.
func everyBatch(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent, check func(context.Context, []ashlar.Stripe) bool) bool {
	var batch []ashlar.Stripe
	for _, x := range extents {
		for s := range x.Stripes(bucket, key, 0, x.Bytes) {
			batch = append(batch, s)
			if len(batch) < stripesPerLookup {
				continue
			}
			if !check(ctx, batch) {
				return false
			}
			batch = batch[:0]
		}
	}
	return check(ctx, batch)
}

// indexed reports whether the indexes are free of what a restore leaves behind: a stripe with too few
// pieces, or without one that an online disk should have. It runs before every delete of garbage, so it
// reads no piece.
func (l *pieceLookup) indexed(ctx context.Context, stripes []ashlar.Stripe) bool {
	holders := l.find(ctx, stripes)
	for _, s := range stripes {
		found := 0
		for i := range s.Code.Pieces() {
			if len(holders[wire.PieceID{Stripe: s.ID, Index: uint8(i)}]) > 0 {
				found++
			} else if l.askedEverywhere(s.ID, i) {
				return false
			}
		}
		if found < int(s.Code.K) {
			return false
		}
	}
	return true
}

// sampleStripes returns all stripes of the extents, or at most stripesPerLookup at even distances.
func sampleStripes(bucket ashlar.BucketID, key string, extents []ashlar.Extent) (sample []ashlar.Stripe) {
	step := (totalStripes(extents) + stripesPerLookup - 1) / stripesPerLookup
	var n uint64 // within x
	for _, x := range extents {
		for ; n < stripeCount(x); n += step {
			sample = append(sample, x.Stripe(bucket, key, uint32(n)))
		}
		n -= stripeCount(x)
	}
	return sample
}

func totalStripes(extents []ashlar.Extent) (total uint64) {
	for _, x := range extents {
		total += stripeCount(x)
	}
	return total
}

func stripeCount(x ashlar.Extent) uint64 {
	if x.StripeBytes == 0 {
		return 0
	}
	return (x.Bytes + uint64(x.StripeBytes) - 1) / uint64(x.StripeBytes)
}

// askedEverywhere reports whether every disk that may hold a piece has responded.
func (l *pieceLookup) askedEverywhere(id ashlar.StripeID, i int) bool {
	places := locate.Piece(l.m, id, i)
	return !places.Away && !slices.ContainsFunc(places.Live, func(at topology.Seat) bool { return slices.Contains(l.silent, at.Disk) })
}

// enough reads the stripes that lack a piece, because an index also lists a piece whose damage nobody has
// noticed. A restore has taken nothing from the others, so they are as safe as at any other time.
func (l *pieceLookup) enough(ctx context.Context, stripes []ashlar.Stripe) bool {
	holders := l.find(ctx, stripes)
	var incomplete []ashlar.Stripe
	for _, s := range stripes {
		n := 0
		for i := range s.Code.Pieces() {
			if len(holders[wire.PieceID{Stripe: s.ID, Index: uint8(i)}]) > 0 {
				n++
			}
		}
		if n < int(s.Code.K) {
			return false
		}
		if n < s.Code.Pieces() {
			incomplete = append(incomplete, s)
		}
	}
	for _, s := range incomplete {
		if !l.verify(ctx, s, holders) {
			return false
		}
	}
	return true
}

// find returns the disks whose indexes list each piece.
func (l *pieceLookup) find(ctx context.Context, stripes []ashlar.Stripe) map[wire.PieceID][]topology.Seat {
	var queries []peer.Query[struct{}]
	for _, s := range stripes {
		for i := range s.Code.Pieces() {
			for _, at := range locate.Piece(l.m, s.ID, i).Live {
				if !slices.Contains(l.silent, at.Disk) {
					queries = append(queries, peer.Query[struct{}]{PieceID: wire.PieceID{Stripe: s.ID, Index: uint8(i)}, At: at})
				}
			}
		}
	}
	holders := map[wire.PieceID][]topology.Seat{}
	silent := peer.Ask(ctx, l.dial, disksPerLookup, lookupTimeout, queries, func(q peer.Query[struct{}], has bool) {
		if has {
			holders[q.PieceID] = append(holders[q.PieceID], q.At)
		}
	})
	l.silent = append(l.silent, silent...)
	if l.handoffs {
		l.findHandoffs(ctx, stripes, holders)
	}
	return holders
}

// findHandoffs asks all online disks for the pieces that their own disks lack, and adds them to holders.
func (l *pieceLookup) findHandoffs(ctx context.Context, stripes []ashlar.Stripe, holders map[wire.PieceID][]topology.Seat) {
	var ids []wire.PieceID
	for _, s := range stripes {
		for i := range s.Code.Pieces() {
			if id := (wire.PieceID{Stripe: s.ID, Index: uint8(i)}); len(holders[id]) == 0 && l.askedEverywhere(s.ID, i) {
				ids = append(ids, id)
			}
		}
	}
	if len(ids) == 0 {
		return
	}
	var mu sync.Mutex
	parallel.Each(disksPerLookup, slices.All(l.m.Disks), func(n int, _ topology.Disk) {
		at := locate.Disk(l.m, topology.DiskNum(n))
		if !at.Live || slices.Contains(l.silent, at.Disk) {
			return
		}
		has, err := peer.Has(ctx, l.dial, at, lookupTimeout, ids...)
		if err != nil || len(has) != len(ids) {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for i, id := range ids {
			if has[i] {
				holders[id] = append(holders[id], at)
			}
		}
	})
}

// verify reports whether k pieces of a stripe can be read. It enters suspected areas only if the other pieces are too few.
func (l *pieceLookup) verify(ctx context.Context, s ashlar.Stripe, holders map[wire.PieceID][]topology.Seat) bool {
	needed, size := int(s.Code.K), ec.LayoutOf(s).PieceBytes()
	var intact, corrupt [ashlar.PiecesMax]bool
	for pass, ctx := range sparingFirst(ctx, l.m) {
		for i := 0; i < s.Code.Pieces() && needed > 0; i++ {
			if intact[i] || pass > 0 && !corrupt[i] {
				continue
			}
			id := wire.PieceID{Stripe: s.ID, Index: uint8(i)}
			intact[i] = slices.ContainsFunc(holders[id], func(at topology.Seat) bool {
				err := l.read(ctx, at, id, size)
				corrupt[i] = corrupt[i] || ashlar.Is(err, ashlar.Corrupt)
				return err == nil
			})
			if intact[i] {
				needed--
			}
		}
	}
	return needed == 0
}

// read reads a piece to its end, which verifies its checksums.
func (l *pieceLookup) read(ctx context.Context, at topology.Seat, id wire.PieceID, size int) error {
	for off := 0; off < size; off += verifyBytes {
		n := min(size-off, verifyBytes)
		l.buffer = slices.Grow(l.buffer[:0], n)[:n]
		r := wire.PieceRange{PieceID: id, Disk: at.Disk, Epoch: l.m.Epoch, Off: uint32(off)}
		if err := peer.Get(ctx, l.dial, at.Host, verifyTimeout, r, l.buffer); err != nil {
			return err
		}
	}
	return nil
}
