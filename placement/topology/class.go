package topology

// Storage classes.
//
// Map.Groups consists of tables of equal length. STANDARD has table 0. Every other class has one
// of its own, and a class gets a second one for small objects when these get another medium.
// Tables are never removed or given to another class, because the ids of stripes name them.
//
// An erasure code changes in place. A stripe lies on a prefix of its group, so groups are as wide
// as the widest code that the table may hold: the current ones, and the former ones of which the
// data check still finds stripes.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ashlar"
)

// Standard is the class that every cluster has.
const Standard = "STANDARD"

// TablesMax bounds the tables of a map.
const TablesMax = 64

// Medium is a kind of disk.
type Medium uint8

// The media. The numbers are sent between services, so only append.
const (
	MediumAny Medium = iota // of a disk: its host has not said
	MediumSSD
	MediumHDD
)

var mediumNames = [...]string{"any", "ssd", "hdd"}

func (m Medium) String() string { return mediumNames[min(m, MediumHDD)] }

// MarshalText prints the medium as String does.
func (m Medium) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (m *Medium) UnmarshalText(b []byte) error {
	i := slices.Index(mediumNames[:], strings.ToLower(string(b)))
	if i < 0 {
		return fmt.Errorf("medium %q: want ssd, hdd or any", b)
	}
	*m = Medium(i)
	return nil
}

// Accepts reports whether a table of this medium may use a disk of another.
func (m Medium) Accepts(disk Medium) bool { return m == MediumAny || m == disk }

// Table describes one range of Map.Groups.
type Table struct {
	Class string
	// ForSmall: it holds only the small objects of its class, and Large equals Small.
	ForSmall bool
	Medium   Medium
	// These are as in Settings, which has those of table 0.
	Large, Small          ashlar.Code
	SmallMax, StripeBytes uint32
	// Former are other codes that its stripes may have.
	Former []Former
}

// Former is an erasure code that new stripes do not get.
type Former struct {
	Code ashlar.Code
	// Since is the epoch from which that holds.
	Since ashlar.Epoch
}

// Codes returns every code that stripes of the table may have, the current ones first.
func (t Table) Codes() []ashlar.Code {
	codes := slices.Compact([]ashlar.Code{t.Large, t.Small})
	for _, f := range t.Former {
		codes = append(codes, f.Code)
	}
	return codes
}

// Width is the number of disks that each group of the table needs.
func (t Table) Width() int {
	width := max(t.Large.Pieces(), t.Small.Pieces())
	for _, f := range t.Former {
		width = max(width, f.Code.Pieces())
	}
	return width
}

// PieceBytes is about the length of the longest piece of a new stripe.
func (t Table) PieceBytes() uint32 {
	return max(t.StripeBytes/uint32(t.Large.K), min(t.SmallMax, t.StripeBytes)/uint32(t.Small.K))
}

// JournalCopies is the code of the metadata journal's short stripes, which are in table 0. They
// survive as many lost disks as the better of its two codes.
func (s Settings) JournalCopies() ashlar.Code { return ashlar.Code{K: 1, M: max(s.Large.M, s.Small.M)} }

// TableCount returns the number of tables.
func (m *Map) TableCount() int { return max(1, len(m.Tables)) }

// Table returns a table. Its Former must not be changed.
func (m *Map) Table(t int) Table {
	if t > 0 {
		return m.Tables[t]
	}
	s := m.Settings
	first := Table{Class: Standard, Large: s.Large, Small: s.Small, SmallMax: s.SmallMax, StripeBytes: s.StripeBytes}
	if len(m.Tables) > 0 {
		first.Medium, first.Former = m.Tables[0].Medium, m.Tables[0].Former
	}
	return first
}

// SetTable replaces a table, or adds one if t is TableCount. The caller sees to its groups.
func (m *Map) SetTable(t int, to Table) {
	if len(m.Tables) == 0 {
		m.Tables = []Table{{}}
	}
	if t == len(m.Tables) {
		m.Tables = append(m.Tables, Table{})
	}
	if t == 0 {
		s := &m.Settings
		s.Large, s.Small, s.SmallMax, s.StripeBytes = to.Large, to.Small, to.SmallMax, to.StripeBytes
		to = Table{Medium: to.Medium, Former: to.Former}
	}
	m.Tables[t] = to
	if len(m.Tables) == 1 && to.Medium == MediumAny && len(to.Former) == 0 {
		m.Tables = nil
	}
}

// TableLen returns the number of groups in each table.
func (m *Map) TableLen() int { return len(m.Groups) / m.TableCount() }

// TableOf returns the table that a group belongs to.
func (m *Map) TableOf(g ashlar.GroupID) int { return int(g) / max(m.TableLen(), 1) }

// View returns the map as if it had only one table. The two share their memory.
func (m *Map) View(t int) *Map {
	if m.TableCount() == 1 {
		return m
	}
	v, n := *m, m.TableLen()
	v.Groups, v.Tables = m.Groups[t*n:(t+1)*n:(t+1)*n], nil
	v.SetTable(0, m.Table(t))
	return &v
}

// Class is a storage class: where and how new objects are stored.
type Class struct {
	Name        string      `json:"name"`
	Medium      Medium      `json:"medium"`
	SmallMedium Medium      `json:"small_medium"`
	Large       ashlar.Code `json:"code"`
	Small       ashlar.Code `json:"small_code"`
	SmallMax    uint32      `json:"small_max_bytes"`
	StripeBytes uint32      `json:"stripe_bytes"`
	// SmallTable is for extents that consist of one small stripe, Table for the others.
	Table      uint8 `json:"-"`
	SmallTable uint8 `json:"-"`
}

// Classes returns all classes in the order of their creation, STANDARD first.
func (m *Map) Classes() (all []Class) {
	for t := range m.TableCount() {
		if table := m.Table(t); !table.ForSmall {
			c, _ := m.Class(table.Class)
			all = append(all, c)
		}
	}
	return all
}

// Class returns the class of a name. For an empty one that is STANDARD, and also, with false, for
// one that is not defined.
func (m *Map) Class(name string) (c Class, defined bool) {
	name = cmp.Or(name, Standard)
	for t := range m.TableCount() {
		switch table := m.Table(t); {
		case table.Class != name:
		case table.ForSmall:
			c.SmallMedium, c.SmallTable = table.Medium, uint8(t)
		default:
			c = Class{
				Name: name, Medium: table.Medium, SmallMedium: table.Medium, Large: table.Large, Small: table.Small,
				SmallMax: table.SmallMax, StripeBytes: table.StripeBytes, Table: uint8(t), SmallTable: uint8(t),
			}
		}
	}
	if defined = c.Name != ""; !defined {
		c, _ = m.Class(Standard)
	}
	return c, defined
}

// TableFor returns the table for an extent, by its own limits.
func (c Class) TableFor(e ashlar.Extent) uint8 {
	if e.Bytes <= uint64(e.SmallMax) && e.Bytes < uint64(e.StripeBytes) {
		return c.SmallTable
	}
	return c.Table
}

// Holds reports whether an extent has the table and the codes that the class would give it now.
// Stripe sizes do not count.
func (c Class) Holds(e ashlar.Extent) bool {
	if e.Bytes == 0 || e.StripeBytes == 0 {
		return true
	}
	for _, n := range [2]uint64{0, (e.Bytes - 1) / uint64(e.StripeBytes)} {
		s, want := e.Stripe(ashlar.BucketID{}, "", uint32(n)), c.Large
		if s.Bytes <= e.SmallMax {
			want = c.Small
		}
		if s.Code != want {
			return false
		}
	}
	return e.Table == c.TableFor(e)
}

// Fits reports whether the map has a position for every piece of a stripe.
func (m *Map) Fits(s ashlar.Stripe) bool {
	_, g := m.Group(s.ID)
	return int(s.ID.Table()) < m.TableCount() && s.Code.Pieces() <= len(g.Disks)
}
