package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

func code(k, m uint8) ashlar.Code { return ashlar.Code{K: k, M: m} }

func (c *crew) setClass(change ClassChange) error {
	err := c.s.SetClass(change, func(*topology.Map) error { return nil })
	c.pass(time.Second)
	return err
}

// newMixedCrew returns a crew with one SSD and two hard disks in each host.
func newMixedCrew(t *testing.T) *crew {
	c := newCheckingCrew(t)
	for h := range c.beats {
		for d := range c.beats[h].Disks {
			c.beats[h].Disks[d].Drive.Medium = []topology.Medium{topology.MediumSSD, topology.MediumHDD, topology.MediumHDD}[d]
		}
	}
	c.must(c.setClass(ClassChange{Name: topology.Standard, StripeBytes: ashlar.MiB, SmallMax: ashlar.KiB, AcceptLess: true}))
	return c
}

// found reports a complete data check under the current map.
func (c *crew) found(stored ...health.Stored) { c.checked(health.Check{Began: c.now, Stored: stored}) }

func (c *crew) wantTable(when string, t int, codes string, width int) {
	c.t.Helper()
	if got := fmt.Sprint(c.m().Table(t).Codes()); got != codes || len(c.m().View(t).Groups[0].Disks) != width {
		c.t.Fatalf("%s: codes %s on %d disks, want %s on %d", when, got, len(c.m().View(t).Groups[0].Disks), codes, width)
	}
}

func (c *crew) wantMedium(t int, want topology.Medium) {
	c.t.Helper()
	for _, g := range c.m().View(t).Groups {
		for _, n := range g.Disks {
			if d := c.m().Disks[n]; d.Medium != want {
				c.t.Fatalf("table %d uses %s, which is not %v", t, d.Name, want)
			}
		}
	}
}

func (c *crew) rebalance() {
	c.t.Helper()
	changes, err := Rebalance(c.m(), c.s.Places(), Pinned(c.m()))
	c.must(err)
	c.must(c.s.Give(c.m(), changes))
	c.pass(time.Second)
}

func TestWiderCodeAddsPositionsAndMovesNothing(t *testing.T) {
	c := newMixedCrew(t)
	was := c.m()
	c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(8, 4)}))
	c.wantTable("after the change", 0, "[8+4 1+2 4+2]", 12)
	for g, group := range c.m().Groups {
		if !slices.Equal(group.Disks[:6], was.Groups[g].Disks) || len(group.Fills) > 0 || group.Moved <= was.Epoch {
			t.Fatalf("group %d was %+v, and is %+v", g, was.Groups[g], group)
		}
	}
	if broken, even := layout.Check(c.m()), layout.Even(c.m()); len(broken) > 0 || even.Fullest > 1.1 {
		t.Errorf("%+v, %v", even, broken)
	}
}

func TestOneServerGrowsIntoThreeZones(t *testing.T) {
	c := newCrew(t)
	c.cfg.ExpectHosts, c.cfg.ExpectDisks, c.cfg.Settings.Large = 1, 4, code(2, 2)
	c.beats[0].Disks = append(c.beats[0].Disks, Disk{ID: ashlar.DiskID{1, 3}, Name: "a3", Bytes: 1 << 40})
	c.s = New(c.cfg, nil, c.now)
	c.pass(time.Second)
	c.wantTable("at first", 0, "[2+2 1+2]", 4)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(8, 4)}))
	c.rebalance()
	for _, code := range c.m().Table(0).Codes() {
		if got := health.Tolerated(c.m(), code); got.Zones < 1 {
			t.Errorf("%v tolerates %+v, want a zone", code, got)
		}
	}
	if broken := layout.Check(c.m()); len(broken) > 0 {
		t.Error(broken)
	}
}

func TestFormerCodeCountsUntilACheckFindsNoStripe(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Small: code(1, 4), Large: code(8, 4)}))
	survives := func(when string, want int) {
		t.Helper()
		if st := health.Judge(c.m(), c.s.Facts()); st.Reads.Disks != want || st.Classes[0].Reads.Disks != want {
			t.Fatalf("%s: survives %+v, the class %+v, want %d disks", when, st.Reads, st.Classes[0].Reads, want)
		}
	}
	survives("after the change", 2)

	c.beats[0].Check = &health.Check{Leads: true, Epoch: c.m().Table(0).Former[0].Since - 1, Began: c.now}
	c.pass(time.Second)
	c.wantTable("after a check that began before the change", 0, "[8+4 1+4 4+2 1+2]", 12)
	c.found(health.Stored{Code: code(4, 2), Stripes: 1, Bytes: 5}, health.Stored{Table: 1, Code: code(1, 2), Stripes: 1})
	c.wantTable("with a stripe left", 0, "[8+4 1+4 4+2]", 12)
	survives("with a stripe left", 2)

	if c.request() != nil {
		t.Error("another check is requested at once")
	}
	c.s.check.counted = c.now.Add(-recountMin - time.Second)
	if c.request() == nil {
		t.Error("no check looks for the former code")
	}
	c.found(health.Stored{Code: code(8, 4), Stripes: 1}, health.Stored{Code: code(1, 4), Others: 9})
	survives("without such stripes", 4)
	if len(c.m().Tables) > 0 {
		t.Errorf("the map has the tables %+v", c.m().Tables)
	}
	c.found(health.Stored{Code: code(4, 2), Stripes: 1})
	survives("after a slow upload", 2)
}

func TestGroupsGetNarrowerWhenNoStripeNeedsThem(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(2, 2), Small: code(1, 1), AcceptLess: true}))
	c.drain(0, 0, true)
	journal := health.Stored{Code: code(1, 2), Others: 3}
	c.found(health.Stored{Code: code(4, 2), Others: 1}, journal)
	c.wantTable("with a stripe in the trash", 0, "[2+2 1+1 4+2]", 6)
	c.found(journal)
	c.wantTable("without it", 0, "[2+2 1+1]", 4)
	for _, g := range c.m().Groups {
		if slices.ContainsFunc(g.Fills, func(f topology.Fill) bool { return f.Position >= 4 }) {
			t.Fatalf("a position that is gone is being filled: %+v", g)
		}
	}
	c.found(health.Stored{Code: code(4, 2), Others: 1})
	c.wantTable("with pieces that have no position", 0, "[2+2 1+1 4+2]", 6)
}

func TestClassStaysOnItsMedium(t *testing.T) {
	c := newMixedCrew(t)
	create := ClassChange{Name: "COLD", Create: true, Medium: new(topology.MediumHDD), SmallMedium: new(topology.MediumSSD)}
	c.must(c.setClass(create))
	epoch := c.m().Epoch
	c.must(c.setClass(create))
	if c.m().Epoch != epoch {
		t.Error("a repeated command changes the map")
	}
	c.wantTable("large objects", 1, "[4+2 1+2]", 6)
	c.wantTable("small objects", 2, "[1+2]", 3)

	c.fail(0, 0, true)
	c.fail(1, 1, true)
	c.pass(15 * time.Second)
	for _, d := range [][2]int{{0, 0}, {1, 1}} {
		if has, _ := c.positions(d[0], d[1]); has > 0 {
			t.Errorf("failed disk %v keeps %d positions", d, has)
		}
	}
	c.must(c.s.Double(2 * len(c.m().Groups)))
	c.rebalance()
	c.wantMedium(1, topology.MediumHDD)
	c.wantMedium(2, topology.MediumSSD)
}

func TestClassWithoutSpareDiskDoesNotHoldUpOthers(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: "FAST", Create: true, Medium: new(topology.MediumSSD)}))
	c.fail(0, 0, true)
	c.pass(15 * time.Second)
	c.wantMedium(1, topology.MediumSSD)
	st := health.Judge(c.m(), c.s.Facts())
	if has, from := c.positions(0, 0); has != c.m().TableLen() || from == 0 || !strings.Contains(c.s.seats.why, "class FAST (ssd)") || st.Verdict != health.Degraded {
		t.Errorf("%s: the disk has %d positions, and %d are rebuilt: %s", st.Verdict, has, from, c.s.seats.why)
	}
}

func TestOnlyAPlanMovesAClassToItsMedium(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Medium: new(topology.MediumHDD)}))
	was := c.m()
	has, _ := c.positions(1, 1)
	c.drain(1, 1, true)
	if moved := changed(was, c.m()); moved != has || !strings.Contains(c.code(health.LayoutBroken), "wants hdd") {
		t.Errorf("a drain of %d positions moves %d; %q", has, moved, c.code(health.LayoutBroken))
	}
	c.rebalance()
	c.wantMedium(0, topology.MediumHDD)
}

func TestFullClassIsReported(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Medium: new(topology.MediumHDD), SmallMedium: new(topology.MediumSSD)}))
	for h := range c.beats {
		for d := range c.beats[h].Disks {
			c.beats[h].Disks[d].Room = health.DiskRoom{SegmentBytes: 1 << 30, Segments: uint32(1024 * min(d, 1))}
		}
	}
	c.rebalance()
	st := health.Judge(c.m(), c.s.Facts())
	if class := st.Classes[0]; st.Verdict != health.IsFull || class.Room.GroupsFull > 0 || class.SmallRoom.GroupsFull == 0 || !strings.Contains(c.code(health.Full), "class STANDARD") {
		t.Errorf("%s, %+v, %+v: %q", st.Verdict, class.Room, class.SmallRoom, c.code(health.Full))
	}
}

func TestBadClassChangeChangesNothing(t *testing.T) {
	c := newMixedCrew(t)
	c.beats[0].Disks[0].Room = health.DiskRoom{SegmentBytes: 4 * ashlar.MiB, Segments: 9}
	c.found(health.Stored{Code: code(4, 2), Stripes: 1, Bytes: 4 << 40})
	ssd, epoch := new(topology.MediumSSD), c.m().Epoch
	for want, change := range map[string]ClassChange{
		"capital letters":                          {Name: "a b", Create: true},
		"there is no class":                        {Name: "COLD", Large: code(2, 2)},
		"exists":                                   {Name: topology.Standard, Create: true, Large: code(2, 2)},
		"needs 20 disks, and 18 are online":        {Name: topology.Standard, Large: code(16, 4)},
		"small objects of class A (ssd)":           {Name: "A", Create: true, SmallMedium: ssd, Small: code(1, 6)},
		"out of range":                             {Name: topology.Standard, StripeBytes: 5},
		"smaller --stripe-size":                    {Name: topology.Standard, StripeBytes: 16 * ashlar.MiB},
		"of memory with its parity":                {Name: topology.Standard, StripeBytes: 64 * ashlar.MiB, Large: code(2, 6)},
		"does not fit":                             {Name: topology.Standard, Medium: ssd},
		"has no parity":                            {Name: "A", Create: true, Large: code(4, 0)},
		"10+2 only of 2 disks, 1 hosts or 0 zones": {Name: topology.Standard, Large: code(10, 2)},
	} {
		if err := c.setClass(change); err == nil || !strings.Contains(err.Error(), want) || c.m().Epoch != epoch {
			t.Errorf("%+v: %v, want %q", change, err, want)
		}
	}
}

func TestOperatorOverrulesTheMedium(t *testing.T) {
	c := newMixedCrew(t)
	for _, step := range [][2]topology.Medium{{topology.MediumHDD, topology.MediumHDD}, {topology.MediumAny, topology.MediumSSD}} {
		c.must(c.s.SetMedium([]topology.DiskNum{0}, step[0], false))
		c.pass(time.Second)
		if c.m().Disks[0].Medium != step[1] {
			t.Errorf("set to %v: %v, want %v", step[0], c.m().Disks[0].Medium, step[1])
		}
	}
}

func TestTakingDisksFromAClassNeedsConsent(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: "FAST", Create: true, Large: code(2, 1), Medium: new(topology.MediumSSD)}))
	var disks []topology.DiskNum
	for n, d := range c.m().Disks {
		if d.Medium == topology.MediumSSD {
			disks = append(disks, topology.DiskNum(n))
		}
	}
	if err := c.s.SetMedium(disks[2:], topology.MediumHDD, false); !ashlar.Is(err, ashlar.Denied) || c.m().Disks[disks[2]].MediumSet {
		t.Errorf("with two SSDs left: %v", err)
	}
	c.must(c.s.SetMedium(disks[2:], topology.MediumHDD, true))
}

func TestSizesThatWeakenObjectsNeedConsent(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(8, 4), SmallMax: 128 * ashlar.KiB, AcceptLess: true}))
	for _, change := range []ClassChange{{SmallMax: 256 * ashlar.KiB}, {StripeBytes: 128 * ashlar.KiB}} {
		change.Name = topology.Standard
		if err := c.setClass(change); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "--accept-less-redundancy") {
			t.Errorf("%v: %v", change, err)
		}
	}
}

func TestSizeThatMovesObjectsToFewerHostsNeedsConsent(t *testing.T) {
	ssd, hdd := topology.MediumSSD, topology.MediumHDD
	for _, test := range []struct {
		change      ClassChange
		few, others topology.Medium
	}{
		{ClassChange{SmallMax: 512 * ashlar.KiB}, ssd, hdd},
		{ClassChange{SmallMax: 128 * ashlar.KiB}, hdd, ssd},
		{ClassChange{StripeBytes: 128 * ashlar.KiB}, hdd, ssd},
	} {
		c := newMixedCrew(t)
		for h := range c.beats {
			for d := range c.beats[h].Disks {
				c.beats[h].Disks[d].Drive.Medium = test.others
				if h == 0 {
					c.beats[h].Disks[d].Drive.Medium = test.few
				}
			}
		}
		c.pass(time.Second)
		c.must(c.setClass(ClassChange{
			Name: "C", Create: true, Large: code(1, 2), Small: code(1, 2), Medium: &hdd, SmallMedium: &ssd,
			SmallMax: 256 * ashlar.KiB, StripeBytes: ashlar.MiB, AcceptLess: true,
		}))
		test.change.Name = "C"
		if err := c.setClass(test.change); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "on "+test.few.String()+" disks only of") {
			t.Errorf("%v: %v", test.change, err)
		}
	}
}

func TestMediumOfOneServerNeedsConsent(t *testing.T) {
	ssd := new(topology.MediumSSD)
	for _, change := range []ClassChange{{Medium: ssd}, {SmallMedium: ssd}} {
		c := newMixedCrew(t)
		c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(2, 1), AcceptLess: true}))
		c.found()
		for h := range c.beats {
			for d := range c.beats[h].Disks {
				c.beats[h].Disks[d].Drive.Medium = []topology.Medium{topology.MediumSSD, topology.MediumHDD}[min(h, 1)]
			}
		}
		c.pass(time.Second)
		change.Name = topology.Standard
		epoch := c.m().Epoch
		if err := c.setClass(change); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "0 hosts or 0 zones: add such disks") || c.m().Epoch != epoch {
			t.Errorf("%v: %v", change, err)
		}
		change.AcceptLess = true
		c.must(c.setClass(change))
		c.must(c.setClass(ClassChange{Name: topology.Standard, StripeBytes: 2 * ashlar.MiB}))
	}
}

func TestMediumOfEveryServerNeedsNoConsent(t *testing.T) {
	c := newMixedCrew(t)
	c.must(c.setClass(ClassChange{Name: topology.Standard, Large: code(8, 4), Medium: new(topology.MediumHDD), SmallMedium: new(topology.MediumSSD)}))
}
