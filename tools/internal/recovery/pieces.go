package recovery

// Whether content is readable, lost, or only offline.

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/locate"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
)

const (
	// stripesPerLookup are looked up together, on disksPerLookup disks at a time.
	stripesPerLookup = 512
	disksPerLookup   = 64
	pieceReadMax     = time.Minute
)

// lookup is what the indexes of the disks say about some pieces.
type lookup struct {
	holders map[wire.PieceID][]topology.Seat
	// doubted pieces may be on a disk that has not responded.
	doubted map[wire.PieceID]bool
}

func piecesOf(s ashlar.Stripe) (ids []wire.PieceID) {
	for i := range uint8(s.Code.Pieces()) {
		ids = append(ids, wire.PieceID{Stripe: s.ID, Index: i})
	}
	return ids
}

// lookUp asks the disks that the cluster map names for the pieces of some stripes.
func (r *Run) lookUp(ctx context.Context, stripes []ashlar.Stripe) lookup {
	m := r.Place.Map()
	l := lookup{map[wire.PieceID][]topology.Seat{}, map[wire.PieceID]bool{}}
	questions := map[topology.Seat][]wire.PieceID{}
	for _, s := range stripes {
		for i, id := range piecesOf(s) {
			l.doubted[id] = mayBeOffline(m, s.ID, i)
			for _, disk := range locate.Piece(m, s.ID, i).Live {
				questions[disk] = append(questions[disk], id)
			}
		}
	}
	r.askIndexes(ctx, l, questions)
	return l
}

// mayBeOffline reports whether the cluster map has piece i of a stripe on a disk that may return.
func mayBeOffline(m *topology.Map, s ashlar.StripeID, i int) bool {
	_, group := m.Group(s)
	if i >= len(group.Disks) || mayReturn(m, group.Disks[i]) {
		return true
	}
	fill := group.Fill(i)
	return fill != nil && mayReturn(m, fill.From)
}

// mayReturn reports whether a disk serves no reads, and no operator has replaced it or declared its host lost.
// It is not enough that it was marked out, which happens by itself.
func mayReturn(m *topology.Map, n topology.DiskNum) bool {
	if int(n) >= len(m.Disks) || m.Readable(n) {
		return false
	}
	host := m.Host(m.Disks[n].Host)
	return host != nil && !host.Lost
}

func anyDiskMayReturn(m *topology.Map) bool {
	for n := range topology.DiskNum(len(m.Disks)) {
		if mayReturn(m, n) {
			return true
		}
	}
	return false
}

// lookEverywhere asks all disks for the pieces of some stripes, because any may be a handoff disk.
func (r *Run) lookEverywhere(ctx context.Context, l lookup, stripes ...ashlar.Stripe) {
	m := r.Place.Map()
	var ids []wire.PieceID
	for _, s := range stripes {
		ids = append(ids, piecesOf(s)...)
	}
	questions := map[topology.Seat][]wire.PieceID{}
	for n := range topology.DiskNum(len(m.Disks)) {
		if m.Readable(n) && ids != nil {
			questions[locate.Disk(m, n)] = ids
		}
	}
	r.askIndexes(ctx, l, questions)
}

func (r *Run) askIndexes(ctx context.Context, l lookup, questions map[topology.Seat][]wire.PieceID) {
	var mu sync.Mutex
	parallel.Each(disksPerLookup, maps.All(questions), func(disk topology.Seat, ids []wire.PieceID) {
		has, err := r.hasPieces(ctx, disk, ids...)
		mu.Lock()
		defer mu.Unlock()
		for i, id := range ids {
			if err != nil || len(has) != len(ids) {
				l.doubted[id] = true
			} else if has[i] && !slices.Contains(l.holders[id], disk) {
				l.holders[id] = append(l.holders[id], disk)
			}
		}
	})
}

// suffices reports whether the indexes list k pieces of a stripe.
func (l lookup) suffices(s ashlar.Stripe) bool {
	listed := slices.DeleteFunc(piecesOf(s), func(id wire.PieceID) bool { return len(l.holders[id]) == 0 })
	return len(listed) >= int(s.Code.K)
}

// verify reads the pieces of a stripe until enough are good: an index also lists those that are damaged.
func (r *Run) verify(ctx context.Context, l lookup, s ashlar.Stripe) (readable, lost bool) {
	buffer := make([]byte, ec.LayoutOf(s).PieceBytes())
	return evaluateStripe(s, func(id wire.PieceID) (isGood, isDoubted bool) {
		isDoubted = l.doubted[id]
		for _, disk := range l.holders[id] {
			err := r.readPiece(ctx, disk, id, buffer)
			isGood = isGood || err == nil
			isDoubted = isDoubted || !absent(err)
		}
		return isGood, isDoubted
	})
}

// evaluateStripe needs k good pieces. The first pieces of a short stripe suffice too, because its other data
// pieces hold only padding, and a GET does without them. Nor is a stripe lost if repair can rebuild it with those.
func evaluateStripe(s ashlar.Stripe, check func(wire.PieceID) (isGood, isDoubted bool)) (readable, lost bool) {
	good, possible := 0, 0
	k, withContent := int(s.Code.K), len(client.ProbeOffsets(s))
	for i, id := range piecesOf(s) {
		isGood, isDoubted := check(id)
		isPadding := i >= withContent && i < k
		if isGood {
			good++
		}
		if isGood || isDoubted || isPadding {
			possible++
		}
		if good == k || i == withContent-1 && good == withContent {
			return true, false
		}
	}
	return false, possible < k
}

func (r *Run) readPiece(ctx context.Context, disk topology.Seat, id wire.PieceID, into []byte) error {
	host, err := r.Hosts.Pieces(disk.Host)
	if err != nil {
		return ashlar.E("recover", "", ashlar.Unavailable, err)
	}
	ctx, cancel := context.WithTimeout(ctx, pieceReadMax)
	defer cancel()
	return host.GetPiece(ctx, wire.PieceRange{PieceID: id, Disk: disk.Disk, Epoch: r.Place.Map().Epoch}, into)
}

// examiner gives a store.Reverter its evidence.
type examiner struct{ *Run }

// Examine calls nothing lost while a host is offline and not marked out: it may have any piece on a handoff disk.
func (e examiner) Examine(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) (readable, lost bool) {
	readable = true
	for _, x := range extents {
		for stripes := range slices.Chunk(slices.Collect(x.Stripes(bucket, key, 0, x.Bytes)), stripesPerLookup) {
			l := e.lookUp(ctx, stripes)
			for _, s := range stripes {
				if good, _ := e.verify(ctx, l, s); good {
					continue
				}
				e.lookEverywhere(ctx, l, s)
				good, gone := e.verify(ctx, l, s)
				if gone || ctx.Err() != nil {
					return false, gone && len(hostsDown(e.Place.Map())) == 0
				}
				readable = readable && good
			}
		}
	}
	return readable, false
}

func (e examiner) Opens(ctx context.Context, row meta.Row) bool {
	keys := newKeyCheck(e.Keyring)
	keys.see(ctx, row)
	return len(keys.failed) == 0
}

// hostsThatMayReturn names the hosts that are offline, and that no operator has declared lost.
func hostsThatMayReturn(m *topology.Map) (names []string) {
	for _, h := range m.Hosts {
		if h.State != topology.HostUp && !h.Lost {
			names = append(names, h.Name)
		}
	}
	return names
}

// hostsDown names the hosts that are offline, and not marked out.
func hostsDown(m *topology.Map) (names []string) {
	for _, h := range m.Hosts {
		if h.State != topology.HostUp && h.State != topology.HostOut {
			names = append(names, h.Name)
		}
	}
	return names
}
