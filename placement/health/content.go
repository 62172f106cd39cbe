package health

// What the disks hold, and what more of the same costs.
//
// A byte of a whole stripe takes (k+m)/k raw bytes, one of a small object a byte for each copy, and the header of a
// tiny object's record outweighs its data. So free space is stated for the mix that a table has now.

import (
	"math"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

const (
	// footerEntry is what a piece takes in its segment besides its record.
	footerEntry = 64
	// A table's content stands for what is to come from sampleBytes on, or from 1/sampleShare of its disks if that
	// is less. Whole stripes make up the rest, so that a first few tiny objects say little.
	sampleBytes, sampleShare = 64 * ashlar.MiB, 100
	// journalPerPiece bounds the journal that is taken to grow with the objects. More of it is from deleted ones.
	journalPerPiece = 1024
)

// Held sums a disk's pieces of one erasure code in one table.
type Held struct {
	Table uint8
	Code  ashlar.Code
	// Journal: they are the metadata journal's.
	Journal bool
	Pieces  uint64
	// RecordBytes is their part of the bytes in use. StripeBytes has the length of the stripe for each piece.
	RecordBytes, StripeBytes uint64
}

// userBytes is the pieces' share of the objects that they belong to.
func (h Held) userBytes() float64 {
	if h.Journal {
		return 0
	}
	return float64(h.StripeBytes) / float64(h.Code.Pieces())
}

// reportsContent is false if all disks are empty, or their hosts run version 6.
func (f Facts) reportsContent() bool {
	for _, d := range f.Disks {
		if len(d.Content) > 0 {
			return true
		}
	}
	return false
}

// rawPerPieceByte is what the pieces on all disks take for each byte of their data.
func rawPerPieceByte(f Facts) float64 {
	var raw, data uint64
	for _, d := range f.Disks {
		for _, h := range d.Content {
			raw, data = raw+h.RecordBytes+h.Pieces*footerEntry, data+h.StripeBytes/uint64(max(h.Code.K, 1))
		}
	}
	return max(1, float64(raw)/float64(max(data, 1)))
}

// heldIn adds up what the live disks hold of a table. The last report of another one may be years old.
func heldIn(m *topology.Map, f Facts, table int) (sums []Held) {
	for n := range m.Disks {
		for _, h := range f.Disks[topology.DiskNum(n)].Content {
			if int(h.Table) != table || !m.Live(topology.DiskNum(n)) {
				continue
			}
			at := slices.IndexFunc(sums, func(s Held) bool { return s.Code == h.Code && s.Journal == h.Journal })
			if at < 0 {
				sums = append(sums, h)
				continue
			}
			sums[at].Pieces += h.Pieces
			sums[at].RecordBytes += h.RecordBytes
			sums[at].StripeBytes += h.StripeBytes
		}
	}
	return sums
}

// portion is a number of like stripes. Record is what each piece takes in a segment, and user the bytes of them all.
type portion struct {
	code                  ashlar.Code
	stripes, record, user float64
}

func (p portion) raw() float64 { return p.stripes * float64(p.code.Pieces()) * p.record }

// portions returns what it would take to write a table's content again, with the codes that it has now. It is nil
// if there are no objects.
func (r *rooms) portions(held []Held) (mix []portion) {
	s := r.m.Settings
	var pieces, raw, journalRaw float64
	for _, h := range held {
		if h.Journal {
			journalRaw += float64(h.RecordBytes)
			continue
		}
		stripe, code := float64(h.StripeBytes)/float64(h.Pieces), s.Large
		if h.Code != s.Large && (h.Code == s.Small || stripe <= float64(s.SmallMax)) {
			code = s.Small
		}
		overhead := max(0, float64(h.RecordBytes)/float64(h.Pieces)-stripe/float64(h.Code.K)) + footerEntry
		p := portion{code, float64(h.Pieces) / float64(h.Code.Pieces()), stripe/float64(code.K) + overhead, h.userBytes()}
		mix, pieces, raw = append(mix, p), pieces+float64(h.Pieces), raw+p.raw()
	}
	if mix == nil {
		return nil
	}
	for _, h := range held {
		if h.Journal {
			grows := min(1, pieces*journalPerPiece/journalRaw)
			mix = append(mix, portion{h.Code, grows * float64(h.Pieces) / float64(h.Code.Pieces()), float64(h.RecordBytes)/float64(h.Pieces) + footerEntry, 0})
		}
	}
	// There is always a trace of whole stripes, so that no disk of the table is without load.
	rest := max(min(sampleBytes, float64(r.rawBytes())/sampleShare)-raw, raw/1e6)
	whole := portion{code: s.Large, record: float64(r.record())}
	whole.stripes = rest / (whole.record * float64(s.Large.Pieces()))
	whole.user = whole.stripes * float64(r.piece) * float64(s.Large.K)
	return append(mix, whole)
}

// rawBytes is the capacity of the table's disks.
func (r *rooms) rawBytes() (sum uint64) {
	for n, member := range r.member {
		sum += uint64(one(member)) * r.m.Disks[n].Bytes
	}
	return sum
}

// weigh makes the load of each disk that of a table's content, and reports whether it has any.
func (r *rooms) weigh(held []Held) bool {
	if r.piece == 0 {
		return false
	}
	mix := r.portions(held)
	if mix == nil {
		return false
	}
	var user, raw float64
	for _, p := range mix {
		user, raw = user+p.user, raw+p.raw()
	}
	r.rawPerByte = raw / user
	clear(r.load)
	rawLoad := make([]float64, len(r.load))
	for _, p := range mix {
		r.hasSmall = r.hasSmall || p.user > 0 && p.code != r.m.Settings.Large
		share := p.stripes * float64(r.piece) * float64(r.m.Settings.Large.K) / user
		for n, slots := range slotsOf(r.m, p.code) {
			r.load[n] += float64(slots) * share * r.inWholeRecords(n, p.record)
			rawLoad[n] += float64(slots) * share * p.record / float64(r.piece)
		}
	}
	r.worth = make([]float64, len(r.load))
	for n, raw := range rawLoad {
		if raw > 0 {
			r.worth[n] = r.load[n] / raw
		}
	}
	return true
}

// inWholeRecords returns how many records of whole stripes a record displaces on a disk. None spans segments.
func (r *rooms) inWholeRecords(n int, record float64) float64 {
	segment, whole := float64(r.f.Disks[topology.DiskNum(n)].Room.SegmentBytes), float64(r.record())
	if segment < max(record, whole) {
		return record / whole
	}
	return math.Floor(segment/whole) / math.Floor(segment/record)
}

// slotsOf counts the pieces that each disk gets if every group gets one stripe of a code.
func slotsOf(m *topology.Map, code ashlar.Code) []int {
	slots := make([]int, len(m.Disks))
	for _, g := range m.Groups {
		for _, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
			slots[n]++
		}
	}
	return slots
}

// tableCapacity evaluates the disks of one table of a formed map. What other tables have on them counts as stored.
// The free space is what remains after the arriving bytes, and nil if it is not known.
func tableCapacity(m *topology.Map, f Facts, t *seats, table int, arriving []float64) (Capacity, *Room) {
	if m.Table(table).Large.K == 0 {
		return Capacity{}, nil
	}
	r := newRooms(m.View(table), f)
	r.arriving = arriving
	c, stored, unreported := Capacity{RawBytes: r.rawBytes()}, 0.0, uint64(0)
	for n, member := range r.member {
		d, own := f.Disks[topology.DiskNum(n)], member || len(m.Tables) == 0
		if t.has[n] == 0 && !m.Live(topology.DiskNum(n)) { // its pieces are elsewhere
			continue
		}
		for _, h := range d.Content {
			stored += float64(one(own || int(h.Table) == table)) * h.userBytes()
		}
		if own {
			c.UsedBytes += d.UsedBytes
			c.Pieces += d.Pieces
			unreported += uint64(one(len(d.Content) == 0)) * d.UsedBytes
		}
	}
	c.StoredBytes = uint64(math.Round(stored)) + storedBytes(r.m, table, unreported, f.Stored)
	r.weigh(heldIn(m, f, table))
	c.UsableBytes = r.usable()
	space := r.room(c.UsableBytes)
	switch {
	case space == nil:
	case stored > 0: // it may have cost more or less than what is to come
		c.UsableBytes = c.StoredBytes + space.IntactBytes() + space.ReclaimableBytes
	default: // short objects lie closer than whole stripes
		c.UsableBytes = max(c.UsableBytes, c.StoredBytes+space.IntactBytes())
	}
	return c, space
}

// UsableForContent returns how much of the content that STANDARD has now fits the empty disks of a formed map.
// It is false if there is none.
func UsableForContent(m *topology.Map, f Facts) (usableBytes uint64, known bool) {
	r := newRooms(m.View(0), f)
	known = r.weigh(heldIn(m, f, 0))
	return r.usable(), known
}
