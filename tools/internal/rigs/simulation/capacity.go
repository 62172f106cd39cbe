package simulation

import (
	"cmp"
	"fmt"
	"slices"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// capacityMargin is by how much the figures of the status may differ from the model's.
const capacityMargin = 0.15

// contentAt is the content of a disk in one of its states.
type contentAt struct {
	sequence uint64
	used     int64
	held     []health.Held
}

// content is what the heartbeat says of the disk's pieces.
func (d *disk) content() []health.Held {
	if d.counted.sequence == d.sequence && d.counted.used == d.used {
		return d.counted.held
	}
	var all []health.Held
	for _, r := range d.pieces {
		kind := health.Held{Table: r.Stripe.Table(), Code: r.Code, Journal: r.Stripe.IsJournal()}
		at := slices.IndexFunc(all, func(h health.Held) bool { return compareKinds(h, kind) == 0 })
		if at < 0 {
			at, all = len(all), append(all, kind)
		}
		all[at].Pieces++
		all[at].RecordBytes += uint64(space(r))
		all[at].StripeBytes += uint64(r.StripeBytes)
	}
	slices.SortFunc(all, compareKinds)
	d.counted = contentAt{d.sequence, d.used, all}
	return all
}

func compareKinds(a, b health.Held) int {
	if a.Journal != b.Journal {
		return map[bool]int{true: 1, false: -1}[a.Journal]
	}
	return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Code.K, b.Code.K), cmp.Compare(a.Code.M, b.Code.M))
}

// doubtFreeSpace requires that the free space of each class fits the disks, at what the bytes of its stripes cost now.
func (w *world) doubtFreeSpace(m *topology.Map, st *health.Status) (all []doubt) {
	if st.Verdict != health.Healthy && st.Verdict != health.IsNearFull {
		return nil
	}
	var free, size int64
	for _, d := range w.disks {
		if d.serves() {
			free, size = free+max(0, d.capacity(w.diskBytes)-d.used), size+w.diskBytes
		}
	}
	for _, c := range st.Classes {
		for table, promised := range map[uint8]*health.Room{c.SmallTable: c.SmallRoom, c.Table: c.Room} {
			user, raw := w.costOf(m, table)
			if promised == nil || promised.DisksFull > 0 || raw < float64(size)/100 { // too little to stand for what is to come
				continue
			}
			if fits := float64(free) * user / raw; float64(promised.IntactBytes()) > fits*(1+capacityMargin) {
				all = append(all, doubt{HonestStatus, fmt.Sprint("free space of table ", table), searchLag, func() string {
					return fmt.Sprintf("status says that %d bytes are free in class %s, but only %.0f fit", promised.IntactBytes(), c.Name, fits)
				}})
			}
		}
	}
	return all
}

// costOf returns the user bytes of a table's pieces, and the space that they take. Both are 0 if new
// stripes would get another erasure code.
func (w *world) costOf(m *topology.Map, table uint8) (user, raw float64) {
	if int(table) >= m.TableCount() { // the status is newer than the map
		return 0, 0
	}
	t := m.Table(int(table))
	for _, d := range w.disks {
		if !d.serves() {
			continue
		}
		for _, h := range d.content() {
			if h.Table != table || h.Journal {
				continue
			}
			if h.Code != t.Large && h.Code != t.Small {
				return 0, 0
			}
			user, raw = user+float64(h.StripeBytes)/float64(h.Code.Pieces()), raw+float64(h.RecordBytes)
		}
	}
	return user, raw
}
