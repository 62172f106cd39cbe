package simulation

// The model of free space. It reads the pieces on the disks and the positions in the map, and no report.
//
// What fits is a range. The least ends with the first full disk, repeats the journal with the objects, and wastes
// the end of each segment. The most uses every byte, and every handoff disk. All of it needs world.mu.

import (
	"fmt"
	"math"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// capacityMargin is by how much the figures of the status may differ from the model's.
	capacityMargin = 0.15
	// pathFreeCompared and pathFreeInMove count the comparisons of a table's figures.
	pathFreeCompared = "free space that is compared"
	pathFreeInMove   = "free space that is compared during a move"
)

// bounds are the least and the most that a figure can be.
type bounds struct{ least, most float64 }

func (b bounds) widened() bounds {
	return bounds{b.least * (1 - capacityMargin), b.most * (1 + capacityMargin)}
}

// freeSpace is what the model says of a table.
type freeSpace struct{ userBytes, rawPerByte, usedPercent bounds }

// doubtFreeSpace compares every figure of free space with the model, from both sides.
func (w *world) doubtFreeSpace(m *topology.Map, st *health.Status) (all []doubt) {
	if st.Epoch != m.Epoch || !m.Formed() || !w.mapIsTrue(m) {
		return nil
	}
	arriving, models := w.arriving(m), map[uint8]freeSpace{}
	compare := func(of string, table uint8, free *health.Room, capacity *health.Capacity) {
		if free == nil {
			if st.Verdict == health.Healthy {
				all = append(all, doubt{HonestStatus, of, searchLag, func() string { return "status is HEALTHY without the free space of " + of }})
			}
			return
		}
		if _, known := models[table]; !known {
			models[table] = w.freeSpace(m, table, arriving)
			w.count(map[bool]string{false: pathFreeCompared, true: pathFreeInMove}[m.Filling()], nil)
		}
		all = append(all, models[table].doubt(of, free, capacity)...)
	}
	shown := uint8(0) // the cluster's line is about another table if that is nearly full
	for _, c := range st.Classes {
		class, _ := m.Class(c.Name) // the status does not name the tables
		compare("class "+c.Name, class.Table, c.Room, &c.Capacity)
		if class.SmallTable != class.Table {
			compare("small objects of class "+c.Name, class.SmallTable, c.SmallRoom, c.SmallCapacity)
		}
		if st.Room != nil && st.Room.Class == c.Name {
			shown = class.Table
			if c.SmallRoom != nil && *c.SmallRoom == *st.Room {
				shown = class.SmallTable
			}
		}
	}
	capacity := &st.Capacity
	if shown != 0 {
		capacity = nil
	}
	compare("the cluster", shown, st.Room, capacity)
	return all
}

// doubt compares the figures of one line of the status.
func (f freeSpace) doubt(of string, free *health.Room, capacity *health.Capacity) (all []doubt) {
	compare := func(name string, shown float64, want bounds) {
		if shown < math.Floor(want.least) || shown > math.Ceil(want.most) {
			all = append(all, doubt{HonestStatus, name + of, reportLag, func() string {
				return fmt.Sprintf("status says that the %s of %s are %.0f, and the model between %.0f and %.0f: %+v", name, of, shown, want.least, want.most, *free)
			}})
		}
	}
	user, cost, intact := f.userBytes.widened(), f.rawPerByte.widened(), float64(free.IntactBytes())
	compare("free bytes", intact, user)
	compare("writable bytes", float64(free.WritableBytes), user)
	compare("free bytes after compaction", float64(free.WritableBytes+free.ReclaimableBytes), user)
	compare("free raw bytes", float64(free.RawBytes), bounds{intact * cost.least, intact * cost.most})
	compare("percent used", float64(free.UsedPercent), bounds{f.usedPercent.least - 100*capacityMargin, f.usedPercent.most + 100*capacityMargin})
	if capacity != nil && capacity.StoredBytes > 0 {
		compare("usable bytes beyond the stored ones", float64(capacity.UsableBytes)-float64(capacity.StoredBytes), user)
	}
	return all
}

// mapIsTrue reports whether the live disks of the map are those that accept writes, and their reports arrive.
func (w *world) mapIsTrue(m *topology.Map) bool {
	for n, known := range m.Disks {
		if d := w.diskWith(known); m.Live(topology.DiskNum(n)) && (!d.responds() || d.readOnly > 0) {
			return false
		}
	}
	return w.connected()
}

// freeSpace returns what a table can still take of the content that it has.
func (w *world) freeSpace(m *topology.Map, table uint8, arriving []bounds) freeSpace {
	view := m.View(int(table))
	mix := w.mixOf(view, table)
	cheap, costly := mix.perDisk(view, false), mix.perDisk(view, true)
	size := float64(w.shape.segmentSize())
	packed := 1 - mix.largest/size
	first, firstEmpty, most := math.Inf(1), math.Inf(1), slices.Repeat([]float64{math.Inf(1)}, len(m.Disks))
	var f freeSpace
	var allFree, allCheap float64
	f.userBytes.least = math.Inf(1)
	for n, known := range m.Disks {
		d := w.diskWith(known)
		capacity := float64(d.capacity(w.diskBytes))
		f.rawPerByte.least, f.rawPerByte.most = f.rawPerByte.least+cheap[n], f.rawPerByte.most+costly[n]
		if cheap[n] > 0 {
			firstEmpty = min(firstEmpty, capacity/cheap[n])
		}
		if !m.Live(topology.DiskNum(n)) {
			continue
		}
		free := max(0, capacity-float64(d.used))
		if d.crammed > 0 || d.filled > 0 {
			free = 0
		}
		allFree, allCheap = allFree+max(0, free-arriving[n].least), allCheap+cheap[n]
		if cheap[n] > 0 {
			most[n] = max(0, free-arriving[n].least) / cheap[n]
			first = min(first, max(0, capacity-(capacity-free+arriving[n].most)/packed)/cheap[n])
			f.userBytes.least = min(f.userBytes.least, max(0, math.Floor(free/size)*size*packed-arriving[n].most)/costly[n])
		}
	}
	f.userBytes.most = min(allFree/allCheap, untilAGroupIsFull(view, most))
	// More than firstEmpty fits while the disk that would be full first is offline.
	f.usedPercent = bounds{100 * max(0, 1-f.userBytes.most/firstEmpty), 100 * max(0, 1-first/firstEmpty)}
	return f
}

// untilAGroupIsFull returns the user bytes at which a group lacks a quorum or a handoff disk. Each disk is full
// at its own amount.
func untilAGroupIsFull(view *topology.Map, fullAt []float64) float64 {
	live, least, code := 0, math.Inf(1), view.Settings.Large
	for n := range view.Disks {
		if view.Live(topology.DiskNum(n)) {
			live++
		}
	}
	for _, g := range view.Groups {
		var own []float64
		for _, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
			if view.Live(n) {
				own = append(own, fullAt[n])
			}
		}
		slices.Sort(own)
		if spare := min(len(own)-promisedPieces(wire.AckQuorum, code), live-len(own)); spare >= 0 {
			least = min(least, own[spare])
		}
	}
	return least
}

// mix is what it takes to write a table's content again, with the erasure codes that it has now.
type mix struct {
	userBytes float64
	// objects and journal are the raw bytes at each index of a group, and largest those of one piece.
	objects, journal [ashlar.PiecesMax]float64
	largest          float64
}

// add counts stripes of a length, and returns their raw bytes.
func (x *mix) add(s topology.Settings, stripes float64, length uint32) float64 {
	code := s.Large
	if length <= s.SmallMax {
		code = s.Small
	}
	piece := float64(ec.NewLayout(code, int(length)).PieceBytes() + recordOverhead)
	for i := range code.Pieces() {
		x.objects[i] += stripes * piece
	}
	x.userBytes, x.largest = x.userBytes+stripes*float64(length), max(x.largest, piece)
	return stripes * piece * float64(code.Pieces())
}

func (w *world) mixOf(view *topology.Map, table uint8) (x mix) {
	var raw, capacity float64
	for n, known := range view.Disks {
		d := w.diskWith(known)
		if slices.ContainsFunc(view.Groups, func(g topology.Group) bool { return slices.Contains(g.Disks, topology.DiskNum(n)) }) {
			capacity += float64(known.Bytes)
		}
		for _, r := range d.pieces {
			switch {
			case r.Stripe.Table() != table || !view.Live(topology.DiskNum(n)):
			case r.Stripe.IsJournal():
				x.journal[r.Piece] += float64(space(r))
			default:
				raw += x.add(view.Settings, 1/float64(r.Code.Pieces()), r.StripeBytes)
			}
		}
	}
	// The manual says that large objects stand in until a class has 1 % of its disks.
	s := view.Settings
	whole := (float64(s.StripeBytes)/float64(s.Large.K) + recordOverhead) * float64(s.Large.Pieces())
	s.SmallMax = 0
	x.add(s, max(0, capacity/100-raw)/whole, s.StripeBytes)
	return x
}

// perDisk returns the raw bytes that each disk gets for one user byte.
func (x *mix) perDisk(view *topology.Map, withJournal bool) []float64 {
	all := make([]float64, len(view.Disks))
	for _, g := range view.Groups {
		for i, n := range g.Disks {
			raw := x.objects[i]
			if withJournal {
				raw += x.journal[i]
			}
			all[n] += raw / x.userBytes / float64(len(view.Groups))
		}
	}
	return all
}

// arriving returns the raw bytes that rebuilds and moves have yet to write to each disk. Until the hosts have
// counted the pieces, one position stands for another, so each may be like the smallest or the largest of its table.
func (w *world) arriving(m *topology.Map) []bounds {
	all := make([]bounds, len(m.Disks))
	if !m.Filling() {
		return all
	}
	stripes, sizes := map[ashlar.StripeID]*segment.Record{}, make([][ashlar.PiecesMax]float64, len(m.Groups))
	for _, d := range w.disks {
		for _, r := range d.pieces {
			stripes[r.Stripe] = r
		}
	}
	lacking, found := slices.Clone(sizes), w.locate((*disk).responds)
	for id, r := range stripes {
		g, group := m.Group(id)
		for i, n := range group.Disks[:min(r.Code.Pieces(), len(group.Disks))] {
			sizes[g][i] += float64(space(r))
			sources := found[w.model.stripes[id]]
			canArrive := sources != nil && (len(sources[i]) > 0 || sources.pieces() >= int(r.Code.K))
			if canArrive && w.diskWith(m.Disks[n]).pieces[segment.Key{Stripe: id, Piece: uint8(i)}] == nil {
				lacking[g][i] += float64(space(r))
			}
		}
	}
	for g, group := range m.Groups {
		for _, fill := range group.Fills {
			b, first := bounds{least: lacking[g][fill.Position]}, g-g%m.TableLen()
			for _, other := range sizes[first : first+m.TableLen()] {
				b = bounds{min(b.least, other[fill.Position]), max(b.most, other[0])}
			}
			to := &all[group.Disks[fill.Position]]
			to.least, to.most = to.least+b.least, to.most+b.most
		}
	}
	return all
}
