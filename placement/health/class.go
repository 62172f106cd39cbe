package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// Stored is what a data check has found of one erasure code in one table.
type Stored struct {
	Table uint8       `json:"table"`
	Code  ashlar.Code `json:"code"`
	// Stripes and Bytes are those of objects and parts.
	Stripes uint64 `json:"stripes"`
	Bytes   uint64 `json:"bytes"`
	// Others are the stripes of the trash, of the journal and of uploads, and orphans.
	Others uint64 `json:"others"`
}

// ClassStatus is the state of a storage class. Fields are only ever added.
type ClassStatus struct {
	topology.Class
	// Reads is as in Status, for the objects of this class.
	Reads Survival `json:"survives_reads"`
	// PiecesSurviveDisks is as in Status, for the objects of this class. Only the leader's metrics use it.
	PiecesSurviveDisks int `json:"-"`
	// WholeSurvivesDrives is that figure when nothing is missing. It is nil unless disks share a drive.
	WholeSurvivesDrives *int `json:"-"`
	// UsableBytes and Room are as in Status. Classes on the same disks compete for them. SmallRoom
	// is for small objects that have their own placement groups.
	UsableBytes uint64 `json:"usable_bytes"`
	Room        *Room  `json:"room,omitempty"`
	SmallRoom   *Room  `json:"small_room,omitempty"`
	// Capacity and SmallCapacity are those of the same disks, with what other classes have on them.
	Capacity      Capacity  `json:"capacity"`
	SmallCapacity *Capacity `json:"small_capacity,omitempty"`
	// Codes are all that its stripes may have.
	Codes []ClassCode `json:"codes"`
	// Counted is when the data check began that has counted them; zero if none has.
	Counted time.Time `json:"counted,omitzero"`
}

// ClassCode is what a class stores with one erasure code.
type ClassCode struct {
	Code ashlar.Code `json:"code"`
	// Former: new stripes do not get it.
	Former  bool   `json:"former,omitempty"`
	Stripes uint64 `json:"stripes"`
	Bytes   uint64 `json:"bytes"`
}

// StoredBytes is the sum over the codes.
func (c ClassStatus) StoredBytes() (sum uint64) {
	for _, code := range c.Codes {
		sum += code.Bytes
	}
	return sum
}

// Tolerated returns what stripes of a code survive in the groups of a map if nothing is offline.
func Tolerated(m *topology.Map, code ashlar.Code) Survival {
	worst := Survival{int(code.M), int(code.M), int(code.M)}
	for _, g := range m.Groups {
		var s spread
		for i, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
			if m.Host(m.Disks[n].Host) != nil {
				s.on(m, n, i)
			}
		}
		worst = worst.Worst(s.survives(int(code.M)))
	}
	return worst
}

// PieceBytes returns the longest piece that fits a segment.
func (d DiskRoom) PieceBytes() uint64 {
	return (d.SegmentBytes - min(d.SegmentBytes, recordHead)) / (recordSums + 1) * recordSums
}

// judgeClasses fills in Classes from what each table survives, and what its pieces alone do. Status.Room becomes the
// free space of STANDARD, or that of another table if that is full or nearly full, and fuller.
func (st *Status) judgeClasses(m *topology.Map, f Facts, positions *seats, reads, pieces []Survival) {
	arriving := positions.arriving(m, f)
	for _, class := range m.Classes() {
		c := ClassStatus{Class: class, Reads: reads[class.Table].Worst(reads[class.SmallTable]), Counted: f.Check.Counted}
		c.PiecesSurviveDisks = min(pieces[class.Table].Disks, pieces[class.SmallTable].Disks)
		if f.RepairSurvives != nil { // hosts do not say of which class those stripes are
			c.Reads = c.Reads.Worst(*f.RepairSurvives)
			c.PiecesSurviveDisks = min(c.PiecesSurviveDisks, f.RepairSurvives.Disks)
		}
		for _, t := range slices.Compact([]uint8{class.Table, class.SmallTable}) {
			disks, space := tableCapacity(m, f, positions, int(t), arriving)
			if t == 0 {
				st.Capacity.StoredBytes, st.Capacity.UsableBytes, st.Room = disks.StoredBytes, disks.UsableBytes, space
			}
			if t == class.Table {
				c.UsableBytes, c.Capacity, c.Room = disks.UsableBytes, disks, space
			} else {
				c.SmallCapacity, c.SmallRoom = &disks, space
			}
			if space != nil && m.TableCount() > 1 {
				space.Class = class.Name
				if space.alarming() > st.Room.alarming() {
					st.Room = space
				}
			}
			c.addCodes(m, t, f.Stored)
		}
		st.Classes = append(st.Classes, c)
	}
}

// alarming ranks the free space of a table by how urgently it needs action; 0 needs none.
func (r *Room) alarming() int {
	switch {
	case r != nil && r.GroupsFull > 0, r.tooSmall():
		return 100 + r.GroupsFull
	case r.near():
		return r.UsedPercent
	}
	return 0
}

// alarmingCapacities returns the free space of each class that needs action, the most urgent first. Classes with the same
// media share their disks, so the fullest stands for them all.
func (st *Status) alarmingCapacities() (alarming []*Room) {
	classes := slices.Clone(st.Classes)
	slices.SortStableFunc(classes, func(a, b ClassStatus) int { return b.fullest().alarming() - a.fullest().alarming() })
	listed := map[[2]topology.Medium]bool{}
	for _, c := range classes {
		media := [2]topology.Medium{c.Medium, c.SmallMedium}
		if c.fullest().alarming() > 0 && !listed[media] {
			listed[media] = true
			alarming = append(alarming, c.fullest())
		}
	}
	return alarming
}

// brief is the free space and the fill, for the line of a class.
func (r *Room) brief() string {
	return fmt.Sprintf("%s free%s, %d %% full", Size(r.IntactBytes()), r.inRawBytes(), r.UsedPercent)
}

// fullest returns the free space of the table that needs action first.
func (c ClassStatus) fullest() *Room {
	if c.SmallRoom.alarming() > c.Room.alarming() {
		return c.SmallRoom
	}
	return c.Room
}

// inClass names the class that r is about, for a message, if there are several.
func (r *Room) inClass() string {
	if r.Class == "" {
		return ""
	}
	return " in class " + r.Class
}

func (c *ClassStatus) addCodes(m *topology.Map, t uint8, stored []Stored) {
	for _, code := range m.Table(int(t)).Codes() {
		i := slices.IndexFunc(c.Codes, func(x ClassCode) bool { return x.Code == code })
		if i < 0 {
			i, c.Codes = len(c.Codes), append(c.Codes, ClassCode{Code: code, Former: code != c.Large && code != c.Small})
		}
		for _, x := range stored {
			if x.Table == t && x.Code == code {
				c.Codes[i].Stripes += x.Stripes
				c.Codes[i].Bytes += x.Bytes
			}
		}
	}
}

// FormerCodes lists the codes that stored stripes may still have, or is empty.
func (c ClassStatus) FormerCodes() string {
	var names []string
	for _, code := range c.Codes {
		if code.Former {
			names = append(names, code.Code.String())
		}
	}
	return strings.Join(names, ", ")
}

// classLines returns a line for each class, unless there is only STANDARD with its current codes.
func (st Status) classLines() (lines []Line) {
	for _, c := range st.Classes {
		former := c.FormerCodes()
		if len(st.Classes) == 1 && former == "" && c.Medium == topology.MediumAny && c.SmallMedium == c.Medium {
			break
		}
		text := fmt.Sprintf("%s: %v on %v, small objects %v on %v; survives %s", c.Name, c.Large, c.Medium, c.Small, c.SmallMedium, st.survives(c.Reads))
		if c.Reads.Disks < 0 {
			text = c.Name + ": some objects cannot be read"
		}
		if c.Room != nil {
			text += "; " + c.Room.brief()
		}
		if c.SmallRoom != nil {
			text += "; for small objects " + c.SmallRoom.brief()
		}
		if former != "" {
			text += "; older stripes may have " + former
		}
		lines = append(lines, Line{"Class", text})
	}
	return lines
}
