package health

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// testHead is the header of a record in these tests.
const testHead = 136

// store gives each group of a table so many stripes of a length, and returns their user bytes.
func store(m *topology.Map, f *Facts, table int, stripes, length uint64) uint64 {
	view := m.View(table)
	code := view.Settings.Large
	if length <= uint64(view.Settings.SmallMax) {
		code = view.Settings.Small
	}
	for i, slots := range slotsOf(view, code) {
		d, pieces := f.Disks[topology.DiskNum(i)], uint64(slots)*stripes
		if pieces > 0 {
			h := Held{uint8(table), code, false, pieces, pieces * (length/uint64(code.K) + testHead), pieces * length}
			d.Content, d.UsedBytes, d.Pieces = append(d.Content, h), d.UsedBytes+h.RecordBytes, d.Pieces+pieces
		}
		free := m.Disks[i].Bytes - min(m.Disks[i].Bytes, d.UsedBytes+d.Pieces*footerEntry)
		d.Room = DiskRoom{Segments: uint32(free / (testSegment / 8)), SegmentBytes: testSegment / 8}
		f.Disks[topology.DiskNum(i)] = d
	}
	return stripes * length * uint64(len(view.Groups))
}

// emptyCluster has six disks, and a second class on them.
func emptyCluster(t *testing.T) (*topology.Map, Facts) {
	m, f := cluster(t, 3, 1, 2, ashlar.Code{K: 4, M: 2}), facts("p2")
	m.Settings.StripeBytes, m.Settings.SmallMax = testStripe, ashlar.MiB
	clear(f.Disks)
	other := m.Table(0)
	other.Class = "OTHER"
	m.SetTable(1, other)
	m.Groups = append(m.Groups, m.Groups...)
	return m, f
}

func within(got, want uint64, fraction float64) bool {
	return math.Abs(float64(got)/float64(want)-1) <= fraction
}

// Half of the raw space is used, so as much fits again.
func TestFreeSpaceIsForTheContent(t *testing.T) {
	for length, rawPerByte := range map[uint64]float64{1: 603, 100: 9, 900 << 10: 3, 2 << 20: 1.5, testStripe: 1.5} {
		for table := range 2 {
			m, f := emptyCluster(t)
			stored := store(m, &f, table, uint64(12<<30/rawPerByte)/length/64, length)
			c := Judge(m, f).Classes[table]
			if c.Capacity.StoredBytes != stored || !within(c.UsableBytes, 2*stored, 0.07) || !within(c.Room.IntactBytes(), stored, 0.1) ||
				!within(c.Room.RawBytes, 12<<30, 0.1) || c.Room.UsedPercent < 45 || c.Room.UsedPercent > 55 {
				t.Errorf("%d bytes in objects of %d in table %d: %+v, %+v", stored, length, table, c.Capacity, c.Room)
			}
		}
	}
}

// A quarter of each disk is used. Six empty disks take over, so that a quarter of them will be used too.
func TestFreeSpaceLeavesRoomForAMove(t *testing.T) {
	for _, length := range []uint64{100, 4 << 20} {
		m, f := emptyCluster(t)
		store(m, &f, 0, (1<<30)/64/(length/4+testHead+footerEntry), length)
		want := Judge(m, f).Room
		old := topology.DiskNum(len(m.Disks))
		for n := range old {
			m.Disks = append(m.Disks, m.Disks[n])
			f.Disks[old+n] = DiskFacts{Room: DiskRoom{Segments: uint32(m.Disks[n].Bytes / (testSegment / 8)), SegmentBytes: testSegment / 8}}
		}
		m.Groups = slices.Clone(m.Groups)
		for g, group := range m.Groups {
			m.Groups[g] = topology.Group{}
			for i, n := range group.Disks {
				m.Groups[g].Disks = append(m.Groups[g].Disks, old+n)
				m.Groups[g].Fills = append(m.Groups[g].Fills, topology.Fill{Position: uint8(i), From: n})
			}
		}
		check := func(when string) {
			if got := Judge(m, f).Room; !within(got.IntactBytes(), want.IntactBytes(), 0.05) || !within(uint64(got.UsedPercent), uint64(want.UsedPercent), 0.15) {
				t.Errorf("objects of %d bytes, %s: %+v, want %+v", length, when, got, want)
			}
		}
		check("before the hosts have counted")
		f.Moves.Listed.Disks = map[topology.DiskNum]DiskListed{}
		for n := range old {
			held := f.Disks[n].Content[0]
			f.Moves.Listed.Disks[old+n] = DiskListed{Positions: 128, Bytes: held.StripeBytes / uint64(held.Code.K)}
		}
		check("when they have")
		for n := range old {
			f.Disks[old+n], f.Moves.Listed.Disks[old+n] = f.Disks[n], DiskListed{Positions: 128}
		}
		check("when all is copied")
	}
}

func TestAClassIsAsFullAsItsDisks(t *testing.T) {
	m, f := emptyCluster(t)
	store(m, &f, 1, 22<<30/9/100/64, 100)
	st := Judge(m, f)
	if c := st.Classes[0]; st.Verdict != IsNearFull || c.Room.UsedPercent < 90 || !within(c.Room.IntactBytes(), 2<<30*2/3, 0.3) {
		t.Errorf("%s: %+v", st.Verdict, c.Room)
	}
}

func TestAFewTinyObjectsAndAnOldJournalSayLittle(t *testing.T) {
	m, f := emptyCluster(t)
	store(m, &f, 0, 1, 5)
	d := f.Disks[0]
	d.Content = append(d.Content, Held{Code: m.Settings.Small, Journal: true, Pieces: 100, RecordBytes: 200 << 20, StripeBytes: 200 << 20})
	f.Disks[0] = d
	if st := Judge(m, f); st.Capacity.StoredBytes != 5*64 || !within(st.Room.IntactBytes(), 16<<30, 0.1) {
		t.Errorf("%+v, %+v", st.Capacity, st.Room)
	}
}

// With 2+1 and four copies, the fourth disk of a group gets only small objects.
func TestADiskThatHasOnlyCopiesBelongsToItsClass(t *testing.T) {
	build := func() (*topology.Map, Facts) {
		m, f := emptyCluster(t)
		other := m.Table(1)
		other.Large, other.Small = ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 1, M: 3}
		m.SetTable(1, other)
		for g := m.TableLen(); g < len(m.Groups); g++ {
			m.Groups[g] = topology.Group{Disks: []topology.DiskNum{0, 2, 4, 5}}
		}
		return m, f
	}
	m, f := build()
	stored, used := store(m, &f, 1, 1, 1000), uint64(0)
	for _, d := range f.Disks {
		used += d.UsedBytes
	}
	c := Judge(m, f).Classes[1].Capacity
	if c.RawBytes != 4*m.Disks[5].Bytes || c.UsedBytes != used || c.StoredBytes != stored || c.Pieces != 4*uint64(m.TableLen()) {
		t.Errorf("four disks have %d bytes in use: %+v", used, c)
	}

	// It would reject the first small object, and no handoff disk has space.
	m, f = build()
	store(m, &f, 1, 1, testStripe)
	for _, n := range []topology.DiskNum{1, 3, 5} {
		f.Disks[n] = DiskFacts{Room: DiskRoom{SegmentBytes: testSegment / 8}}
	}
	if free := Judge(m, f).Classes[1].Room; free.DisksFull != 1 || free.GroupsFull != m.TableLen() {
		t.Errorf("with a full disk: %+v", free)
	}
}

// A sixtieth of the raw space is taken each day, by small objects of the second class.
func TestEachClassHasAForecast(t *testing.T) {
	var h History
	var st Status
	for d := range 21 {
		m, f := emptyCluster(t)
		store(m, &f, 1, uint64(d+1)*(24<<30/60/3/64/(64<<10)), 64<<10)
		st = Judge(m, f)
		h.Measure(noon.Add(time.Duration(d)*day), &st)
	}
	all := h.Trend(st, noon.Add(20*day)).All()
	if len(all) != 2 || all[0].Title() != "Class STANDARD" || all[1].Title() != "Class OTHER" {
		t.Fatalf("%+v", all)
	}
	for _, trend := range all { // they share the disks
		if trend.FullInDays < 36 || trend.FullInDays > 40 {
			t.Errorf("%s: %s", trend.Title(), trend.Forecast())
		}
	}
}

func TestPositionsHoldWhatTheirTableAndIndexHave(t *testing.T) {
	m, f := emptyCluster(t)
	store(m, &f, 0, 1, 4<<20)
	store(m, &f, 0, 2, 1<<19)
	lost := m.Groups[0].Disks[0]
	for _, reports := range []bool{true, false} {
		if !reports {
			delete(f.Disks, lost)
		}
		sizes := NewPositionSizes(m, f)
		first, last, empty := sizes.Of(0, 0, lost), sizes.Of(0, 5, m.Groups[0].Disks[5]), sizes.Of(64, 0, lost)
		if !within(first.Bytes, 2<<20, 0.01) || first.Pieces != 3 || !within(last.Bytes, 1<<20, 0.01) || last.Pieces != 1 || empty != (Work{}) {
			t.Errorf("%+v, %+v, %+v", first, last, empty)
		}
	}
}

// A host gives one position away and gets another. Without it, old and new stripes each lack two pieces.
func TestMoveThroughAnOfflineHostIsNotUnavailable(t *testing.T) {
	m, f := cluster(t, 3, 1, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	m.Groups[0] = topology.Group{
		Disks: []topology.DiskNum{6, 2, 8, 1, 5, 9},
		Fills: []topology.Fill{{Position: 0, From: 0, Since: 9}, {Position: 1, From: 4, Since: 9}},
	}
	down(m, 0)
	if st := Judge(m, f); st.Verdict != AtRisk || st.Worst.Split != 1 || st.Reads != (Survival{}) || st.raises(GroupsUnreadable) {
		t.Errorf("%s, %+v, %+v", st.Verdict, st.Worst, st.Reads)
	}
	m.Groups[0].Fills[1].Since = 8 // what was written in between lacks three
	if st := Judge(m, f); st.Verdict != Unavailable {
		t.Error(st.Verdict)
	}
}

func TestDisksBelowTheirShareAreNamed(t *testing.T) {
	m, f := cluster(t, 3, 1, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	if st := Judge(m, f); st.raises(DiskUnused) {
		t.Fatal(st.Codes)
	}
	for _, g := range m.Groups[8:] { // the first two disks of a host have got nearly everything
		next := topology.DiskNum(0)
		for i, n := range g.Disks {
			if n < 4 {
				g.Disks[i], next = next, next+1
			}
		}
	}
	st := Judge(m, f)
	named := func(c Code) bool { return c.Code == DiskUnused && strings.Contains(c.Summary, "b1/d03, b1/d04") }
	if !slices.ContainsFunc(st.Codes, named) || st.Next() != "ashlar plan" {
		t.Errorf("%v; next: %s", st.Codes, st.Next())
	}
}
