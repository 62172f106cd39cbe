package mover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/piece"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/race/racetest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

const hosts = 6

var code = ashlar.Code{K: 1, M: 2}

// rig is six hosts of one real log each, every one with its mover, and two groups of
// three of them.
type rig struct {
	t       testing.TB
	m       *topology.Map
	logs    [hosts]*segment.Log
	stores  [hosts]*piece.Store
	movers  [hosts]*Mover
	offline [hosts]bool
	gone    map[ashlar.StripeID]bool // no row refers to it any more
	puts    atomic.Int64
	mu      sync.Mutex       // held while before is called
	before  func(wire.Piece) // called before a host takes a piece
	reject  error            // of every put
	left    []rollcall.Held
}

func newRig(t testing.TB) *rig {
	r := &rig{t: t, gone: map[ashlar.StripeID]bool{}}
	r.m = &topology.Map{
		Epoch: 1, Shards: []topology.Shard{{}}, Settings: topology.Settings{Large: code, Small: code, GroupBits: 1},
		Groups: []topology.Group{{Moved: 1, Disks: []topology.DiskNum{0, 1, 2}}, {Moved: 1, Disks: []topology.DiskNum{3, 4, 5}}},
	}
	for i := range hosts {
		r.m.Hosts = append(r.m.Hosts, topology.Host{ID: ashlar.HostID(i + 1)})
		r.m.Disks = append(r.m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i + 1)}, Host: ashlar.HostID(i + 1), Name: fmt.Sprint("d", i)})
		log, err := segment.Open(t.Context(), simdev.New(64*ashlar.MiB, 4096, uint64(i)), segment.Options{
			Disk: r.m.Disks[i].ID, IndexDir: "index", IndexFS: vfs.NewMem(), SegmentBytes: 4 * ashlar.MiB, Unused: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { log.Close() })
		r.logs[i], r.stores[i] = log, piece.NewStore(func() *topology.Map { return r.m })
		r.stores[i].Add(r.m.Disks[i].ID, log)
		r.boot(i)
	}
	return r
}

func (r *rig) boot(i int) {
	r.movers[i] = New(Config{
		Maps: func() *topology.Map { return r.m }, Dial: r.dial, Memory: buffer.NewPool().Share(ashlar.MiB), Young: time.Hour,
		Refers:   func(_ context.Context, id ashlar.StripeID, _ ashlar.Owner) (bool, error) { return !r.gone[id], nil },
		Leftover: func(_ context.Context, all []rollcall.Held) { r.left = append(r.left, all...) },
	})
	r.movers[i].Add(r.m.Disks[i].ID, r.logs[i])
	r.stores[i].Stored, r.stores[i].Releasing = r.movers[i].Stored, r.movers[i].Releasing
}

type seen struct {
	wire.Pieces
	r *rig
	i int
}

func (s seen) PutPiece(ctx context.Context, p *wire.Piece) error {
	s.r.puts.Add(1)
	if s.r.reject != nil {
		return s.r.reject
	}
	s.r.mu.Lock()
	if s.r.before != nil {
		s.r.before(*p)
	}
	s.r.mu.Unlock()
	return s.Pieces.PutPiece(ctx, p)
}

func (r *rig) dial(h ashlar.HostID) (wire.Pieces, error) {
	if r.offline[h-1] {
		return nil, errors.New("no response")
	}
	return seen{r.stores[h-1], r, int(h - 1)}, nil
}

func (r *rig) edit(f func(*topology.Map)) {
	m := r.m.Clone()
	m.Epoch++
	f(m)
	r.m = m
}

// move gives a position to another disk, as the quorum does.
func (r *rig) move(group, position int, to topology.DiskNum) {
	r.edit(func(m *topology.Map) {
		g := &m.Groups[group]
		f := topology.Fill{Position: uint8(position), From: g.Disks[position], Since: m.Epoch}
		if was := g.Fill(position); was != nil {
			f.From = was.From
		}
		g.Fills = slices.DeleteFunc(g.Fills, func(f topology.Fill) bool { return int(f.Position) == position })
		g.Fills = append(g.Fills, f)
		g.Disks[position], g.Moved = to, m.Epoch
	})
}

// work lets every mover do what is due, and the quorum what the hosts say.
func (r *rig) work() {
	for i, v := range r.movers {
		if r.offline[i] {
			continue
		}
		v.follow(r.t.Context(), r.m)
		for _, p := range v.due(time.Now().Add(2 * leftoverPause)) {
			v.visit(r.t.Context(), p)
		}
	}
	var filled []health.Filled
	for i, v := range r.movers {
		if !r.offline[i] {
			filled = append(filled, v.Moves().Filled...)
		}
	}
	if len(filled) == 0 {
		return
	}
	r.edit(func(m *topology.Map) {
		for _, f := range filled {
			g := &m.Groups[f.Group]
			g.Fills = slices.DeleteFunc(g.Fills, func(x topology.Fill) bool { return x.Position == f.Position && x.Since == f.Since })
		}
	})
}

// put stores a stripe of a group on the disks of its positions.
func (r *rig) put(n uint64, written time.Time) ashlar.StripeID {
	id := ashlar.NewStripeID(ashlar.BucketID{1}, fmt.Sprint(n), 0, 0, ashlar.WriteID(n))
	data := []byte(fmt.Sprintf("stripe %04d", n))
	for i := range code.Pieces() {
		at := r.m.Seat(id, i)
		group, _ := r.m.Group(id)
		err := r.stores[at.Host-1].PutPiece(r.t.Context(), &wire.Piece{
			PieceID: wire.PieceID{Stripe: id, Index: uint8(i)}, Disk: at.Disk, Epoch: r.m.Epoch, Group: group, Code: code,
			StripeBytes: uint32(len(data)), Owner: ashlar.Owner{Key: "k"}, Written: written, Data: data, Sum: ec.Sum(0, data),
		})
		if err != nil {
			r.t.Fatal(err)
		}
	}
	return id
}

// delete does what a coordinator does: the previous disk first, then the position.
func (r *rig) delete(id ashlar.StripeID) {
	r.gone[id] = true
	for i := range code.Pieces() {
		if b, filling := r.m.Before(id, i); filling && !r.offline[b.Host-1] {
			r.check(r.logs[b.Host-1].Delete(r.t.Context(), segment.Key{Stripe: id, Piece: uint8(i)}))
		}
		r.check(r.logs[r.m.Seat(id, i).Host-1].Delete(r.t.Context(), segment.Key{Stripe: id, Piece: uint8(i)}))
	}
}

func (r *rig) check(err error) {
	if err != nil {
		r.t.Helper()
		r.t.Fatal(err)
	}
}

// where lists the disks that have a piece.
func (r *rig) where(id ashlar.StripeID, i int) (on []int) {
	for d, log := range r.logs {
		if log.Has(segment.Key{Stripe: id, Piece: uint8(i)}) {
			on = append(on, d)
		}
	}
	return on
}

func (r *rig) want(when string, id ashlar.StripeID, i int, on ...int) {
	r.t.Helper()
	if got := r.where(id, i); !slices.Equal(got, on) {
		r.t.Fatalf("%s: piece %d is on %v, want %v", when, i, got, on)
	}
}

// stripes puts some of both groups and returns one of group 0.
func (r *rig) stripes(written time.Time) (one ashlar.StripeID) {
	for n := range uint64(20) {
		if id := r.put(n, written); id.Group(1) == 0 {
			one = id
		}
	}
	return one
}

// TestPositionMoves copies first, lets the map follow, and frees last.
func TestPositionMoves(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.work()
	r.want("at first", id, 0, 0)
	r.move(0, 0, 4)
	held := r.m
	r.work() // copies, and the quorum hears of it
	r.want("when it was copied", id, 0, 0, 4)
	if len(held.Groups[0].Fills) != 1 || len(r.m.Groups[0].Fills) != 0 {
		t.Fatalf("the position is not filled: %+v", r.m.Groups[0])
	}
	copied := r.puts.Load()
	r.work()
	r.want("after the map said so", id, 0, 4)
	r.want("another piece", id, 1, 1)
	if r.puts.Load() != copied {
		t.Errorf("%d pieces were copied again", r.puts.Load()-copied)
	}
	if left := r.movers[0].Moves(); left.Left != 0 || left.Stalled != "" || left.Done == 0 {
		t.Errorf("the mover says %+v", left)
	}
}

// A placement quorum that was restored from a snapshot sends a later epoch with fewer disks.
func TestMapLosesADisk(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	older := r.m
	r.edit(func(m *topology.Map) { m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{hosts + 1}, Host: 1}) })
	r.move(0, 0, hosts)
	r.work()
	r.edit(func(m *topology.Map) { m.Disks, m.Groups = older.Disks, older.Groups })
	r.work()
	r.want("under the older map", id, 0, 0)
}

// TestGroupsDoubleWhilePositionsMove: what is known of a group says nothing of the one that has
// its number after the groups were doubled.
func TestGroupsDoubleWhilePositionsMove(t *testing.T) {
	r := newRig(t)
	r.edit(func(m *topology.Map) { m.Groups[1].Disks = slices.Clone(m.Groups[0].Disks) })
	r.stripes(time.Now())
	r.work()
	r.move(0, 0, 4)
	r.move(1, 0, 4)
	v, one := r.movers[0], localGroup{r.m.Disks[0].ID, 1}
	v.follow(t.Context(), r.m)
	v.due(time.Now())
	v.visit(t.Context(), one)
	if got := v.Moves().Filled; len(got) != 1 || got[0].Group != 1 {
		t.Fatalf("one of two positions is filled, the mover says %+v", got)
	}
	r.edit(func(m *topology.Map) { m.Double(m.Epoch) }) // group 1 is half of what was group 0
	if got := v.Moves().Filled; len(got) != 0 {
		t.Errorf("with the new map the mover says %+v before it looked", got)
	}
	v.visit(t.Context(), one) // began with the map of before
	if got := v.Moves().Filled; len(got) != 0 {
		t.Errorf("with the new map the mover says %+v before it looked", got)
	}
	r.work()
	r.work()
	for g := range r.m.Groups {
		if len(r.m.Groups[g].Fills) > 0 {
			t.Errorf("group %d is not filled: %+v", g, r.m.Groups[g])
		}
	}
}

// TestDeletedWhileItMoves deletes a piece when its copy is on the way: after the delete was
// at the position, and before the copy is.
func TestDeletedWhileItMoves(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.move(0, 0, 4)
	r.before = func(p wire.Piece) {
		if p.Stripe == id {
			r.before = nil
			r.delete(id)
		}
	}
	r.work()
	r.work()
	for i := range code.Pieces() {
		r.want("deleted", id, i)
	}
}

// TestDiskThatIsBack has its positions given to others that were filled without it: what they
// have is read and freed, and nothing is copied; what was deleted meanwhile stays so.
func TestDiskThatIsBack(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now().Add(-2 * time.Hour))
	other := r.put(99, time.Now().Add(-2*time.Hour))
	for n := uint64(100); other.Group(1) != 0; n++ {
		other = r.put(n, time.Now().Add(-2*time.Hour))
	}
	r.move(0, 0, 4)
	r.work()
	kept := r.m.Clone()
	r.offline[0] = true // it did not see the last map, and frees nothing
	r.delete(other)
	r.offline[0] = false
	copied := r.puts.Load()
	r.boot(0)
	r.m = kept
	r.work()
	r.want("back", id, 0, 4)
	if r.puts.Load() != copied {
		t.Errorf("%d pieces were copied again", r.puts.Load()-copied)
	}
	r.want("deleted meanwhile", other, 0, 0)
	if len(r.left) != 1 || r.left[0].Stripe != other {
		t.Fatalf("left over: %v", r.left)
	}
	r.check(r.movers[0].Free(t.Context(), other, code))
	r.want("when the search for orphans has decided", other, 0)
}

// TestPositionIsOffline keeps a piece until its disk responds, and says what it waits for.
func TestPositionIsOffline(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.move(0, 0, 4)
	r.edit(func(m *topology.Map) { m.Disks[4].State = topology.DiskFailed })
	r.work()
	r.want("its successor is offline", id, 0, 0)
	if got := r.movers[0].Moves(); got.Stalled != "d4 is not up" || got.Left == 0 || len(got.Filled) != 0 {
		t.Errorf("the mover says %+v", got)
	}
	r.edit(func(m *topology.Map) { m.Disks[4].State = topology.DiskUp; m.Settings.MovesPaused = true })
	r.work()
	r.want("paused", id, 0, 0)
	r.boot(0) // it has not looked yet, and may not
	r.work()
	if n, known := r.movers[0].Displaced(r.m.Disks[0].ID); known {
		t.Errorf("while paused the disk is said to have %d bytes that belong elsewhere", n)
	}
	r.edit(func(m *topology.Map) { m.Settings.MovesPaused = false })
	r.work()
	r.work()
	r.want("in the end", id, 0, 4)
	if n, known := r.movers[0].Displaced(r.m.Disks[0].ID); !known || n != 0 {
		t.Errorf("in the end the disk has %d bytes that belong elsewhere, known: %v", n, known)
	}
}

// TestSuccessorIsFull keeps everything where it is, says why, and continues when there is free space.
func TestSuccessorIsFull(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.move(0, 0, 4)
	r.reject = ashlar.E("segment: append", "d4", ashlar.Full, nil)
	r.work()
	r.want("full", id, 0, 0)
	if got := r.movers[0].Moves(); !strings.Contains(got.Stalled, "full") || got.Left == 0 || got.Done != 0 {
		t.Errorf("the mover says %+v", got)
	}
	r.reject = nil
	r.work()
	r.work()
	r.want("in the end", id, 0, 4)
}

// TestRandomWalk moves positions, deletes, stops and starts hosts in any order. No stripe is
// ever without a piece where readers look, and in the end each piece is only at its position.
func TestRandomWalk(t *testing.T) {
	for seed := range racetest.Scaled[uint64](4, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			w := &walk{rig: newRig(t), rand: rand.New(rand.NewPCG(seed, 0))}
			for i := range 400 {
				if i == 200 {
					w.edit(func(m *topology.Map) { m.Double(m.Epoch) })
				}
				w.step()
				w.readable()
			}
			w.heal()
		})
	}
}

type walk struct {
	*rig
	rand       *rand.Rand
	live, dead []ashlar.StripeID
	next       uint64
}

func (w *walk) step() {
	host, allOnline := w.rand.IntN(hosts), !slices.Contains(w.offline[:], true)
	switch w.rand.IntN(8) {
	case 0, 1:
		if allOnline {
			w.live = append(w.live, w.put(w.next, time.Now().Add(-2*time.Hour)))
			w.next++
		}
	case 2:
		if allOnline && len(w.live) > 0 {
			i := w.rand.IntN(len(w.live))
			w.delete(w.live[i])
			w.dead = append(w.dead, w.live[i])
			w.live = slices.Delete(w.live, i, i+1)
		}
	case 3:
		g, p := w.rand.IntN(len(w.m.Groups)), w.rand.IntN(3)
		if to := topology.DiskNum(host); !slices.Contains(w.m.Groups[g].Disks, to) && w.m.Groups[g].Fill(p) == nil {
			w.move(g, p, to)
		}
	case 4:
		w.offline[host] = true
	case 5:
		w.offline[host] = false
		w.boot(host)
	default:
		w.work()
	}
}

// readable demands that every piece of what was not deleted is where readers look.
func (w *walk) readable() {
	for _, id := range w.live {
		for i := range code.Pieces() {
			on := w.where(id, i)
			before, filling := w.m.Before(id, i)
			if !slices.Contains(on, int(w.m.Seat(id, i).Host-1)) && !(filling && slices.Contains(on, int(before.Host-1))) {
				w.t.Fatalf("stripe %v: piece %d is on %v, where no reader looks", id, i, on)
			}
		}
	}
}

// heal brings everybody back, lets the movers end their work, and looks at every disk.
func (w *walk) heal() {
	w.offline = [hosts]bool{}
	for range 4 {
		w.edit(func(*topology.Map) {})
		w.work()
	}
	for _, left := range w.left {
		if !w.gone[left.Stripe] {
			w.t.Errorf("stripe %v has a row and counts as left over", left.Stripe)
		}
		w.check(w.movers[left.Disk[0]-1].Free(w.t.Context(), left.Stripe, code))
	}
	for _, id := range w.live {
		for i := range code.Pieces() {
			w.want("in the end", id, i, int(w.m.Seat(id, i).Host-1))
		}
	}
	for _, id := range w.dead {
		for i := range code.Pieces() {
			w.want("deleted", id, i)
		}
	}
}
