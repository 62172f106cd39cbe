package mover

import (
	"context"
	"errors"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// hooked is a log that lets a test act at chosen moments.
type hooked struct {
	Log
	onDelete func()
	broken   error
	rejects  error // deletes
	damaged  bool  // the headers
}

func (h *hooked) Delete(ctx context.Context, key segment.Key) error {
	if f := h.onDelete; f != nil {
		h.onDelete = nil
		f()
	}
	if h.rejects != nil {
		return h.rejects
	}
	return h.Log.Delete(ctx, key)
}

func (h *hooked) Has(key segment.Key) bool { return h.broken == nil && h.Log.Has(key) }

func (h *hooked) Describe(ctx context.Context, key segment.Key) (segment.Record, error) {
	if h.broken != nil {
		return segment.Record{}, h.broken
	}
	if h.damaged {
		return segment.Record{}, ashlar.E("test", "", ashlar.Corrupt, nil)
	}
	return h.Log.Describe(ctx, key)
}

func (h *hooked) EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	if h.broken != nil {
		return h.broken
	}
	return h.Log.EachFrom(ctx, from, fn)
}

func (r *rig) hook(i int) *hooked {
	h := &hooked{Log: r.logs[i]}
	r.movers[i].Add(r.m.Disks[i].ID, h)
	return h
}

// visit lets one mover work on group 0.
func (r *rig) visit(i int) {
	v := r.movers[i]
	v.follow(r.t.Context(), v.cfg.Maps())
	v.due(time.Now().Add(2 * leftoverPause))
	v.visit(r.t.Context(), localGroup{r.m.Disks[i].ID, 0})
}

// giveBack returns position 0 of group 0 to disk 0, as filled.
func (r *rig) giveBack() {
	r.edit(func(m *topology.Map) { m.Groups[0].Disks[0], m.Groups[0].Moved, m.Groups[0].Fills = 0, m.Epoch, nil })
}

func (r *rig) wantACopyOfEach(ids []ashlar.StripeID) {
	r.t.Helper()
	for _, id := range ids {
		if len(r.where(id, 0)) == 0 {
			r.t.Fatalf("both copies of piece 0 of %v were deleted", id)
		}
	}
}

// copied stores stripes in group 0 and moves their first piece to disk 4. Disk 0 has yet to
// delete its copies.
func (r *rig) copied() (ids []ashlar.StripeID) {
	for n := range uint64(20) {
		if id := r.put(n, time.Now()); id.Group(1) == 0 {
			ids = append(ids, id)
		}
	}
	r.move(0, 0, 4)
	r.work()
	return ids
}

func TestPositionReturnsDuringDelete(t *testing.T) {
	r := newRig(t)
	h := r.hook(0)
	ids := r.copied()
	h.onDelete = func() {
		r.giveBack()
		r.visit(4)
	}
	r.visit(0)
	r.wantACopyOfEach(ids)
	r.work()
	for _, id := range ids {
		r.want("in the end", id, 0, 0)
	}
}

func TestCopyIsFoundAfterItsDeleteHasFailed(t *testing.T) {
	r := newRig(t)
	h := r.hook(0)
	ids := r.copied()
	h.rejects = ashlar.E("test", "", ashlar.Unavailable, errors.New("the device hangs"))
	r.visit(0)
	for _, id := range ids {
		r.want("after the failed delete", id, 0, 0, 4)
		has, err := r.stores[0].HasPieces(t.Context(), r.m.Disks[0].ID, []wire.PieceID{{Stripe: id}})
		if err != nil || !has[0] {
			t.Errorf("HasPieces denies a stored piece of %v: %v, %v", id, has, err)
		}
	}
}

func TestHostWithAnOldMapKeepsTheLastCopy(t *testing.T) {
	r := newRig(t)
	h := r.hook(0)
	ids := r.copied()
	old := r.m
	r.movers[0].cfg.Maps = func() *topology.Map { return old }
	h.onDelete = func() {
		r.giveBack()
		r.visit(4)
	}
	r.visit(0)
	r.wantACopyOfEach(ids)
}

func TestSecondMoveToADiskIsCopiedAgain(t *testing.T) {
	r := newRig(t)
	r.copied()
	r.giveBack()
	r.work()
	r.move(0, 0, 4)
	r.movers[0].follow(t.Context(), r.m)
	if got := r.movers[0].Moves().Filled; len(got) != 0 {
		t.Errorf("reported as filled before anything was copied: %v", got)
	}
}

func TestTargetThatWasSetBackIsCopiedAgain(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.move(0, 0, 4)
	r.visit(0)
	r.check(r.logs[4].Delete(t.Context(), segment.Key{Stripe: id}))
	r.edit(func(m *topology.Map) { m.Disks[4].Doubt = m.Epoch })
	if got := r.movers[0].Moves().Filled; len(got) != 0 {
		t.Errorf("still reported as filled: %v", got)
	}
	r.work()
	r.want("afterwards", id, 0, 0, 4)
}

func TestSourceFailsDuringCopy(t *testing.T) {
	r := newRig(t)
	h := r.hook(0)
	r.stripes(time.Now())
	r.move(0, 0, 4)
	var id ashlar.StripeID
	r.before = func(p wire.Piece) { id, h.broken = p.Stripe, errors.New("the log is closed") }
	r.visit(0)
	r.want("the new copy stays", id, 0, 0, 4)
	r.visit(0)
	if got := r.movers[0].Moves().Filled; len(got) != 0 {
		t.Errorf("reported as filled although the index cannot be read: %v", got)
	}
}

func TestOldPieceWithoutAHeaderGoesToTheOrphanSearch(t *testing.T) {
	for age, wanted := range map[time.Duration]bool{0: false, 2 * DefaultYoung: true} {
		r := newRig(t)
		r.hook(0).damaged = true
		r.stripes(time.Now().Add(-age))
		r.move(0, 0, 4)
		r.visit(0)
		if len(r.left) > 0 != wanted {
			t.Errorf("%d pieces of age %v", len(r.left), age)
		}
	}
}

func TestPauseStopsAVisit(t *testing.T) {
	r := newRig(t)
	r.stripes(time.Now())
	r.move(0, 0, 4)
	r.before = func(wire.Piece) { r.edit(func(m *topology.Map) { m.Settings.MovesPaused = true }) }
	r.visit(0)
	if n, filled := r.puts.Load(), r.movers[0].Moves().Filled; n != 1 || len(filled) != 0 {
		t.Errorf("%d pieces were copied, and %v is reported as filled", n, filled)
	}
}

func TestPieceThatArrivedLateIsFound(t *testing.T) {
	r := newRig(t)
	id := r.put(1, time.Now())
	r.work()
	group, _ := r.m.Group(id)
	other := r.m.Groups[1-group].Disks[0]
	key, data := segment.Key{Stripe: id}, []byte("stripe 0001")
	if err := r.logs[other].Append(t.Context(), &segment.Record{Key: key, Code: code, StripeBytes: uint32(len(data)), Data: data}); err != nil {
		t.Fatal(err)
	}
	r.work()
	if !r.logs[other].Has(key) {
		t.Fatal("the mover has walked the disk by itself")
	}
	r.movers[other].Seen(r.m.Disks[other].ID, segment.Info{Key: key, Code: code})
	r.work()
	if r.logs[other].Has(key) {
		t.Error("a copy that the mover was not told of stays")
	}
}

func TestTargetWithAnOldMapKeepsWhatItWasSent(t *testing.T) {
	r := newRig(t)
	id := r.stripes(time.Now())
	r.work()
	old := r.m
	r.movers[4].cfg.Maps = func() *topology.Map { return old }
	r.move(0, 0, 4)
	r.visit(0)
	r.visit(4)
	r.want("after the copy", id, 0, 0, 4)
}

func TestDrainedDiskIsEmptyOnlyAfterItsCopiesAreReleased(t *testing.T) {
	r := newRig(t)
	r.edit(func(m *topology.Map) { m.Disks[0].Drain = true })
	r.copied()
	if n, known := r.movers[0].Displaced(r.m.Disks[0].ID); known && n == 0 {
		t.Error("it is reported as empty before its copies are released")
	}
	r.work()
	if n, known := r.movers[0].Displaced(r.m.Disks[0].ID); !known || n != 0 {
		t.Errorf("in the end: %d bytes, known %t", n, known)
	}
}

// A piece on a handoff disk, whose upload has no row yet.
// A recovery can bring a row back at any moment after it has begun to keep the pieces.
func TestDrainMovesWhatARecoveryKeeps(t *testing.T) {
	for _, drainedFirst := range []bool{false, true} {
		r := newRig(t)
		id := r.stripes(time.Now().Add(-2 * DefaultYoung))
		r.gone[id] = true
		r.edit(func(m *topology.Map) { m.Disks[0].Drain = true })
		r.move(0, 0, 4)
		v, disk := r.movers[0], r.m.Disks[0].ID
		if drainedFirst {
			r.work()
			r.work()
			r.want("as an orphan", id, 0, 0)
			if n, known := v.Displaced(disk); !known || n != 0 {
				t.Fatalf("with only an orphan: %d bytes, known %t", n, known)
			}
		}
		r.edit(func(m *topology.Map) { m.Restore.Created, m.Restore.Adopted = topology.KeepAll, time.Now() })
		for _, when := range []string{"before", "after"} {
			if n, known := v.Displaced(disk); known && n == 0 {
				t.Errorf("drained first %t: the disk is reported as empty %s the mover follows the map", drainedFirst, when)
			}
			v.follow(t.Context(), r.m)
		}
		r.work()
		r.work()
		r.want("when it is kept", id, 0, 4)
	}
}

func TestOverlappingVisitsKeepThePiece(t *testing.T) {
	r := newRig(t)
	id := r.put(1, time.Now())
	r.gone[id] = true
	group, g := r.m.Group(id)
	handoff, home := g.Disks[0], r.m.Groups[1-group].Disks[0]
	r.edit(func(m *topology.Map) { m.Groups[group].Disks[0], m.Groups[group].Moved = home, m.Epoch })
	r.before = func(wire.Piece) {
		r.before = nil
		r.edit(func(m *topology.Map) { m.Double(m.Epoch) })
		r.work()
	}
	r.work()
	if r.before != nil {
		t.Fatalf("disk %d copied nothing", handoff)
	}
	r.work()
	r.want("in the end", id, 0, int(home))
}
