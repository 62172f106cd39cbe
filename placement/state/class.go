package state

// The operator's commands about storage classes. topology/class.go has the design.

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// ClassChange creates or changes a storage class. What is zero stays as it is; in a new class it
// is as in STANDARD, but for the medium, which is any, and SmallMax, which suits the medium.
type ClassChange struct {
	Name   string `json:"name"`
	Create bool   `json:"create,omitempty"`
	// SmallMedium follows Medium until it is set to another one.
	Medium      *topology.Medium `json:"medium,omitempty"`
	SmallMedium *topology.Medium `json:"small_medium,omitempty"`
	Large       ashlar.Code      `json:"code,omitzero"`
	Small       ashlar.Code      `json:"small_code,omitzero"`
	SmallMax    uint32           `json:"small_max_bytes,omitempty"`
	StripeBytes uint32           `json:"stripe_bytes,omitempty"`
	// AcceptLess allows a code or medium that tolerates fewer failures than the one before, or none.
	AcceptLess bool `json:"accept_less,omitempty"`
}

const (
	// The shortest stripe lets an extent of 64 GiB stay within ashlar.TableStripesMax.
	stripeBytesMin = 64 * ashlar.KiB
	stripeBytesMax = 64 * ashlar.MiB
	// encodedBytesMax bounds a stripe with its parity, so that it fits the default memory of a host.
	encodedBytesMax = 160 * ashlar.MiB
	// pieceBytesMax is the longest piece that a disk stores.
	pieceBytesMax = 32 * ashlar.MiB
)

var className = regexp.MustCompile(`^[A-Z][A-Z0-9_]{0,31}$`)

func rejectClass(kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("placement: set class", "", kind, fmt.Errorf(format, args...))
}

// String lists what the change sets.
func (c ClassChange) String() string {
	var said []string
	say := func(set bool, name string, value any) {
		if set {
			said = append(said, fmt.Sprint(name, " ", value))
		}
	}
	say(c.Medium != nil, "medium", c.Medium)
	say(c.SmallMedium != nil, "small-medium", c.SmallMedium)
	say(c.Large.K > 0, "code", c.Large)
	say(c.Small.K > 0, "small-code", c.Small)
	say(c.SmallMax > 0, "small-max", c.SmallMax)
	say(c.StripeBytes > 0, "stripe-size", c.StripeBytes)
	return cmp.Or(strings.Join(said, ", "), "the defaults")
}

// applied returns a class with the change.
func (c ClassChange) applied(to topology.Class) topology.Class {
	to.Name, to.Large, to.Small = c.Name, cmp.Or(c.Large, to.Large), cmp.Or(c.Small, to.Small)
	to.SmallMax, to.StripeBytes = cmp.Or(c.SmallMax, to.SmallMax), cmp.Or(c.StripeBytes, to.StripeBytes)
	if c.Medium != nil {
		if to.SmallMedium == to.Medium {
			to.SmallMedium = *c.Medium
		}
		to.Medium = *c.Medium
	}
	if c.SmallMedium != nil {
		to.SmallMedium = *c.SmallMedium
	}
	return to
}

// SetClass carries a change out, or nothing of it. Fits may reject the resulting map. Repeating
// it is no error. Errors: Invalid (the change makes no sense), Denied (not in this cluster).
func (s *Machine) SetClass(c ClassChange, fits func(*topology.Map) error) error {
	m := s.Map()
	was, defined := m.Class(c.Name)
	switch {
	case !m.Formed():
		return rejectClass(ashlar.Denied, "the cluster is not formed yet: `ashlar status` says what it waits for")
	case !className.MatchString(c.Name):
		return rejectClass(ashlar.Invalid, "class name %q: want up to 32 capital letters, digits and underscores, beginning with a letter", c.Name)
	case !defined && !c.Create:
		return rejectClass(ashlar.Invalid, "there is no class %s: see `ashlar class list`", c.Name)
	case !defined:
		was.Medium, was.SmallMedium, was.Table, was.SmallTable = topology.MediumAny, topology.MediumAny, uint8(m.TableCount()), uint8(m.TableCount())
	}
	want, defaultLimit := c.applied(was), !defined && c.SmallMax == 0
	if defaultLimit {
		want.SmallMax = inheritedSmallMax(want)
	}
	switch {
	case defined && want == was:
		return nil
	case s.awaitsRecovery():
		return rejectClass(ashlar.Denied, "%w", errOutdated)
	case defined && c.Create:
		return rejectClass(ashlar.Denied, "class %s exists: change it with `ashlar class set`", c.Name)
	case want.StripeBytes != was.StripeBytes && (want.StripeBytes < stripeBytesMin || want.StripeBytes > stripeBytesMax):
		return rejectClass(ashlar.Invalid, "a stripe size of %d bytes is out of range: want 64KiB to 64MiB", want.StripeBytes)
	case encodedBytes(want) > max(encodedBytesMax, encodedBytes(was)):
		return rejectClass(ashlar.Invalid, "a stripe would need %s of memory with its parity, at most 160MiB: set a smaller --stripe-size or --small-max", health.Size(encodedBytes(want)))
	}
	next := m.Clone()
	for _, t := range tablesOf(next, want) {
		if err := s.setTable(next, t.number, t.Table, c.AcceptLess); err != nil {
			return err
		}
	}
	if defaultLimit && want.Medium == topology.MediumSSD && want.SmallMedium == topology.MediumSSD {
		lowerSmallMax(next, int(want.Table))
	}
	if err := fits(next); err != nil {
		return err
	}
	*s.edit(), s.check.counted = *next, s.ticked
	return nil
}

// encodedBytes is the memory for the longest stripe of a class. Copies share theirs.
func encodedBytes(c topology.Class) uint64 {
	of := func(code ashlar.Code, bytes uint32) uint64 {
		if code.K == 1 {
			return uint64(bytes)
		}
		return uint64(bytes) / uint64(code.K) * uint64(code.Pieces())
	}
	return max(of(c.Large, c.StripeBytes), of(c.Small, min(c.SmallMax, c.StripeBytes)))
}

type numberedTable struct {
	number int
	topology.Table
}

// tablesOf returns the tables that a class needs. New ones are numbered after those of the map.
func tablesOf(m *topology.Map, c topology.Class) []numberedTable {
	all := []numberedTable{{int(c.Table), topology.Table{
		Class: c.Name, Medium: c.Medium, Large: c.Large, Small: c.Small, SmallMax: c.SmallMax, StripeBytes: c.StripeBytes,
	}}}
	small, longest := int(c.SmallTable), min(c.SmallMax, c.StripeBytes)
	if c.SmallTable == c.Table {
		if c.SmallMedium == c.Medium {
			return all
		}
		small = max(m.TableCount(), int(c.Table)+1)
	}
	return append(all, numberedTable{small, topology.Table{
		Class: c.Name, ForSmall: true, Medium: c.SmallMedium, Large: c.Small, Small: c.Small, SmallMax: longest, StripeBytes: longest,
	}})
}

// setTable adds or changes a table of a map that nobody else has.
func (s *Machine) setTable(m *topology.Map, t int, to topology.Table, acceptLess bool) error {
	exists := t < m.TableCount()
	var was topology.Table
	if exists {
		was = m.Table(t)
		to.Former = formerCodes(was, to, s.nextEpoch())
	}
	if reflect.DeepEqual(was, to) {
		return nil
	}
	if t >= topology.TablesMax {
		return rejectClass(ashlar.Denied, "the cluster has %d tables of placement groups, and can have no more", t)
	}
	disks := s.onlineOf(m, to.Medium)
	if err := s.checkDisks(m, t, was, to, disks); err != nil {
		return err
	}
	if !exists {
		rows, err := layout.Build(disks, m.TableLen(), to.Width(), to.Small.Pieces())
		if err != nil {
			return rejectClass(ashlar.Denied, "%s: %s", describe(to), Reason(err))
		}
		for _, row := range rows {
			m.Groups = append(m.Groups, topology.Group{Disks: row, Moved: s.nextEpoch()})
		}
	}
	m.SetTable(t, to)
	if err := s.fitWidth(m, t); err != nil {
		return rejectClass(ashlar.Denied, "%s: %s", describe(to), Reason(err))
	}
	if acceptLess {
		return nil
	}
	return s.checkRedundancy(m, t, disks)
}

// checkRedundancy rejects a changed table of m whose objects will tolerate fewer failures than
// they do under the current map, or none. Disks are those of its medium.
func (s *Machine) checkRedundancy(m *topology.Map, t int, disks []layout.Disk) error {
	const remedy = "pass --accept-less-redundancy to use it anyway"
	old, to := s.Map(), m.Table(t)
	class, exists := old.Class(to.Class)
	if !exists {
		class = topology.Class{}
	}
	from, large, medium := int(class.Table), class.Large, class.Medium
	if to.ForSmall {
		from, large, medium = int(class.SmallTable), class.Small, class.SmallMedium
	}
	moves := exists && (to.Medium != medium || from != t)
	type change struct {
		table    int // of the objects now
		was, now ashlar.Code
	}
	changes := []change{{from, large, to.Large}, {from, class.Small, to.Small}}
	for _, f := range to.Former {
		changes = append(changes, change{from, f.Code, f.Code})
	}
	changes = slices.DeleteFunc(changes, func(c change) bool { return c.was == c.now && !moves })
	// Other sizes give some objects the other code, or the other table.
	switch was, now := smallUpTo(class.SmallMax, class.StripeBytes), smallUpTo(to.SmallMax, to.StripeBytes); {
	case !exists:
	case to.ForSmall:
		if to.SmallMax > min(class.SmallMax, class.StripeBytes) {
			changes = append(changes, change{int(class.Table), class.Large, to.Small})
		}
	case now > was:
		changes = append(changes, change{from, class.Large, to.Small})
	case now < was:
		changes = append(changes, change{from, class.Small, to.Large})
	}
	if !to.ForSmall && class.SmallTable != class.Table && min(to.SmallMax, to.StripeBytes) < min(class.SmallMax, class.StripeBytes) {
		now := to.Large
		if to.StripeBytes <= to.SmallMax {
			now = to.Small
		}
		changes = append(changes, change{int(class.SmallTable), class.Small, now})
	}
	if len(changes) == 0 {
		return nil
	}
	planned, err := onMedium(m.View(t), disks)
	if err != nil {
		return rejectClass(ashlar.Denied, "%s: %s", describe(to), Reason(err))
	}
	for _, c := range changes {
		before, after := health.Tolerated(old.View(c.table), c.was), health.Tolerated(planned, c.now)
		switch {
		case c.now.M == 0 && c.was != c.now:
			return rejectClass(ashlar.Denied, "%v has no parity, so every failed disk loses objects: %s", c.now, remedy)
		case !exists || before.Worst(after) == before:
		case moves || c.table != t:
			return rejectClass(ashlar.Denied, "%v tolerates the loss of %s now, and %v on %v disks only of %s: add such disks to other hosts, or %s",
				c.was, inWords(before), c.now, to.Medium, inWords(after), remedy)
		default:
			return rejectClass(ashlar.Denied, "%v tolerates the loss of %s, and %v only of %s: %s", c.was, inWords(before), c.now, inWords(after), remedy)
		}
	}
	return nil
}

// smallUpTo is the size of the largest object that has only stripes of the small code.
func smallUpTo(smallMax, stripeBytes uint32) uint32 {
	if stripeBytes <= smallMax {
		return math.MaxUint32
	}
	return smallMax
}

// onMedium returns the view of a table, with a new layout if a plan has yet to move it to the
// disks of its medium.
func onMedium(view *topology.Map, disks []layout.Disk) (*topology.Map, error) {
	table := view.Table(0)
	misplaced := func(n topology.DiskNum) bool { return !table.Medium.Accepts(view.Disks[n].Medium) }
	if !slices.ContainsFunc(view.Groups, func(g topology.Group) bool { return slices.ContainsFunc(g.Disks, misplaced) }) {
		return view, nil
	}
	rows, err := layout.Build(disks, len(view.Groups), table.Width(), table.Small.Pieces())
	planned := *view
	planned.Groups = make([]topology.Group, len(rows))
	for g, row := range rows {
		planned.Groups[g].Disks = row
	}
	return &planned, err
}

func inWords(s health.Survival) string {
	return fmt.Sprintf("%d disks, %d hosts or %d zones", s.Disks, s.Hosts, s.Zones)
}

// formerCodes returns the codes of a table that are not current after a change.
func formerCodes(was, to topology.Table, epoch ashlar.Epoch) []topology.Former {
	all := slices.Clone(was.Former)
	for _, code := range slices.Compact([]ashlar.Code{was.Large, was.Small}) {
		all = append(all, topology.Former{Code: code, Since: epoch})
	}
	if all = slices.DeleteFunc(all, func(f topology.Former) bool { return f.Code == to.Large || f.Code == to.Small }); len(all) == 0 {
		return nil
	}
	return all
}

// longestPiece is the longest piece that every one of the disks can store.
func (s *Machine) longestPiece(m *topology.Map, disks []layout.Disk) uint64 {
	longest := uint64(pieceBytesMax)
	for _, d := range disks {
		if space := s.reports[m.Disks[d.Num].ID].Room; space.SegmentBytes > 0 {
			longest = min(longest, space.PieceBytes())
		}
	}
	return longest
}

// checkDisks rejects a table for which the online disks of its medium are too few or too small.
func (s *Machine) checkDisks(m *topology.Map, t int, was, to topology.Table, disks []layout.Disk) error {
	if width := to.Width(); len(disks) < width && (width > was.Width() || to.Medium != was.Medium) {
		remedy := "add disks, or choose a narrower code"
		if to.Medium != topology.MediumAny {
			remedy += "; `ashlar disk medium` shows the medium of each disk"
		}
		return rejectClass(ashlar.Denied, "%s needs %d disks, and %d are online: %s", describe(to), width, len(disks), remedy)
	}
	longest, raw := s.longestPiece(m, disks), uint64(0)
	for _, d := range disks {
		raw += d.Weight
	}
	if piece := uint64(to.PieceBytes()); piece > longest {
		return rejectClass(ashlar.Denied, "%s would have pieces of %s, and its disks store at most %s in one: set a smaller --stripe-size or --small-max",
			describe(to), health.Size(piece), health.Size(longest))
	}
	need := uint64(0)
	for _, x := range s.stored() {
		if int(x.Table) == t {
			need += x.Bytes / uint64(x.Code.K) * uint64(x.Code.Pieces())
		}
	}
	if to.Medium != was.Medium && need > raw/100*FullShare {
		return rejectClass(ashlar.Denied, "%s does not fit: it needs %s, and those disks have %s", describe(to), health.Size(need), health.Size(raw))
	}
	return nil
}

// placesNow is Places for positions that hold nothing yet.
func (s *Machine) placesNow(m *topology.Map) []layout.Disk {
	return Places(m, func(n topology.DiskNum) uint64 { return s.reports[m.Disks[n].ID].Used })
}

// fitWidth gives the groups of a table as many positions as its codes need. New positions need
// no filling, because no stripe has a piece there.
func (s *Machine) fitWidth(m *topology.Map, t int) error {
	groups, width := m.View(t).Groups, m.Table(t).Width()
	if len(groups[0].Disks) == width {
		return nil
	}
	rows, err := layout.Widen(placesOf(m, t, s.placesNow(m)), Table(m.View(t)), width)
	if err != nil {
		return err
	}
	for i := range groups {
		g := &groups[i]
		g.Disks, g.Moved = rows[i][:width], s.nextEpoch()
		g.Fills = slices.DeleteFunc(g.Fills, func(f topology.Fill) bool { return int(f.Position) >= width })
	}
	return nil
}

// SetMedium overrules the medium that hosts report for disks. MediumAny ends that. Without
// acceptLess it is Denied if a class would tolerate fewer failures on the disks of its medium.
func (s *Machine) SetMedium(disks []topology.DiskNum, medium topology.Medium, acceptLess bool) error {
	if medium > topology.MediumHDD || slices.ContainsFunc(disks, func(n topology.DiskNum) bool { return int(n) >= len(s.Map().Disks) }) {
		return ashlar.E("placement: set medium", "", ashlar.Invalid, fmt.Errorf("there is no such disk or medium"))
	}
	next := s.Map().Clone()
	for _, n := range disks {
		d := &next.Disks[n]
		d.Medium, d.MediumSet = cmp.Or(medium, s.reports[d.ID].Drive.Medium), medium != topology.MediumAny
	}
	for t := 0; t < next.TableCount() && !acceptLess; t++ {
		table := next.Table(t)
		for _, code := range table.Codes() {
			if before, after := s.toleratedOnMedium(s.Map(), t, code), s.toleratedOnMedium(next, t, code); before.Worst(after) != before {
				return rejectClass(ashlar.Denied, "%s tolerates the loss of %s, and on the disks that are left only of %s: pass --accept-less-redundancy to do it anyway",
					describe(table), inWords(before), inWords(after))
			}
		}
	}
	if !slices.Equal(next.Disks, s.Map().Disks) {
		s.edit().Disks = next.Disks
	}
	return nil
}

// toleratedOnMedium is what a code of a table tolerates once a plan has moved it to its medium,
// and nothing if that has too few disks.
func (s *Machine) toleratedOnMedium(m *topology.Map, t int, code ashlar.Code) health.Survival {
	planned, err := onMedium(m.View(t), s.onlineOf(m, m.Table(t).Medium))
	if err != nil {
		return health.Survival{}
	}
	return health.Tolerated(planned, code)
}

func (s *Machine) onlineOf(m *topology.Map, medium topology.Medium) []layout.Disk {
	return slices.DeleteFunc(layout.OfMedium(m, s.placesNow(m), medium), func(d layout.Disk) bool { return !m.Live(d.Num) })
}

// While a table has former codes, a data check is requested after recountMin, and at least
// recountFactor times as long as the last one took.
const (
	recountBytesMin = 16 << 20
	recountMin      = 15 * time.Minute
	recountFactor   = 24
)

// stored returns what the last complete data check has found.
func (s *Machine) stored() []health.Stored {
	if s.check.last == nil {
		return nil
	}
	return s.check.last.Stored
}

// recountDue reports whether a data check should look for stripes of former codes, or count data
// that has doubled: the stored bytes of the status rest on the last count.
func (s *Machine) recountDue() bool {
	c := &s.check
	if s.ticked.Sub(c.counted) <= max(recountMin, recountFactor*c.last.Took) {
		return false
	}
	return slices.ContainsFunc(s.Map().Tables, func(t topology.Table) bool { return len(t.Former) > 0 }) ||
		!c.began.IsZero() && s.usedBytes() > 2*c.used+recountBytesMin
}

func (s *Machine) usedBytes() (sum uint64) {
	for _, d := range s.Map().Disks {
		if r, ok := s.reports[d.ID]; ok {
			sum += r.Used
		}
	}
	return sum
}

// tendCodes makes the former codes those that a new data check has found. It also adds codes:
// an upload may outlast the check that retired its code, and a restored map may be older than
// the pieces on the disks.
func (s *Machine) tendCodes() {
	c := &s.check
	if s.ticked.Sub(c.counted) < 5*time.Second { // a new leader has not heard all hosts at once
		c.used = s.usedBytes()
	}
	if c.last == nil || c.last.Began.Equal(c.began) || !s.Map().Formed() {
		return
	}
	c.began, c.counted, c.used = c.last.Began, s.ticked, s.usedBytes()
	for t := 0; t < s.Map().TableCount() && !c.began.IsZero(); t++ {
		table := s.Map().Table(t)
		was := table.Former
		found := func(code ashlar.Code) bool {
			journal := t == 0 && code == s.Map().Settings.JournalCopies() // it always has such stripes
			return slices.ContainsFunc(c.last.Stored, func(x health.Stored) bool {
				return int(x.Table) == t && x.Code == code && (x.Stripes > 0 || !journal)
			})
		}
		table.Former = slices.DeleteFunc(slices.Clone(was), func(f topology.Former) bool { return f.Since <= c.last.Epoch && !found(f.Code) })
		for _, x := range c.last.Stored {
			// Stripes without an object count only for the positions that they need.
			needed := x.Stripes > 0 || x.Code.Pieces() > table.Width()
			if int(x.Table) == t && needed && !slices.Contains(table.Codes(), x.Code) {
				table.Former = append(table.Former, topology.Former{Code: x.Code, Since: s.nextEpoch()})
			}
		}
		if slices.Equal(table.Former, was) {
			continue
		}
		next := s.Map().Clone()
		next.SetTable(t, table)
		if s.fitWidth(next, t) == nil { // otherwise after the next check
			*s.edit() = *next
		}
	}
}
